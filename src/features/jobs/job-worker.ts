import type { Subscription } from 'rxjs';
import { unlessAborted } from '../../base/abort-listener.ts';
import { after, type CancelTimer } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { Listeners } from '../../base/listeners.ts';
import { retryWhile } from '../../base/time/retry.ts';
import { endsInTime, nextTurn, waitUntil } from '../../base/time/waiting.ts';
import { dueNowMs } from '../../base/time/cautious-time.ts';
import type { PartialLag } from '../../host/lags.ts';
import { runOutside } from '../../io/nodejs/async-context.ts';
import type { RegistrySession } from '../../state/registry/api.ts';
import type { CommitResult, RegistryEntry } from '../../state/registry/api/registry-backend.ts';
import { abortGraceMs, type ClaimedRun, JobAttempt } from './job-attempt.ts';
import type { JobContext } from './job-context.ts';
import { checkSchedule } from './job-schedule.ts';
import { maySchedule } from './machine/job-rules.ts';
import { findSchedule, type RunChange } from './machine/run-records.ts';
import { WaitingAge } from './machine/waiting-age.ts';
import { JobBoard } from './registry/job-board.ts';
import { findCommit, findNextMs, type JobCommit } from './registry/job-commits.ts';
import { StreamClaims } from './stream/stream-claims.ts';

/** Maximum sleep of the loop. Waking up retries failed calls, and detects a jump of the wall clock. */
const tickMs = 1000;
/**
 * Interval at which expired runs are deleted. The ended runs are spread over shards, and each round cleans one of them.
 */
const cleanIntervalMs = 30_000;
/** Time allowed for the watch to deliver a claim that was just committed. */
const claimDeliveryMs = 5000;
/**
 * How long a worker with a new registry session waits for the attempts of its lost session to store their outcomes.
 * Otherwise it might claim a run again that it has already finished.
 */
const lateOutcomesMs = 5000;

/**
 * Runs one job on this node: it claims waiting runs, and starts a `JobAttempt`, which calls the handler, for each. A
 * run is one piece of work, and a claim is the exclusive right to execute it, which ends with the node's registry
 * session. `NodeJobs` creates one worker for each definition.
 *
 * The worker watches the job's registry keys, and mirrors them in a `JobBoard`, "the board". It has two modes:
 * - While the runs are in the registry, its loop (`#work`) makes the commits that `findCommit` derives from the board:
 *   its own registration, scheduled runs, expired delays and claims.
 * - After the runs have moved to a stream, `StreamClaims` polls the stream's leader for claims. Attempts that were
 *   claimed in the registry continue.
 *
 * `drain` and `stop` make the worker *leaving*: it claims nothing more, withdraws its keys, and then calls `onGone`.
 *
 * Invariants:
 * - At most one `#work` runs at a time, and it commits only when the board includes its previous commit.
 * - A registry claim starts a handler only when the watch delivers it, so a lost response to a commit is harmless.
 */
export class JobWorker {
  readonly #job: JobContext;
  readonly #board: JobBoard;
  readonly #onGone: () => void;
  /** The attempts with a claim in the registry, by run key. Each stays until the watch shows that its claim is gone. */
  readonly #registryAttempts = new Map<string, JobAttempt>();
  /**
   * All attempts that have not ended, with their sessions. This includes those that have lost their claim, and whose
   * handlers are in their grace period.
   */
  readonly #activeAttempts = new Map<JobAttempt, RegistrySession>();
  /** Measures how long the oldest run has been waiting. */
  readonly #age = new WaitingAge();
  readonly #boardListeners = new Listeners<void>();
  /** The claims from the job's stream in the current session. Undefined until the runs have moved. */
  #streamClaims: StreamClaims | undefined;
  #watch: Subscription | undefined;
  #session: RegistrySession | undefined;
  #cancelTimer: CancelTimer | undefined;
  /** The registry revision that the board reflects, or -1 before the first snapshot. */
  #boardRevision = -1;
  /** The revision that the board must reach before the next commit. */
  #requiredRevision = 0;
  /** The revision of the schedule key that was last checked. */
  #checkedScheduleRevision = 0;
  /** The last interval of `cleanIntervalMs` in which this worker has cleaned, or 0 if it never has. */
  #cleanRound = 0;
  /** The running `#work`. Undefined while the loop sleeps. */
  #activeWork: Promise<void> | undefined;
  /** Whether the current registry outage has been logged. */
  #hasWarned = false;
  /** Set once the worker takes no more runs. `gone` resolves when it has no more keys in the registry. */
  #leaving: { readonly sinceMs: number; readonly gone: Promise<void> } | undefined;
  #stopping: Promise<void> | undefined;

  /** `onGone` is called when a stopped worker has no more keys in the registry. */
  constructor(job: JobContext, onGone: () => void) {
    this.#onGone = onGone;
    this.#job = job;
    this.#board = new JobBoard(job.paths.live, (path) => this.#reportUnreadable(path));
    this.#wake();
  }

  /** Takes no more runs, and resolves when the attempts have ended. It aborts none. */
  async drain(): Promise<void> {
    this.#leave();
    await this.#allEnded();
  }

  setConcurrency(concurrency: number): void {
    this.#job.concurrency = concurrency;
    // The leader must learn of a lower concurrency before it gets an outcome, which makes it claim the next run.
    this.#streamClaims?.refresh();
    this.#job.clock.afterTurn(() => runOutside(() => this.#wake()));
  }

  /** Sets the concurrency to 0, and waits a limited time until the claims in flight have reached their handlers. */
  async pause(): Promise<void> {
    const { clock } = this.#job;
    this.setConcurrency(0);
    const hasClaims = (): boolean => this.#boardRevision >= this.#requiredRevision;
    const claimed = Promise.allSettled([this.#activeWork, this.#streamClaims?.lastPoll]).then(() =>
      waitUntil(clock, tickMs, hasClaims, (check) => this.#boardListeners.add(check)),
    );
    await endsInTime(clock, tickMs, claimed);
    await nextTurn(clock);
  }

  /**
   * Reports how many runs wait in the registry, and for how long. The reports of all nodes are added up, so only one
   * worker of the job may report them. This is left to the worker that is elected to delete old runs (`isCleaner`).
   */
  findLags(): readonly PartialLag[] {
    const { name, workerName, clock } = this.#job;
    const { queue, moved, nodes } = this.#board;
    if (moved !== undefined || !nodes.has(workerName) || !this.#board.isCleaner(workerName)) return [];
    const findOldestMs = (): number => this.#age.measure(queue, clock.now());
    return [{ kind: 'job', name, waiting: queue.count().waiting, findOldestMs }];
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  #wake(): void {
    if (this.#activeWork !== undefined || this.#leaving !== undefined) return;
    this.#cancelTimer?.();
    this.#activeWork = this.#work().then(
      (sleepMs) => this.#sleep(sleepMs),
      (error: unknown) => {
        this.#warn(error);
        this.#sleep(tickMs);
      },
    );
  }

  #sleep(durationMs: number): void {
    const { clock } = this.#job;
    this.#activeWork = undefined;
    this.#cancelTimer = clock.setTimer(after(clock.now(), durationMs), () => this.#wake());
  }

  /** Makes all commits that are due. Resolves with the time to sleep. */
  async #work(): Promise<number> {
    const { registry, clock } = this.#job;
    const session = await registry.session();
    if (session !== this.#session && this.#activeAttempts.size > 0) {
      await endsInTime(clock, lateOutcomesMs, this.#allEnded());
    }
    this.#session = session;
    // Start the watch, or restart it after an error.
    if (this.#watch?.closed !== false && this.#leaving === undefined) this.#startWatch();
    while (this.#boardRevision >= this.#requiredRevision && session.isValid && this.#leaving === undefined) {
      if (this.#board.moved === undefined) this.#maintainRegistry();
      else this.#syncStream(session);
      const revisionBefore = this.#boardRevision;
      const commit = findCommit(this.#job, this.#board, session.id);
      if (commit === undefined) {
        const nextMs = findNextMs(this.#job, this.#board);
        // Only a simulated clock has this method. It keeps the simulation from skipping past `nextMs`.
        clock.expect?.(nextMs, tickMs);
        return Math.max(1, Math.min(tickMs, nextMs - dueNowMs(clock)));
      }
      const result = await this.#commit(commit);
      this.#hasWarned = false;
      if (result.committed) this.#requiredRevision = result.revision;
      // After a conflict, retry immediately only if the board has changed. Otherwise wait for the watch.
      else if (revisionBefore === this.#boardRevision) break;
    }
    return tickMs;
  }

  async #commit({ needsIsolation: isAlone, ...commit }: JobCommit): Promise<CommitResult> {
    const { registry, isolation: probation, name } = this.#job;
    // A run that may crash the process is tried in isolation, so that it takes no other runs with it. Before claiming
    // such a run, stop this node's other jobs from claiming any. This block lasts only until the claim should have
    // arrived. The attempt then replaces it with the full isolation.
    const release = isAlone && probation.begin(name, claimDeliveryMs);
    const result = await registry.commit(commit);
    if (!result.committed) release?.();
    return result;
  }

  #startWatch(): void {
    const { registry, paths, clock } = this.#job;
    this.#watch = registry.watch(paths.live).subscribe({
      next: (event) => {
        this.#board.apply(event);
        this.#boardRevision = event.revision;
        if (this.#board.moved !== undefined) this.#job.store.noteMoved();
        // A registry that was restored from a backup has lower revisions.
        if (event.type === 'snapshot') this.#requiredRevision = 0;
        this.#syncClaims();
        this.#checkSchedule();
        this.#boardListeners.tell();
        clock.afterTurn(() => this.#wake());
      },
      error: (error: unknown) => this.#warn(error),
    });
  }

  /** Revokes the attempts whose registry claims are gone, and starts attempts for new claims. */
  #syncClaims(): void {
    for (const [key, attempt] of this.#registryAttempts) {
      if (this.#board.claims.get(key)?.revision === attempt.token) continue;
      attempt.revoke();
      this.#registryAttempts.delete(key);
    }
    if (this.#leaving === undefined) this.#startOwnClaims(this.#board);
  }

  #startOwnClaims({ claims, queue, moved, paused }: JobBoard): void {
    const session = this.#session;
    if (session?.isValid !== true) return;
    for (const [key, claim] of claims) {
      const { path, revision: token, value } = claim;
      const isOwn = claim.session === session.id && value === this.#job.workerName;
      if (!isOwn || this.#registryAttempts.get(key)?.token === token) continue;
      const head = queue.get(key);
      if (head === undefined) {
        // The run moved to the stream before this node saw its claim.
        if (moved !== undefined) this.#deleteClaimKey(claim).catch((error: unknown) => this.#warn(error));
        continue;
      }
      const settle = (change: RunChange): Promise<boolean> => this.#storeOutcome(change, session);
      const condition = () => ({ path, revision: token });
      // A claim that was committed just after a pause is put back.
      const shouldRun = paused === undefined;
      const isJobFull = (): boolean => (this.#board.full ?? this.#board.fullOfDelayed) !== undefined;
      const claimedRun = { head, token, session, condition, settle, isJobFull };
      this.#registryAttempts.set(key, this.#startAttempt(claimedRun, shouldRun));
    }
  }

  /**
   * Stores the outcome of a run that was claimed in the registry. Normally one commit stores the outcome and deletes
   * the claim's key.
   *
   * If the job has moved to a stream during the attempt, the outcome goes to the stream, and the key has two roles:
   * - The handler's conditional writes (`run.condition`) check its revision. They must fail before the outcome is
   *   stored.
   * - The stream's leader treats the run as claimed while the key exists. It must exist until the outcome is stored.
   *
   * So the key is first overwritten with an empty value, which changes its revision. Then the outcome is stored, and
   * then the key is deleted.
   */
  async #storeOutcome(change: RunChange, session: RegistrySession): Promise<boolean> {
    const { store, registry, paths } = this.#job;
    const path = paths.claim(change.key);
    const isStored = await store.change(change, async () => {
      // The stream's leader copies the claims from the registry, and uses their revisions as tokens. It must do so
      // before the revision changes. This read goes to the leader, which responds only after the import.
      await store.read(change.key);
      const writes = [{ type: 'put', path, value: '', session: session.id }] as const;
      await registry.commit({ conditions: [{ path, revision: change.version }], writes });
    });
    const claim = store.isMoved ? await registry.get(path) : undefined;
    if (claim?.value === '' && claim.session === session.id) await this.#deleteClaimKey(claim);
    return isStored;
  }

  async #deleteClaimKey({ path, revision }: RegistryEntry): Promise<void> {
    await this.#job.registry.commit({ conditions: [{ path, revision }], writes: [{ type: 'delete', path }] });
  }

  /** Starts the attempt for a claim. If `shouldRun` is false, the attempt only puts the run back. */
  #startAttempt(claimedRun: ClaimedRun, shouldRun: boolean): JobAttempt {
    const attempt = new JobAttempt(this.#job, claimedRun, shouldRun && this.#leaving === undefined);
    this.#activeAttempts.set(attempt, claimedRun.session);
    void attempt.ended.then(() => {
      this.#activeAttempts.delete(attempt);
      return this.#streamClaims?.refresh();
    });
    return attempt;
  }

  /**
   * Keeps one `StreamClaims` polling for the current session. It offers no capacity while any job of this node is
   * trying a run in isolation.
   */
  #syncStream(session: RegistrySession): void {
    this.#syncClaims();
    if (this.#streamClaims?.session === session) {
      this.#streamClaims.refresh();
      return;
    }
    const job = this.#job;
    this.#streamClaims = new StreamClaims(job, session, {
      begin: (grant, isNeeded) => this.#startAttempt(grant, isNeeded),
      getCapacity: () =>
        job.isolation.job === undefined ? Math.max(0, job.concurrency - this.#registryAttempts.size) : 0,
    });
  }

  #checkSchedule(): void {
    const { schedule, moved } = this.#board;
    if (schedule === undefined || moved !== undefined || schedule.revision === this.#checkedScheduleRevision) return;
    this.#checkedScheduleRevision = schedule.revision;
    const record = findSchedule(schedule.value);
    if (record === undefined) this.#reportUnreadable(schedule.path);
    else checkSchedule(record, schedule.path, this.#job);
  }

  /** Housekeeping while the runs are in the registry: requests a move to a stream, and deletes old runs. */
  #maintainRegistry(): void {
    const { store, settings, clock, workerName } = this.#job;
    const { queue } = this.#board;
    this.#age.measure(queue, clock.now());
    // A job that has only scheduled runs stores the current one, the last one and its failures, which needs no
    // stream. It needs one if it has an unfinished run apart from the scheduled one. `maySchedule` is true if no
    // scheduled run is unfinished.
    const needsStream = settings.schedule === undefined || queue.open.count > (maySchedule(queue) ? 0 : 1);
    if (needsStream) store.stream.requestMove();
    const round = Math.floor(clock.wallMs() / cleanIntervalMs);
    if (round === this.#cleanRound || !this.#board.isCleaner(workerName)) return;
    // Skip the size limits in the first round: the runs may be about to move to a stream, which has room for more.
    store.cleaner.clean(round, settings.keepMs, this.#cleanRound > 0);
    this.#cleanRound = round;
  }

  async #allEnded(): Promise<void> {
    await Promise.all(Array.from(this.#activeAttempts.keys(), ({ ended }) => ended));
  }

  async #stop(): Promise<void> {
    const { clock, drainMs, name } = this.#job;
    const { sinceMs, gone } = this.#leave();
    // Time spent in an earlier `drain` counts towards `drainMs`.
    await endsInTime(clock, Math.max(0, sinceMs + drainMs - clock.now()), gone);
    const reason = new ClusterError('stopped', `this node no longer runs the job ${name}`);
    for (const attempt of this.#activeAttempts.keys()) attempt.abort(reason);
    await endsInTime(clock, abortGraceMs + tickMs, gone);
  }

  #leave(): { readonly sinceMs: number; readonly gone: Promise<void> } {
    this.#leaving ??= { sinceMs: this.#job.clock.now(), gone: this.#withdraw() };
    return this.#leaving;
  }

  /**
   * Removes this worker from the registry, and waits for its attempts. During an outage, it continues after `stop` has
   * resolved, until the session ends.
   */
  async #withdraw(): Promise<void> {
    const { registry, paths, workerName, clock, store } = this.#job;
    const streamStopped = this.#streamClaims?.leave();
    await this.#activeWork;
    this.#cancelTimer?.();
    const hasSession = (): boolean => this.#session?.isValid === true;
    const retryPolicy = {
      budget: 'jobs',
      pause: tickMs,
      isWanted: hasSession,
      onRetry: (error: unknown) => this.#warn(error),
    };
    await retryWhile(clock, retryPolicy, async () => {
      await registry.delete(paths.node(workerName));
      // Put back the runs that this node has just claimed, without calling the handler.
      this.#startOwnClaims(await store.registryRuns.readBoard());
    });
    await streamStopped;
    // Wait for each attempt only while its session lasts. An attempt can keep trying to store its result for minutes
    // after that, and the job cannot be defined again on this node until `onGone` is called.
    await Promise.allSettled(Array.from(this.#activeAttempts, ([{ ended }, { lost }]) => unlessAborted(ended, lost)));
    await endsInTime(clock, abortGraceMs, this.#allEnded());
    // The watch was needed until now, because it delivers cancellations.
    this.#watch?.unsubscribe();
    this.#onGone();
  }

  #warn(error: unknown): void {
    if (!this.#hasWarned) this.#job.logger.warn('a job waits for the registry', { job: this.#job.name, error });
    this.#hasWarned = true;
  }

  #reportUnreadable(path: string): void {
    this.#job.logger.error('a key of a job has an unknown format: upgrade this node, or delete the key', { path });
  }
}
