import { after, type CancelTimer, type Clock, toMonotonicMs } from '../../core/clock.js';
import { ClusterError } from '../../core/errors.js';

/** Resolves after a time. */
export function pause(clock: Clock, delayMs: number): Promise<void> {
  return new Promise((resolve) => void clock.setTimer(after(clock.now(), delayMs), resolve));
}

/** Rejects with `deadline-exceeded` if the work takes longer. */
export function within<Value>(
  clock: Clock,
  timeoutMs: number,
  work: Promise<Value>,
  what = 'no answer',
): Promise<Value> {
  return new Promise((resolve, reject) => {
    const cancel = clock.setTimer(after(clock.now(), timeoutMs), () =>
      reject(new ClusterError('deadline-exceeded', `${what} within ${timeoutMs} ms`)),
    );
    work.finally(cancel).then(resolve, reject);
  });
}

/** A promise with the functions that settle it. */
export class Pending<Value = void> {
  resolve: (value: Value) => void = () => undefined;
  reject: (error: unknown) => void = () => undefined;
  readonly promise: Promise<Value> = new Promise((resolve, reject) => {
    this.resolve = resolve;
    this.reject = reject;
  });
}

/** One timer, which fires at the earliest time that was asked for. */
export class Alarm {
  readonly #clock: Clock;
  readonly #fire: () => void;
  #atMs = Infinity;
  #cancel: CancelTimer | undefined;

  constructor(clock: Clock, fire: () => void) {
    this.#clock = clock;
    this.#fire = fire;
  }

  set(atMs: number): void {
    if (atMs >= this.#atMs) return;
    this.#cancel?.();
    this.#atMs = atMs;
    this.#cancel = this.#clock.setTimer(toMonotonicMs(Math.max(atMs, this.#clock.now())), () => {
      this.#atMs = Infinity;
      this.#fire();
    });
  }

  /** It cannot be set again. */
  stop(): void {
    this.#cancel?.();
    this.#atMs = -Infinity;
  }
}
