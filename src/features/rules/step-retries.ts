import { keptDeliveryWeight, tenantTurnsOf } from '../../cluster/bus/tenant-turns.js';
import type { CancelToken } from '../../base/cancel.js';
import { after, type Clock, setSharedTimer } from '../../base/clock.js';
import type { Unlisten } from '../../base/listeners.js';
import { toClusterName } from '../../base/tenant-names.js';
import { perClock } from '../../base/time/per-clock.js';
import type { Concern } from '../../host/concerns.js';
import { awaitTurnToGiveUp, stuckAfterMs } from './quota/stuck-work.js';

/** The stream or bridge of a step. */
export interface StepTarget {
  readonly kind: 'stream' | 'bridge';
  readonly name: string;
}

/** The place of a step among those that wait for one target. It keeps the place through its attempts. The first attempt of a later step can overtake it. */
export interface RetryPlace {
  /** Resolves when the step should try again, or is cancelled. `isAtLimit` says that the limit of a stream has refused its last attempt. */
  wait(isAtLimit: boolean): Promise<void>;
  /** It MUST be called once, at the end of the step. */
  leave(): void;
}

interface Waiting {
  readonly cancel: CancelToken;
  /** Not set during an attempt. */
  proceed: (() => void) | undefined;
  /** The one that has begun its last attempt. */
  cursor: Cursor;
}

/** A position among the steps of a queue. */
interface Cursor {
  rest: Iterator<Waiting> | undefined;
}

const retryMs = 500;
/** The oldest steps, which a target gets again after each `retryMs`. */
const retriesAtOnce = 64;
/** The further steps that it gets if those fail. */
const rotatingRetries = 8;

/**
 * The steps that wait for a stream or bridge that is full or away. Only the oldest try again, and each that ends lets two more go on. Thousands of
 * failures in each round would hold the node for as long as the target is stuck. The oldest may fail for a reason of their own, such as a partition that
 * is away, so a few others follow them in rotation.
 */
class RetryQueue {
  readonly tenant: string | undefined;
  readonly #clock: Clock;
  readonly #onEmpty: () => void;
  readonly #steps = new Set<Waiting>();
  /** One listener for each rule, because a token is slow with thousands. */
  readonly #listened = new Map<CancelToken, Unlisten>();
  /** Begins again in each round. */
  readonly #oldest: Cursor = { rest: undefined };
  /** Begins again at its end. */
  readonly #rotating: Cursor = { rest: undefined };
  #rotatingLeft = 0;
  /** The last end of a step, or else the first failure. */
  #stuckSinceMs: number;
  #isAtLimit = false;

  constructor(clock: Clock, tenant: string | undefined, onEmpty: () => void) {
    this.#clock = clock;
    this.tenant = tenant;
    this.#onEmpty = onEmpty;
    this.#stuckSinceMs = clock.now();
    this.#plan();
  }

  /** `cancel` MUST NOT be cancelled yet. */
  join(cancel: CancelToken): RetryPlace {
    const step: Waiting = { cancel, proceed: undefined, cursor: this.#oldest };
    this.#steps.add(step);
    if (!this.#listened.has(cancel)) this.#listen(cancel);
    return {
      wait: (isAtLimit) => {
        this.#isAtLimit = isAtLimit;
        this.#rotate();
        return new Promise((resolve) => void (step.proceed = resolve));
      },
      leave: () => {
        this.#steps.delete(step);
        if (cancel.cancelled) return;
        this.#stuckSinceMs = this.#clock.now();
        this.#release(step.cursor, 2);
      },
    };
  }

  findConcern(target: string): Concern | undefined {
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

  #listen(cancel: CancelToken): void {
    const giveUp = (): void => {
      this.#listened.delete(cancel);
      for (const step of this.#steps) {
        if (step.cancel !== cancel) continue;
        void awaitTurnToGiveUp(this.#clock).then(step.proceed);
        step.proceed = undefined;
      }
    };
    this.#listened.set(cancel, cancel.listen(giveUp));
  }

  #plan(): void {
    setSharedTimer(this.#clock, after(this.#clock.now(), retryMs), () => {
      if (this.#steps.size === 0) {
        for (const unlisten of this.#listened.values()) unlisten();
        return this.#onEmpty();
      }
      this.#oldest.rest = this.#steps.values();
      this.#rotating.rest ??= this.#steps.values();
      this.#rotatingLeft = this.#steps.size > retriesAtOnce ? rotatingRetries : 0;
      this.#release(this.#oldest, retriesAtOnce);
      return this.#plan();
    });
  }

  /** It follows only a failure, so that the steps keep their order when the target takes all. */
  #rotate(): void {
    if (this.#rotatingLeft === 0) return;
    this.#rotatingLeft -= 1;
    this.#release(this.#rotating, 1);
  }

  #release(cursor: Cursor, count: number): void {
    for (let left = count; left > 0 && cursor.rest !== undefined;) {
      const next = cursor.rest.next();
      if (next.done === true) cursor.rest = undefined;
      else if (this.#wake(next.value, cursor)) left -= 1;
    }
  }

  /** Returns false if the step is in an attempt. */
  #wake(step: Waiting, cursor: Cursor): boolean {
    const { proceed } = step;
    if (proceed === undefined) return false;
    step.proceed = undefined;
    step.cursor = cursor;
    if (this.tenant === undefined) proceed();
    else void tenantTurnsOf(this.#clock).awaitTurn(this.tenant, keptDeliveryWeight).then(proceed);
    return true;
  }
}

/** By the kind of their target and its name in the cluster. */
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

/** A warning for each stream of a tenant that takes none of its steps. */
export function findStuckTargets(clock: Clock, tenant: string): readonly Concern[] {
  return [...queuesOf(clock)].flatMap(([id, queue]) => {
    const concern = queue.tenant === tenant ? queue.findConcern(id) : undefined;
    return concern === undefined ? [] : [{ ...concern, tenant }];
  });
}
