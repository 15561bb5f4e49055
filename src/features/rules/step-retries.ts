/**
 * Paces the retries of the `stream` and `bridge` steps of rules, which send a message to a stream or to another system.
 * `OutputTracker` retries such a step until its target has stored the output, and waits here between
 * attempts. Meanwhile the device report that triggered the rule waits too.
 *
 * In this file, *step* means one execution of a step, for one message. All rules of a node share one queue per target.
 */
import { acknowledgedDeliveryWeight, tenantTurnsOf } from '../../cluster/bus/tenant-turns.ts';
import type { CancelToken } from '../../base/cancel.ts';
import { after, type Clock, setSharedTimer } from '../../base/clock.ts';
import type { Unlisten } from '../../base/listeners.ts';
import { toClusterName } from '../../base/tenant-names.ts';
import { perClock } from '../../base/time/per-clock.ts';
import type { Concern } from '../../host/node-health.ts';
import { awaitTurnToAbort, stuckAfterMs } from './quota/stuck-work.ts';

/** The stream or bridge to which a step sends. */
export interface StepTarget {
  readonly kind: 'stream' | 'bridge';
  readonly name: string;
}

/**
 * The position of a step in the retry queue of its target. The step keeps it across attempts, but the first attempt of
 * a later step can overtake it.
 */
export interface RetrySlot {
  /**
   * Resolves when the step should retry, or is cancelled. `isAtLimit` means that the last attempt was rejected because
   * the stream is at its limit.
   */
  wait(isAtLimit: boolean): Promise<void>;
  /** Removes the step from the queue. It MUST be called exactly once, when the step ends. */
  leave(): void;
}

interface WaitingStep {
  readonly cancel: CancelToken;
  /** Wakes the waiting step. Undefined while an attempt is in progress. */
  wake: (() => void) | undefined;
  /** The cursor that started the step's last attempt. */
  cursor: Cursor;
}

/** An iteration over the steps of a queue. `iterator` is undefined once it has reached the end. */
interface Cursor {
  iterator: Iterator<WaitingStep> | undefined;
}

const retryMs = 500;
/** Number of oldest steps that retry in each round of `retryMs`. */
const retriesPerRound = 64;
/** Number of further steps that retry in a round if the oldest fail. */
const rotatingRetries = 8;

/**
 * The steps that wait for a stream or bridge that is full or unavailable. In each round only the oldest retry, and each
 * step that ends releases two more. Retrying all would cause thousands of failures per round, and load the node for as
 * long as the target is stuck. The oldest may fail for a reason of their own, such as an unavailable partition, so a
 * few others also retry in rotation.
 */
class RetryQueue {
  readonly tenant: string | undefined;
  readonly #clock: Clock;
  readonly #onEmpty: () => void;
  readonly #steps = new Set<WaitingStep>();
  /** One cancellation listener per rule, because a token is slow with thousands of listeners. */
  readonly #cancelListeners = new Map<CancelToken, Unlisten>();
  /** The cursor that restarts at the oldest step in each round. */
  readonly #oldest: Cursor = { iterator: undefined };
  /** The cursor that continues across rounds, and restarts only after it has reached the end. */
  readonly #rotating: Cursor = { iterator: undefined };
  /** How many more steps `#rotating` may wake in this round. */
  #rotatingRetriesLeft = 0;
  /** Time at which a step last ended, or else of the first failure. */
  #stuckSinceMs: number;
  /** True if the last failed attempt was rejected because the stream is full. */
  #isAtLimit = false;

  constructor(clock: Clock, tenant: string | undefined, onEmpty: () => void) {
    this.#clock = clock;
    this.tenant = tenant;
    this.#onEmpty = onEmpty;
    this.#stuckSinceMs = clock.now();
    this.#scheduleRound();
  }

  /** Adds a step to the queue. `cancel` MUST NOT be cancelled yet. */
  join(cancel: CancelToken): RetrySlot {
    const step: WaitingStep = { cancel, wake: undefined, cursor: this.#oldest };
    this.#steps.add(step);
    if (!this.#cancelListeners.has(cancel)) this.#wakeOnCancel(cancel);
    return {
      wait: (isAtLimit) => {
        this.#isAtLimit = isAtLimit;
        this.#rotate();
        return new Promise((resolve) => void (step.wake = resolve));
      },
      leave: () => {
        this.#steps.delete(step);
        if (cancel.cancelled) return;
        this.#stuckSinceMs = this.#clock.now();
        // Wake two steps for each one that ends, so that the queue drains ever faster once the target works again.
        this.#wakeNext(step.cursor, 2);
      },
    };
  }

  /** Returns a warning for the cluster status if steps are waiting and none has ended for `stuckAfterMs`. */
  findWarning(target: string): Concern | undefined {
    if (this.#steps.size === 0 || this.#clock.now() - this.#stuckSinceMs < stuckAfterMs) return undefined;
    return {
      kind: 'at-risk',
      subject: `steps for ${target}`,
      message: `They wait, and so do their reports, because ${this.#isAtLimit ? 'it is full' : 'its nodes are down, busy or short of disk space'}.`,
      remedy: this.#isAtLimit
        ? 'Repair what reads it, or raise its limit. The steps then resume automatically.'
        : 'The steps resume automatically when its nodes work again.',
    };
  }

  /** Wakes all waiting steps of a rule when the rule stops, so that they can abort. */
  #wakeOnCancel(cancel: CancelToken): void {
    const cancelSteps = (): void => {
      this.#cancelListeners.delete(cancel);
      for (const step of this.#steps) {
        if (step.cancel !== cancel) continue;
        // Thousands of steps can be cancelled together, so their wake-ups are spread over turns of the event loop.
        void awaitTurnToAbort(this.#clock).then(step.wake);
        step.wake = undefined;
      }
    };
    this.#cancelListeners.set(cancel, cancel.listen(cancelSteps));
  }

  #scheduleRound(): void {
    setSharedTimer(this.#clock, after(this.#clock.now(), retryMs), () => {
      if (this.#steps.size === 0) {
        for (const unlisten of this.#cancelListeners.values()) unlisten();
        return this.#onEmpty();
      }
      this.#oldest.iterator = this.#steps.values();
      this.#rotating.iterator ??= this.#steps.values();
      this.#rotatingRetriesLeft = this.#steps.size > retriesPerRound ? rotatingRetries : 0;
      this.#wakeNext(this.#oldest, retriesPerRound);
      return this.#scheduleRound();
    });
  }

  /**
   * Releases the next step of the rotation. It is called only after a failure, so that steps stay in order when the
   * target accepts them all.
   */
  #rotate(): void {
    if (this.#rotatingRetriesLeft === 0) return;
    this.#rotatingRetriesLeft -= 1;
    this.#wakeNext(this.#rotating, 1);
  }

  /** Wakes the next `count` waiting steps of a cursor. */
  #wakeNext(cursor: Cursor, count: number): void {
    for (let left = count; left > 0 && cursor.iterator !== undefined;) {
      const next = cursor.iterator.next();
      if (next.done === true) cursor.iterator = undefined;
      else if (this.#wake(next.value, cursor)) left -= 1;
    }
  }

  /** Lets a step retry. Returns false if an attempt is already in progress. */
  #wake(step: WaitingStep, cursor: Cursor): boolean {
    const { wake } = step;
    if (wake === undefined) return false;
    step.wake = undefined;
    step.cursor = cursor;
    if (this.tenant === undefined) wake();
    // The retries of a tenant count against its share of the CPU, so they wait for its time slice.
    else void tenantTurnsOf(this.#clock).awaitTurn(this.tenant, acknowledgedDeliveryWeight).then(wake);
    return true;
  }
}

/**
 * The retry queues of a node, which is identified by its clock. The key is the kind of the target and its name with the
 * tenant's prefix.
 */
const queuesOf = perClock(() => new Map<string, RetryQueue>());

/** Appends a step to this node's retry queue for its target. */
export function joinRetries(
  {
    clock,
    tenant,
    cancel,
  }: { readonly clock: Clock; readonly tenant: string | undefined; readonly cancel: CancelToken },
  { kind, name }: StepTarget,
): RetrySlot {
  const [queues, id] = [queuesOf(clock), `${kind} ${toClusterName(tenant, name)}`];
  const queue = queues.get(id) ?? new RetryQueue(clock, tenant, () => queues.delete(id));
  queues.set(id, queue);
  return queue.join(cancel);
}

/**
 * Returns a warning for each stream or bridge of a tenant that has accepted none of its waiting steps for some time.
 */
export function findStuckTargets(clock: Clock, tenant: string): readonly Concern[] {
  return [...queuesOf(clock)].flatMap(([id, queue]) => {
    const warning = queue.tenant === tenant ? queue.findWarning(id) : undefined;
    return warning === undefined ? [] : [{ ...warning, tenant }];
  });
}
