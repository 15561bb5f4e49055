import { keptDeliveryWeight, tenantTurnsOf } from '../../cluster/bus/tenant-turns.js';
import type { CancelToken } from '../../core/cancel.js';
import { after, type Clock, setSharedTimer } from '../../core/clock.js';
import { toClusterName } from '../../core/tenant-names.js';
import { perClock } from '../../core/time/per-clock.js';

/** The stream or bridge of a step. */
export interface StepTarget {
  readonly kind: 'stream' | 'bridge';
  readonly name: string;
}

/** The place of a step among those that wait for one target. It keeps the place through its attempts, so that older steps are stored first. */
export interface RetryPlace {
  /** Resolves when the step should try again, or is cancelled. */
  wait(): Promise<void>;
  /** It MUST be called once, at the end of the step. */
  leave(): void;
}

interface Waiting {
  readonly cancel: CancelToken;
  /** Not set during an attempt. */
  proceed: (() => void) | undefined;
}

const retryMs = 500;
/** The steps that a target gets again after each `retryMs`. */
const retriesAtOnce = 64;

/**
 * The steps that wait for a stream or bridge that is full or away. Only the oldest try again, and each that ends lets two more go on. Thousands of
 * failures in each round would hold the node for as long as the target is stuck.
 */
class RetryQueue {
  readonly #clock: Clock;
  readonly #tenant: string | undefined;
  readonly #onEmpty: () => void;
  readonly #steps = new Set<Waiting>();
  /** The steps that have had no attempt in this round. */
  #rest: Iterator<Waiting> | undefined;

  constructor(clock: Clock, tenant: string | undefined, onEmpty: () => void) {
    this.#clock = clock;
    this.#tenant = tenant;
    this.#onEmpty = onEmpty;
    this.#plan();
  }

  join(cancel: CancelToken): RetryPlace {
    const step: Waiting = { cancel, proceed: undefined };
    this.#steps.add(step);
    return {
      wait: () => new Promise((resolve) => void (step.proceed = resolve)),
      leave: () => {
        this.#steps.delete(step);
        if (!cancel.cancelled) this.#release(2);
      },
    };
  }

  #plan(): void {
    setSharedTimer(this.#clock, after(this.#clock.now(), retryMs), () => {
      if (this.#steps.size === 0) return this.#onEmpty();
      for (const step of this.#steps) if (step.cancel.cancelled) this.#wake(step);
      this.#rest = this.#steps.values();
      this.#release(retriesAtOnce);
      return this.#plan();
    });
  }

  #release(count: number): void {
    for (let left = count; left > 0;) {
      const next = this.#rest?.next();
      if (next?.done !== false) return;
      if (this.#wake(next.value)) left -= 1;
    }
  }

  /** Returns false if the step is in an attempt. */
  #wake(step: Waiting): boolean {
    const { proceed } = step;
    if (proceed === undefined) return false;
    step.proceed = undefined;
    if (this.#tenant === undefined) proceed();
    else void tenantTurnsOf(this.#clock).awaitTurn(this.#tenant, keptDeliveryWeight).then(proceed);
    return true;
  }
}

const queuesOf = perClock(() => new Map<string, RetryQueue>());

/** Puts a step behind the others of this node that wait for its target. */
export function joinRetries(
  {
    clock,
    tenant,
    cancel,
  }: { readonly clock: Clock; readonly tenant: string | undefined; readonly cancel: CancelToken },
  { kind, name }: StepTarget,
): RetryPlace {
  const [queues, id] = [queuesOf(clock), `${kind} ${toClusterName(tenant, name)}`];
  const queue = queues.get(id) ?? new RetryQueue(clock, tenant, () => queues.delete(id));
  queues.set(id, queue);
  return queue.join(cancel);
}
