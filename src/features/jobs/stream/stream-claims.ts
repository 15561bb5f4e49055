import { ClusterError } from '../../../base/errors.ts';
import { retryWhile } from '../../../base/time/retry.ts';
import { nextTurn } from '../../../base/time/waiting.ts';
import type { RegistrySession } from '../../../state/registry/api.ts';
import type { RegistryWrite } from '../../../state/registry/api/registry-backend.ts';
import type { ClaimedRun, JobAttempt } from '../job-attempt.ts';
import type { JobContext } from '../job-context.ts';
import { idToKey } from '../job-records.ts';
import type { RunHead } from '../machine/job-queue.ts';
import type { RunChange } from '../machine/run-records.ts';

/** The worker for which runs are claimed. */
export interface ClaimingWorker {
  /**
   * Starts the attempt for a claimed run. If `shouldRun` is false, the attempt puts the run back without calling the
   * handler.
   */
  readonly begin: (claimedRun: ClaimedRun, shouldRun: boolean) => JobAttempt;
  /** The number of runs that the worker may hold from the stream, including those that it has already. */
  readonly getCapacity: () => number;
}

/** Maximum keys in one commit, to stay within etcd's limit. */
const fencesPerCommit = 100;
/** Maximum number of fences that an idle worker creates, whatever its concurrency. */
const idleFencesMax = 16;
/**
 * Number of failed tries before a warning, which is about ten seconds. A failover takes fewer, and needs no attention.
 */
const triesBeforeWarning = 40;

/**
 * Gets runs for a `JobWorker` from the leader of the job's stream, by long polling, during one registry session. The
 * leader responds with claims, each of which gives the worker one run, and is identified by a fencing token. The claims
 * last as long as the worker's *lease*, an ephemeral registry key.
 *
 * A handler can make its registry writes conditional on `run.condition`, so that they fail once its attempt is over.
 * That condition checks a *fence*, another ephemeral key. The worker creates numbered fences in advance and offers them
 * in each poll, and the leader gives one to each claim. If the handler has read the condition, the fence is deleted
 * when the attempt ends. Most handlers never read it, so their fence is reused for the next claim, and the run costs no
 * registry write.
 */
export class StreamClaims {
  readonly session: RegistrySession;
  /** Settles when the latest poll has ended, and the attempts for its claims have begun. */
  lastPoll: Promise<void> | undefined;
  readonly #job: JobContext;
  readonly #claimingWorker: ClaimingWorker;
  readonly #workerId: string;
  /** The attempts by token. An attempt stays until the leader reports that its claim has ended. */
  readonly #attempts = new Map<number, JobAttempt>();
  /** The attempts whose outcome has not been submitted yet. */
  readonly #awaitingOutcome = new Set<JobAttempt>();
  /** The revisions of the unused fences, by fence number. */
  readonly #fences = new Map<number, number>();
  readonly #ended: Promise<void>;
  #nextFence = 0;
  /**
   * The concurrency that the open poll has offered. Undefined if no poll is open, or it is already being interrupted.
   */
  #offeredConcurrency: number | undefined;
  #hasLease = false;
  #isLeaving = false;

  constructor(job: JobContext, session: RegistrySession, claimingWorker: ClaimingWorker) {
    this.session = session;
    this.#job = job;
    this.#claimingWorker = claimingWorker;
    this.#workerId = idToKey(job.calls.createId());
    this.#ended = this.#run();
  }

  /** Interrupts the open poll if its concurrency is out of date, or the worker has finished leaving. */
  refresh(): void {
    if (this.#offeredConcurrency === undefined || (this.#offeredConcurrency === this.#capacity && !this.#isDone)) {
      return;
    }
    this.#offeredConcurrency = undefined;
    const { store, name: job, logger } = this.#job;
    store.stream
      .call((client, options) => client.interrupt({ job, worker: this.#workerId }, options))
      .catch((error: unknown) => logger.debug('a poll for runs stays open until its time is over', { job, error }));
  }

  /** Takes no more runs. Resolves when the attempts have ended and the keys are gone. */
  leave(): Promise<void> {
    this.#isLeaving = true;
    this.refresh();
    return this.#ended;
  }

  get #capacity(): number {
    return this.#isLeaving ? 0 : this.#claimingWorker.getCapacity();
  }

  get #isDone(): boolean {
    return this.#isLeaving && this.#awaitingOutcome.size === 0;
  }

  async #run(): Promise<void> {
    const { paths, clock } = this.#job;
    const isNeeded = (): boolean => !this.#isDone;
    while (this.session.isValid && isNeeded()) {
      await this.#retry(() => (this.lastPoll = this.#poll()), isNeeded);
      // The leader often confirms the outcomes of attempts at the same moment as it responds to the poll. Yield one
      // turn, so that those attempts return their fences first, and the next poll can offer them instead of creating
      // new ones.
      await nextTurn(clock);
    }
    const keys = [
      paths.lease(this.#workerId),
      ...Array.from(this.#fences.keys(), (one) => paths.fence(this.#workerId, one)),
    ];
    while (keys.length > 0) {
      const writes = keys.splice(0, fencesPerCommit).map((path) => ({ type: 'delete', path }) as const);
      await this.#retry(
        () => this.#commit(writes),
        () => true,
      );
    }
  }

  async #poll(): Promise<void> {
    const { store, name: job, nodeName: node, settings, isolation: probation } = this.#job;
    await this.#createLeaseAndFences();
    if (this.#isDone) return;
    const { takeoversMax, rateLimit, keepMs, lateMsMax } = settings;
    const schedule = this.#isLeaving ? undefined : settings.schedule?.source;
    const [concurrency, fences, tokens] = [this.#capacity, [...this.#fences.keys()], [...this.#attempts.keys()]];
    const poll = {
      job,
      worker: this.#workerId,
      node,
      concurrency,
      fences,
      tokens,
      takeoversMax,
      rateLimit,
      keepMs,
      lateMsMax,
      schedule,
    };
    this.#offeredConcurrency = concurrency;
    const { claimed, ended } = await store.stream
      .call((client, options) => client.poll(poll, options))
      .finally(() => (this.#offeredConcurrency = undefined));
    for (const token of ended) {
      this.#attempts.get(token)?.revoke();
      this.#attempts.delete(token);
    }
    // While the node tries a run in isolation because it may crash the process, no other run may start. The claimed
    // runs are then put back.
    if (this.session.isValid) for (const head of claimed) this.#startAttempt(head, probation.job === undefined);
  }

  /**
   * Creates the lease, and tops up the unused fences. A busy worker needs fences for its next runs while the current
   * ones still have theirs.
   */
  async #createLeaseAndFences(): Promise<void> {
    const { paths } = this.#job;
    const put = (path: string): RegistryWrite => ({ type: 'put', path, value: '', session: this.session.id });
    const desired = Math.min(this.#capacity, Math.max(idleFencesMax, 2 * this.#attempts.size));
    const missingFences = Math.min(fencesPerCommit, desired - this.#fences.size);
    if (this.#hasLease && missingFences <= 0) return;
    // A commit whose response is lost may still be applied, so no fence number is used twice.
    const fences = Array.from({ length: missingFences }, () => (this.#nextFence += 1));
    const keys = fences.map((fence) => paths.fence(this.#workerId, fence));
    const revision = await this.#commit((this.#hasLease ? keys : [paths.lease(this.#workerId), ...keys]).map(put));
    this.#hasLease = true;
    for (const fence of fences) this.#fences.set(fence, revision);
  }

  /**
   * Begins the attempt for a claimed run. If `shouldRun` is false, or the claim's fence is not available, the attempt
   * puts the run back without calling the handler.
   */
  #startAttempt(head: RunHead, shouldRun: boolean): void {
    const { paths, store, registry } = this.#job;
    const { version: token } = head;
    const fence = head.claim?.fence ?? 0;
    const path = paths.fence(this.#workerId, fence);
    const revision = this.#fences.get(fence) ?? 0;
    // The fence may already be in use: an abandoned poll may have reached the leader late, and offered fences that
    // other claims have taken since.
    const hasFence = this.#fences.delete(fence);
    // A handler that has read the condition can keep it, and use it after the attempt has ended. Its fence must then be
    // deleted. If it were reused, that late write would succeed.
    let [wasConditionRead, hasEnded] = [false, false];
    const condition: ClaimedRun['condition'] = () => {
      // A first read after the end does not count, because the fence may belong to another claim by then.
      wasConditionRead ||= !hasEnded;
      // No fence has the number 0, so a condition that is first read after the attempt has ended always fails.
      return { path: wasConditionRead ? path : paths.fence(this.#workerId, 0), revision };
    };
    const settle = async (change: RunChange): Promise<boolean> => {
      hasEnded = true;
      if (wasConditionRead) await registry.delete(path);
      const isStored = await store.change(change);
      if (hasFence && !wasConditionRead) {
        // If the outcome was rejected, the run may have been cancelled. The cancelling node deletes its fence, perhaps
        // later, so it must not be reused.
        if (isStored) this.#fences.set(fence, revision);
        else await registry.delete(path);
      }
      this.#awaitingOutcome.delete(attempt);
      return isStored;
    };
    const claimedRun = { head, token, session: this.session, condition, settle };
    const attempt = this.#claimingWorker.begin(claimedRun, shouldRun && hasFence);
    this.#attempts.set(token, attempt);
    this.#awaitingOutcome.add(attempt);
  }

  async #commit(writes: readonly RegistryWrite[]): Promise<number> {
    const result = await this.#job.registry.commit({ writes });
    if (result.committed) return result.revision;
    throw new ClusterError('unavailable', 'the session with the registry has ended');
  }

  /** Retries `work` until it succeeds, the session ends, or `isNeeded` reports that the work no longer matters. */
  async #retry(work: () => Promise<unknown>, isNeeded: () => boolean): Promise<void> {
    const { clock, logger, name: job } = this.#job;
    const onRetry = (error: unknown, tries: number): void => {
      if (tries === triesBeforeWarning) logger.warn('a job waits for its stream', { job, error });
    };
    const pause = { backoffMs: 20, backoffMaxMs: 300 };
    await retryWhile(
      clock,
      { budget: 'jobs', pause, isWanted: () => this.session.isValid && isNeeded(), onRetry },
      work,
    );
  }
}
