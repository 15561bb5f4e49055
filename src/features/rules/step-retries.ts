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

/** Each tenant has its own names. */
type OwnedTarget = StepTarget & { readonly tenant: string | undefined };

const retryMs = 500;
/** The steps that a target gets again after each `retryMs`. */
const retriesAtOnce = 64;

/**
 * The steps that wait for a stream or bridge that is full or away. Only a few try again, and each success lets two more go on. Thousands of failures
 * in each round would hold the node for as long as the target is stuck.
 */
export class StepRetries {
  readonly #clock: Clock;
  /** A target has a timer for as long as it has a set. */
  readonly #waiting = new Map<string, Set<() => void>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Resolves when the step should try again, or is cancelled. */
  wait(target: OwnedTarget, cancel: CancelToken): Promise<void> {
    const steps = this.#waiting.get(toId(target)) ?? this.#open(target);
    return new Promise((resolve) => {
      const proceed = (): void => {
        steps.delete(proceed);
        unlisten();
        resolve();
      };
      steps.add(proceed);
      const unlisten = cancel.listen(proceed);
    });
  }

  /** The target has taken a step that had waited. */
  succeeded(target: OwnedTarget): void {
    this.#release(target, 2);
  }

  #open(target: OwnedTarget): Set<() => void> {
    const steps = new Set<() => void>();
    const plan = (): void => void setSharedTimer(this.#clock, after(this.#clock.now(), retryMs), tick);
    const tick = (): void => {
      this.#release(target, retriesAtOnce);
      if (steps.size > 0) plan();
      else this.#waiting.delete(toId(target));
    };
    this.#waiting.set(toId(target), steps);
    plan();
    return steps;
  }

  #release(target: OwnedTarget, count: number): void {
    const steps = this.#waiting.get(toId(target)) ?? new Set();
    const [tenant, turns] = [target.tenant, tenantTurnsOf(this.#clock)];
    let left = count;
    for (const proceed of steps) {
      if ((left -= 1) < 0) break;
      steps.delete(proceed);
      if (tenant === undefined) proceed();
      else void turns.awaitTurn(tenant, keptDeliveryWeight).then(proceed);
    }
  }
}

function toId({ tenant, kind, name }: OwnedTarget): string {
  return `${kind} ${toClusterName(tenant, name)}`;
}

/** Those of the node that has this clock. */
export const stepRetriesOf: (clock: Clock) => StepRetries = perClock((clock) => new StepRetries(clock));
