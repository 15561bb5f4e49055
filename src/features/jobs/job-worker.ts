import type { Subscription } from 'rxjs';
import { unlessAborted } from '../../base/abort-listener.js';
import { after, type CancelTimer } from '../../base/clock.js';
import { ClusterError } from '../../base/errors.js';
import { retryWhile } from '../../base/time/retry.js';
import { endsInTime } from '../../base/time/waiting.js';
import { dueNowMs } from '../../base/time/cautious-time.js';
import type { FoundLag } from '../../host/lags.js';
import { runOutside } from '../../io/nodejs/async-context.js';
import type { RegistrySession } from '../../state/registry/api.js';
import type { CommitResult, RegistryEntry } from '../../state/registry/api/registry-backend.js';
import { abortMs, type Grant, JobAttempt } from './job-attempt.js';
import type { JobContext } from './job-context.js';
import { checkSchedule } from './job-schedule.js';
import { maySchedule } from './machine/job-rules.js';
import { findSchedule, type RunChange } from './machine/run-records.js';
import { WaitingAge } from './machine/waiting-age.js';
import { JobBoard } from './registry/job-board.js';
import { findCommit, findNextMs, type JobCommit } from './registry/job-commits.js';
import { StreamClaims } from './stream/stream-claims.js';

/** The longest sleep. It repeats failed calls, and notices a wall clock that has jumped. */
const tickMs = 1000;
const cleanMs = 30_000;
/** Time for the watch to show a claim. */
const claimMs = 5000;
/** Time for the outcomes of a lost session to be stored, before this worker would claim their runs again. */
const catchUpMs = 5000;

/** Runs one job on this node. A handler starts only when the watch shows its claim, so the answer to a commit may be lost. */
export class JobWorker {
  readonly #job: JobContext;
  readonly #board: JobBoard;
  readonly #onGone: () => void;
  /** Those with a claim in the registry. Each stays until the watch shows that its claim is gone. */
  readonly #attempts = new Map<string, JobAttempt>();
  /** Also has the attempts that have lost their claim, and whose handlers still get time to end. */
  readonly #unended = new Map<JobAttempt, RegistrySession>();
  readonly #age = new WaitingAge();
  #stream: StreamClaims | undefined;
  #changedAtMs = 0;
  #watch: Subscription | undefined;
  #session: RegistrySession | undefined;
  #cancelTimer: CancelTimer | undefined;
  /** The revision of the board; -1 before the first snapshot. */
  #seen = -1;
  /** The revision that the board must have before the next commit. */
  #awaited = 0;
  #checkedSchedule = 0;
  #cleanRound = 0;
  #step: Promise<void> | undefined;
  #hasWarned = false;
  /** Set when the worker takes no more runs. `gone` resolves when it has no more keys in the registry. */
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
    this.#job.clock.afterTurn(() => runOutside(() => this.#wake()));
  }

  /** Lags are added up, so only one worker reports the runs in the registry. */
  findLags(): readonly FoundLag[] {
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
    if (this.#step !== undefined || this.#leaving !== undefined) return;
    this.#cancelTimer?.();
    this.#step = this.#work().then(
      (sleepMs) => this.#sleep(sleepMs),
      (error: unknown) => {
        this.#warn(error);
        this.#sleep(tickMs);
      },
    );
  }

  #sleep(durationMs: number): void {
    const { clock } = this.#job;
    this.#step = undefined;
    this.#cancelTimer = clock.setTimer(after(clock.now(), durationMs), () => this.#wake());
  }

  /** Makes all commits that are due. Resolves with the time to sleep. */
  async #work(): Promise<number> {
    const { registry, clock } = this.#job;
    const session = await registry.session();
    if (session !== this.#session && this.#unended.size > 0) await endsInTime(clock, catchUpMs, this.#allEnded());
    this.#session = session;
    if (this.#watch?.closed !== false && this.#leaving === undefined) this.#follow();
    while (this.#seen >= this.#awaited && session.isValid && this.#leaving === undefined) {
      if (this.#board.moved === undefined) this.#tendRegistry();
      else this.#followStream(session);
      const seen = this.#seen;
      const commit = findCommit(this.#job, this.#board, session.id, clock.now() - this.#changedAtMs >= tickMs);
      if (commit === undefined) {
        const nextMs = findNextMs(this.#job, this.#board);
        clock.expect?.(nextMs, tickMs);
        return Math.max(1, Math.min(tickMs, nextMs - dueNowMs(clock)));
      }
      const result = await this.#commit(commit);
      this.#hasWarned = false;
      if (result.committed) this.#awaited = result.revision;
      else if (seen === this.#seen) break;
    }
    return tickMs;
  }

  async #commit({ isAlone, ...commit }: JobCommit): Promise<CommitResult> {
    const { registry, probation, name } = this.#job;
    // Until the attempt holds it, no other job may claim such a run.
    const release = isAlone && probation.hold(name, claimMs);
    const result = await registry.commit(commit);
    if (!result.committed) release?.();
    return result;
  }

  #follow(): void {
    const { registry, paths, clock } = this.#job;
    this.#watch = registry.watch(paths.live).subscribe({
      next: (event) => {
        this.#board.apply(event);
        this.#seen = event.revision;
        this.#changedAtMs = clock.now();
        if (this.#board.moved !== undefined) this.#job.store.noteMoved();
        // A registry that was restored from a copy has lower revisions.
        if (event.type === 'snapshot') this.#awaited = 0;
        this.#followClaims();
        this.#checkSchedule();
        clock.afterTurn(() => this.#wake());
      },
      error: (error: unknown) => this.#warn(error),
    });
  }

  #followClaims(): void {
    for (const [key, attempt] of this.#attempts) {
      if (this.#board.claims.get(key)?.revision === attempt.token) continue;
      attempt.revoke();
      this.#attempts.delete(key);
    }
    if (this.#leaving === undefined) this.#takeClaims(this.#board);
  }

  #takeClaims({ claims, queue, moved }: JobBoard): void {
    const session = this.#session;
    if (session?.isValid !== true) return;
    for (const [key, claim] of claims) {
      const { path, revision: token, value } = claim;
      const isOwn = claim.session === session.id && value === this.#job.workerName;
      if (!isOwn || this.#attempts.get(key)?.token === token) continue;
      const head = queue.get(key);
      if (head === undefined) {
        // The run has moved to the stream before this node saw its claim.
        if (moved !== undefined) this.#release(claim).catch((error: unknown) => this.#warn(error));
        continue;
      }
      const settle = (change: RunChange): Promise<boolean> => this.#settle(change, session);
      const condition = () => ({ path, revision: token });
      this.#attempts.set(key, this.#begin({ head, token, session, condition, settle }, true));
    }
  }

  /** After a move, the key of a claim is its condition, which must end before the outcome, and its lease, which must end afterwards. */
  async #settle(change: RunChange, session: RegistrySession): Promise<boolean> {
    const { store, registry, paths } = this.#job;
    const path = paths.claim(change.key);
    const isStored = await store.change(change, async () => {
      // The leader must have copied the claim with its first revision.
      await store.read(change.key);
      const writes = [{ type: 'put', path, value: '', session: session.id }] as const;
      await registry.commit({ conditions: [{ path, revision: change.version }], writes });
    });
    const claim = store.isMoved ? await registry.get(path) : undefined;
    if (claim?.value === '' && claim.session === session.id) await this.#release(claim);
    return isStored;
  }

  async #release({ path, revision }: RegistryEntry): Promise<void> {
    await this.#job.registry.commit({ conditions: [{ path, revision }], writes: [{ type: 'delete', path }] });
  }

  #begin(grant: Grant, isWanted: boolean): JobAttempt {
    const attempt = new JobAttempt(this.#job, grant, isWanted && this.#leaving === undefined);
    this.#unended.set(attempt, grant.session);
    void attempt.ended.then(() => {
      this.#unended.delete(attempt);
      return this.#stream?.refresh();
    });
    return attempt;
  }

  #followStream(session: RegistrySession): void {
    this.#followClaims();
    if (this.#stream?.session === session) return this.#stream.refresh();
    const job = this.#job;
    this.#stream = new StreamClaims(job, session, {
      begin: (grant, isWanted) => this.#begin(grant, isWanted),
      countPlaces: () => (job.probation.job === undefined ? Math.max(0, job.concurrency - this.#attempts.size) : 0),
    });
  }

  #checkSchedule(): void {
    const { schedule, moved } = this.#board;
    if (schedule === undefined || moved !== undefined || schedule.revision === this.#checkedSchedule) return;
    this.#checkedSchedule = schedule.revision;
    const record = findSchedule(schedule.value);
    if (record === undefined) this.#reportUnreadable(schedule.path);
    else checkSchedule(record, schedule.path, this.#job);
  }

  #tendRegistry(): void {
    const { store, settings, clock, workerName } = this.#job;
    const { queue, hasEarlierWorker } = this.#board;
    this.#age.measure(queue, clock.now());
    // A job that runs only by its schedule has two keys at most, which are not worth a stream.
    const isQueue = settings.schedule === undefined || queue.open.count > (maySchedule(queue) ? 0 : 1);
    if (isQueue && !hasEarlierWorker) store.stream.askToMove();
    const round = Math.floor(clock.wallMs() / cleanMs);
    if (round === this.#cleanRound || !this.#board.isCleaner(workerName)) return;
    // In the first round, the runs may be about to move to a stream, which has room for more of them.
    store.cleaner.clean(round, settings.keepMs, this.#cleanRound > 0);
    this.#cleanRound = round;
  }

  async #allEnded(): Promise<void> {
    await Promise.all(Array.from(this.#unended.keys(), ({ ended }) => ended));
  }

  async #stop(): Promise<void> {
    const { clock, drainMs, name } = this.#job;
    const { sinceMs, gone } = this.#leave();
    // The time of an earlier `drain` counts.
    await endsInTime(clock, Math.max(0, sinceMs + drainMs - clock.now()), gone);
    const reason = new ClusterError('stopped', `this node no longer runs the job ${name}`);
    for (const attempt of this.#unended.keys()) attempt.abort(reason);
    await endsInTime(clock, abortMs + tickMs, gone);
  }

  #leave(): { readonly sinceMs: number; readonly gone: Promise<void> } {
    this.#leaving ??= { sinceMs: this.#job.clock.now(), gone: this.#withdraw() };
    return this.#leaving;
  }

  /** During an outage it goes on after `stop` has resolved, until the session ends. */
  async #withdraw(): Promise<void> {
    const { registry, paths, workerName, clock, store } = this.#job;
    const left = this.#stream?.leave();
    await this.#step;
    this.#cancelTimer?.();
    const isWanted = (): boolean => this.#session?.isValid === true;
    const plan = { budget: 'jobs', pause: tickMs, isWanted, onRetry: (error: unknown) => this.#warn(error) };
    await retryWhile(clock, plan, async () => {
      await registry.delete(paths.node(workerName));
      // What this node has claimed shortly before goes back unseen.
      this.#takeClaims(await store.keys.readBoard());
    });
    await left;
    // Outcomes that outlast their session must not keep the job from being defined again.
    await Promise.allSettled(Array.from(this.#unended, ([{ ended }, { lost }]) => unlessAborted(ended, lost)));
    await endsInTime(clock, abortMs, this.#allEnded());
    // Until here the watch brings the notification of a cancellation.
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
