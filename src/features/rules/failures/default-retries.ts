import { after, type MonotonicMs } from '../../../base/clock.ts';
import { ClusterError, withoutCode } from '../../../base/errors.ts';
import { shareOfHeap } from '../../../base/heap-table.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import { Pending } from '../../../base/pending.ts';
import { findTenant } from '../../../base/tenant-names.ts';
import { retryDelayMs } from '../../../base/time/backoff.ts';
import { waitFor } from '../../../base/time/waiting.ts';
import type { Concern } from '../../../host/node-health.ts';
import type { RuleMessage } from '../api.ts';
import type { IsRepeatable } from '../flow/flow-plan.ts';
import { OutputTracker } from '../output-tracker.ts';
import { messageToHeapBytes } from '../quota/heap-bytes.ts';
import { awaitTurnToAbort, stuckAfterMs } from '../quota/stuck-work.ts';
import { findQuota, type RuleParts } from '../rule-parts.ts';
import { stateKeyOf } from '../state/alarm-topic.ts';
import { readRetryAfterMs } from '../steps/retry-after.ts';
import { ActionRun } from './action-run.ts';
import { isOutage } from './repeatable-failures.ts';

/** A step without `retry`, in one version of a rule. */
export interface RetriedStep {
  readonly path: string;
  /** Identifies the step, in its present form, across the versions of the rule. */
  readonly mark: string;
  readonly isRepeatable: IsRepeatable;
  /** Other steps wait for the outcome, so it is retried only briefly. */
  readonly isUrgent: boolean;
  /** The rule has an alarm or can cause a command, so this step must not hold up its later events. */
  readonly isInUrgentRule: boolean;
  readonly permits: Permits;
}

type Attempt = () => void | Promise<void>;

/** The executions of one step for one key, which run one after the other during an outage and right after it. */
interface Lane {
  size: number;
  /** Resolves when the newest execution has left the lane. */
  last: Promise<void> | undefined;
  /**
   * How many more executions may join. It is finite once the target works again: a key with more messages than the
   * target can take one by one would otherwise never catch up.
   */
  admissions: number;
}

/** An execution of a step that waits for its turn or for a retry. */
interface Waiting {
  readonly step: RetriedStep;
  readonly sinceMs: MonotonicMs;
  /** Set while the execution is in a lane. */
  turn: { readonly key: string; readonly lane: Lane; readonly left: Pending } | undefined;
  failureCount: number;
  error: ClusterError | undefined;
  failedMs: number;
  /** Ends the current backoff. */
  wake: (() => void) | undefined;
}

const backoff = { backoffMs: 1000, backoffMaxMs: 30_000 };
/** How long a step is retried. It covers a deployment or a failover of the server, but not a wrong address. */
const retryWindowMs = 3_600_000;
/** How long a step is retried while other steps, or all other messages, wait for its outcome. */
const urgentRetryWindowMs = 10_000;
/** Number of actions of a rule that can wait on one node without counting against its concurrency. */
const detachedMax = 10_000;
/** Estimated heap size of the promises and the timer of a waiting action. */
const waitingBytes = 2000;
/** Fill of a tenant's memory for steps up to which actions detach. At 0.5, its other rules slow down. */
const tenantFillMax = 0.25;
/** Concurrent retries of one step, so that a server that recovers does not get all waiting requests together. */
const concurrentRetriesMax = 64;
/** Executions that may join a lane after an outage, in addition to as many as it holds. */
const spareAdmissions = 16;

/** Limits the concurrent retries of a step. Permits are granted in order of arrival. */
export class Permits {
  #freeCount = concurrentRetriesMax;
  readonly #waiting: Pending[] = [];

  async acquire(): Promise<void> {
    if (this.#freeCount > 0) {
      this.#freeCount -= 1;
      return;
    }
    const granted = new Pending();
    this.#waiting.push(granted);
    await granted.promise;
  }

  release(): void {
    const next = this.#waiting.shift();
    if (next === undefined) this.#freeCount += 1;
    else next.resolve();
  }
}

/**
 * Retries the steps of one rule that have no `retry`, through an outage of their target. Two things would go wrong with
 * a plain loop:
 *
 * - The waiting actions would use up the rule's concurrency, and delay its alarms and commands. An action therefore
 *   *detaches* before it waits: the rule goes on, but keeps the stored event until the action has ended.
 * - A retry would overwrite a newer reading, or open a ticket after its alarm has cleared. While the target is down,
 *   the later messages of the same key therefore wait in a *lane* behind the failed one.
 */
export class DefaultRetries {
  readonly #rule: string;
  readonly #parts: RuleParts;
  /** Oldest first. */
  readonly #waiting = new Set<Waiting>();
  readonly #lanes = new Map<string, Lane>();
  /** The ends of the detached actions. */
  readonly #detached = new Set<Promise<void>>();
  #detachedBytes = 0;
  #removeCheck: Unlisten | undefined;

  constructor(rule: string, parts: RuleParts) {
    this.#rule = rule;
    this.#parts = parts;
    // There is one listener for all waits, because a token is slow with thousands of listeners.
    parts.cancel.listen(() => {
      for (const { wake } of this.#waiting) wake?.();
    });
  }

  /** Runs a step for a message. Rejects with the last error if no attempt succeeds. A replay makes only one attempt. */
  async run(step: RetriedStep, message: RuleMessage, attempt: Attempt): Promise<void> {
    const lane = this.#lanes.size === 0 ? undefined : this.#lanes.get(toLaneKey(step, message));
    if (lane !== undefined && lane.admissions > 0 && this.#prepareToWait(step, message)) {
      return this.#retry(step, message, attempt, undefined);
    }
    try {
      return await attempt();
    } catch (thrown) {
      const error = ClusterError.from(thrown, 'unavailable');
      if (!step.isRepeatable(error) || !this.#prepareToWait(step, message)) throw thrown;
      return this.#retry(step, message, attempt, error);
    }
  }

  /** Resolves when all detached actions have ended. */
  whenIdle(): Promise<unknown> {
    return Promise.all(this.#detached);
  }

  /** Describes the problem if a step has been failing for longer than a failover takes. */
  findError(): string | undefined {
    const [oldest] = this.#waiting;
    if (oldest === undefined || this.#parts.deps.clock.now() - oldest.sinceMs < stuckAfterMs) return undefined;
    return `the step ${oldest.step.path} keeps failing, and is retried; waiting actions: ${this.#waiting.size}`;
  }

  /** Detaches the action if there is capacity. Returns false if it must not wait. */
  #prepareToWait(step: RetriedStep, message: RuleMessage): boolean {
    const { options, deps, cancel } = this.#parts;
    const run = ActionRun.find(message);
    if (run === undefined || run.isReplay) return false;
    // A concurrency of 1 guarantees order, so nothing may overtake.
    if (run.isDetached || options.concurrency === 1) return true;
    const tracker = OutputTracker.find(message);
    const account = findQuota(this.#parts)?.steps;
    const bytes = waitingBytes + messageToHeapBytes(message);
    const fits =
      account === undefined
        ? this.#detachedBytes + bytes <= shareOfHeap('ruleDecoded', deps.host?.heapLimitBytes ?? Infinity)
        : account.bytes + bytes <= account.bytesMax * tenantFillMax;
    // Waiting in its slot slows the rule down. That loses nothing only if the rule's events are stored.
    if (!fits || this.#detached.size >= detachedMax) return tracker !== undefined && !step.isInUrgentRule;
    const charge = (change: number): void => {
      this.#detachedBytes += change;
      if (account !== undefined) account.bytes += change;
    };
    run.detach();
    const ended = run.whenEnded().then(() => {
      charge(-bytes);
      return void this.#detached.delete(ended);
    });
    charge(bytes);
    this.#detached.add(ended);
    tracker?.waitFor(ended.then(() => !cancel.cancelled));
    return true;
  }

  /** `error` is that of the first attempt, or `undefined` if the execution waits for its turn before it makes one. */
  async #retry(
    step: RetriedStep,
    message: RuleMessage,
    attempt: Attempt,
    error: ClusterError | undefined,
  ): Promise<void> {
    const sinceMs = this.#parts.deps.clock.now();
    const waiting: Waiting = { step, sinceMs, turn: undefined, failureCount: 0, error, failedMs: 0, wake: undefined };
    this.#add(waiting);
    try {
      const previous = error === undefined || isOutage(error) ? this.#joinLane(waiting, message) : undefined;
      if (error !== undefined) this.#recordFailure(waiting, error);
      await previous;
      do await this.#backOff(waiting);
      while (!(await this.#attempt(waiting, attempt)));
    } finally {
      this.#leaveLane(waiting);
      this.#remove(waiting);
    }
  }

  /** Waits until the next attempt is due. Throws the last error if that would be too late. */
  async #backOff(waiting: Waiting): Promise<void> {
    const { deps, options, cancel, monitor } = this.#parts;
    const { step, error, failedMs, failureCount } = waiting;
    if (error === undefined || cancel.cancelled) return;
    const dueMs = failedMs + Math.max(retryDelayMs(backoff, failureCount - 1), readRetryAfterMs(error));
    // With a concurrency of 1, a message that its server cannot process holds up the whole rule.
    const isUrgent = step.isUrgent || (options.concurrency === 1 && !isOutage(error));
    if (dueMs > after(waiting.sinceMs, isUrgent ? urgentRetryWindowMs : retryWindowMs)) throw error;
    monitor.retried(error);
    deps.services?.onStep?.({ rule: this.#rule, step: step.path, outcome: 'retried', why: error.message });
    const waitMs = dueMs - deps.clock.now();
    if (waitMs > 0) await waitFor(deps.clock, waitMs, (done) => void (waiting.wake = done));
    waiting.wake = undefined;
  }

  /** Resolves with false if the attempt has failed and may be repeated. */
  async #attempt(waiting: Waiting, attempt: Attempt): Promise<boolean> {
    const { step } = waiting;
    await step.permits.acquire();
    try {
      // Thousands of executions can become due together, and fail without any I/O.
      await awaitTurnToAbort(this.#parts.deps.clock);
      this.#checkStillWanted(waiting);
      await attempt();
      return true;
    } catch (thrown) {
      const error = ClusterError.from(thrown, 'unavailable');
      if (!step.isRepeatable(error)) throw thrown;
      this.#recordFailure(waiting, error);
      return false;
    } finally {
      step.permits.release();
    }
  }

  /** Throws a permanent error if the rule has stopped, or if an edit may have withdrawn the step's address. */
  #checkStillWanted({ step, error }: Waiting): void {
    const { cancel, version } = this.#parts;
    const cause = error === undefined ? '' : `: ${withoutCode(error.message)}`;
    if (cancel.cancelled) throw new ClusterError('cancelled', `the rule stopped while the step waited${cause}`);
    if (version().flow?.has(step.mark) === true) return;
    throw new ClusterError('rejected', `the step was changed while it waited${cause}`);
  }

  #recordFailure(waiting: Waiting, error: ClusterError): void {
    waiting.error = error;
    waiting.failureCount += 1;
    waiting.failedMs = this.#parts.deps.clock.now();
    // A message that its server cannot process must not hold up the others.
    if (!isOutage(error)) this.#leaveLane(waiting);
    else if (waiting.turn !== undefined) waiting.turn.lane.admissions = Infinity;
  }

  /** Returns a promise for the moment when all earlier executions have left the lane. */
  #joinLane(waiting: Waiting, message: RuleMessage): Promise<void> | undefined {
    const key = toLaneKey(waiting.step, message);
    const lane = this.#lanes.get(key) ?? { size: 0, last: undefined, admissions: Infinity };
    const [previous, left] = [lane.last, new Pending()];
    this.#lanes.set(key, lane);
    lane.size += 1;
    lane.admissions -= 1;
    lane.last = left.promise;
    waiting.turn = { key, lane, left };
    return previous;
  }

  #leaveLane(waiting: Waiting): void {
    if (waiting.turn === undefined) return;
    const { key, lane, left } = waiting.turn;
    waiting.turn = undefined;
    lane.size -= 1;
    lane.admissions = Math.min(lane.admissions, lane.size + spareAdmissions);
    if (lane.size === 0) this.#lanes.delete(key);
    left.resolve();
  }

  /** A tenant's rule raises no warning, because its server must not fail the operator's `status --check`. */
  #add(waiting: Waiting): void {
    this.#waiting.add(waiting);
    if (findTenant(this.#rule) !== undefined) return;
    this.#removeCheck ??= this.#parts.deps.host?.health?.addCheck(() => this.#findWarnings(), 'rule');
  }

  #remove(waiting: Waiting): void {
    this.#waiting.delete(waiting);
    if (this.#waiting.size > 0) return;
    this.#removeCheck?.();
    this.#removeCheck = undefined;
  }

  /** The warning omits the error, because its viewer may not have permission to read rules. */
  #findWarnings(): readonly Concern[] {
    if (this.findError() === undefined) return [];
    return [
      {
        kind: 'stopped',
        subject: `retries of rule ${this.#rule}`,
        message: `An action keeps failing. It is retried, and then becomes a dead letter. Waiting: ${this.#waiting.size}.`,
        remedy: `Read the last error with \`scalebus rule info ${this.#rule}\`, and correct the rule or its server.`,
      },
    ];
  }
}

/** The messages of a stateful rule have an `output`, and are ordered by key. Others are ordered by topic. */
function toLaneKey({ mark }: RetriedStep, message: RuleMessage): string {
  return `${mark} ${message.output === undefined ? message.topic : stateKeyOf(message)}`;
}
