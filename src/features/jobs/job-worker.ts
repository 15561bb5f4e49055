import type { Subscription } from 'rxjs';
import { after, type CancelTimer } from '../../core/clock.js';
import { ClusterError } from '../../core/errors.js';
import { retryWhile } from '../../core/time/retry.js';
import { endsInTime } from '../../core/time/waiting.js';
import { cautiousMs, dueNowMs } from '../../core/time/cautious-time.js';
import type { RegistrySession } from '../../state/registry/api.js';
import type { CommitResult } from '../../state/registry/api/registry-backend.js';
import { abortMs, JobAttempt } from './job-attempt.js';
import { JobBoard } from './job-board.js';
import { dueAtMs, findCommit, type JobCommit } from './job-commits.js';
import type { JobContext } from './job-context.js';
import { findEnded, findSchedule, putRecord, scheduledKey, shards } from './job-records.js';

/** The longest sleep. It repeats failed calls, and notices a wall clock that has jumped. */
const tickMs = 1000;
const cleanMs = 30_000;
/** Time for the watch to show a claim. */
const claimMs = 5000;
/** Clocks of nodes that differ by more than this are reported. */
const skewMsMax = 60_000;

/** Runs one job on this node. A handler starts only when the watch shows its claim, so the answer to a commit may be lost. */
export class JobWorker {
  readonly #job: JobContext;
  readonly #board: JobBoard;
  readonly #onGone: () => void;
  /** An attempt stays until the watch shows that its claim is gone. */
  readonly #attempts = new Map<string, JobAttempt>();
  /** Also has the attempts that have lost their claim, and whose handlers still get time to end. */
  readonly #unended = new Set<Promise<void>>();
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
    await Promise.all(this.#unended);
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
    this.#session = session;
    if (this.#watch?.closed !== false && this.#leaving === undefined) this.#follow();
    while (this.#seen >= this.#awaited && session.isValid && this.#leaving === undefined) {
      this.#clean();
      const seen = this.#seen;
      const commit = findCommit(this.#job, this.#board, session.id);
      if (commit === undefined) {
        const nextMs = Math.min(dueAtMs(this.#job, this.#board), this.#board.firstDueAtMs);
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
    const { claims, runs } = this.#board;
    for (const [key, attempt] of this.#attempts) {
      if (claims.get(key)?.revision === attempt.token) continue;
      const reason = runs.has(key)
        ? 'this node no longer holds the run'
        : 'the run was cancelled, or has ended elsewhere';
      attempt.abort(new ClusterError('cancelled', reason));
      this.#attempts.delete(key);
    }
    const session = this.#session;
    if (session?.isValid !== true || this.#leaving !== undefined) return;
    for (const [key, claim] of claims) {
      const run = claim.session === session.id && !this.#attempts.has(key) ? runs.get(key) : undefined;
      if (run === undefined) continue;
      const attempt = new JobAttempt(this.#job, run, claim.revision, session);
      const ended: Promise<void> = attempt.ended.then(() => void this.#unended.delete(ended));
      this.#attempts.set(key, attempt);
      this.#unended.add(ended);
    }
  }

  #checkSchedule(): void {
    const { schedule } = this.#board;
    if (schedule === undefined || schedule.revision === this.#checkedSchedule) return;
    this.#checkedSchedule = schedule.revision;
    const { path, value } = schedule;
    const record = findSchedule(value);
    if (record === undefined) this.#reportUnreadable(path);
    else if (record.untilMs > this.#job.clock.wallMs() + skewMsMax) {
      this.#job.logger.warn('a schedule is ahead of this clock: correct all clocks, then delete this key', { path });
    }
  }

  #clean(): void {
    const round = Math.floor(this.#job.clock.wallMs() / cleanMs);
    if (round === this.#cleanRound || !this.#board.isCleaner(this.#job.nodeName)) return;
    this.#cleanRound = round;
    deleteOldRuns(this.#job, round % shards).catch((error: unknown) => this.#warn(error));
  }

  async #stop(): Promise<void> {
    const { clock, drainMs, name } = this.#job;
    const { sinceMs, gone } = this.#leave();
    // The time of an earlier `drain` counts.
    await endsInTime(clock, Math.max(0, sinceMs + drainMs - clock.now()), gone);
    const reason = new ClusterError('stopped', `this node no longer runs the job ${name}`);
    for (const attempt of this.#attempts.values()) attempt.abort(reason);
    await endsInTime(clock, abortMs + tickMs, gone);
  }

  #leave(): { readonly sinceMs: number; readonly gone: Promise<void> } {
    for (const attempt of this.#attempts.values()) attempt.leave();
    this.#leaving ??= { sinceMs: this.#job.clock.now(), gone: this.#withdraw() };
    return this.#leaving;
  }

  /** During an outage it goes on after `stop` has resolved, until the session ends. */
  async #withdraw(): Promise<void> {
    const { registry, paths, nodeName, clock } = this.#job;
    await this.#step;
    this.#cancelTimer?.();
    const isWanted = (): boolean => this.#session?.isValid === true;
    const plan = { budget: 'jobs', pause: tickMs, isWanted, onRetry: (error: unknown) => this.#warn(error) };
    await retryWhile(clock, plan, async () => {
      await registry.delete(paths.node(nodeName));
      if (this.#session !== undefined) await this.#returnUnseenClaims(this.#session);
    });
    await Promise.all(this.#unended);
    // Until here the watch brings the notification of a cancellation.
    this.#watch?.unsubscribe();
    this.#onGone();
  }

  /** Gives back what this node claimed so shortly before its stop that no handler has started. */
  async #returnUnseenClaims(session: RegistrySession): Promise<void> {
    const { registry, paths } = this.#job;
    const board = new JobBoard(paths.live, (path) => this.#reportUnreadable(path));
    board.apply({ type: 'snapshot', ...(await registry.list(paths.live)) });
    for (const [key, { path, revision, session: holder }] of board.claims) {
      const record = board.runs.get(key)?.record;
      if (holder !== session.id || record === undefined || this.#attempts.get(key)?.token === revision) continue;
      const putBack = putRecord(paths.run(key), { ...record, attempt: record.attempt - 1 });
      await registry.commit({ conditions: [{ path, revision }], writes: [{ type: 'delete', path }, putBack] });
    }
  }

  #warn(error: unknown): void {
    if (!this.#hasWarned) this.#job.logger.warn('a job waits for the registry', { job: this.#job.name, error });
    this.#hasWarned = true;
  }

  #reportUnreadable(path: string): void {
    this.#job.logger.error('a key of a job has an unknown format: upgrade this node, or delete the key', { path });
  }
}

const writesMax = 50;

/** Deletes the runs of one shard that ended more than `keepMs` ago. The last run by the schedule stays. */
async function deleteOldRuns({ registry, paths, clock, settings }: JobContext, shard: number): Promise<void> {
  const { entries } = await registry.list(paths.shard(shard));
  const oldestMs = cautiousMs(clock) - settings.keepMs;
  const kept = paths.ended(scheduledKey);
  const old = entries.filter(
    ({ path, value }) => path !== kept && (findEnded(value)?.endedAtMs ?? Infinity) < oldestMs,
  );
  for (let start = 0; start < old.length; start += writesMax) {
    const conditions = old.slice(start, start + writesMax).map(({ path, revision }) => ({ path, revision }));
    await registry.commit({ conditions, writes: conditions.map(({ path }) => ({ type: 'delete', path })) });
  }
}
