/** Milliseconds on a clock that never runs backwards; only differences have meaning, and only inside one process. */
export type MonotonicMs = number & { readonly __unit: 'MonotonicMs' };

/** Milliseconds since 1970 by the machine's clock, which may jump. For display and for epochs, never for measuring. */
export type WallMs = number & { readonly __unit: 'WallMs' };

/** Cancels one timer. Calling it twice, or after the timer fired, does nothing. */
export type CancelTimer = () => void;

/** The only source of time. `io/nodejs/` has Node's clock, `testing/` a simulated one. */
export interface Clock {
  now(): MonotonicMs;
  /** The time of day, for display. It may jump. */
  wallMs(): WallMs;
  /** @internal The machine's uncorrected time. Present if `wallMs` is the result of `machineToWallMs`. */
  machineMs?(): WallMs;
  /** @internal The total time for which the event loop has run code. If it is absent, code counts as taking no time. */
  busyMs?(): number;
  /** Calls `fire` once, at `at` or later, never inside this call. A pending timer MUST NOT keep a process alive by itself. */
  setTimer(at: MonotonicMs, fire: () => void): CancelTimer;
  /** Optional. Like `setTimer`, for a timer that serves many: `fire` does not inherit the asynchronous context of the caller, such as its deadline. */
  setSharedTimer?(at: MonotonicMs, fire: () => void): CancelTimer;
  /**
   * @internal True if a timer that is no longer needed may stay set: it does not keep the process alive, and no test
   * controls the timers now.
   */
  mayLeaveTimer?(): boolean;
  /**
   * Calls `run` once, after the other events of this turn of the event loop, and never inside this call. Functions of one turn run in
   * the order of the calls. It cannot be cancelled.
   */
  afterTurn(run: () => void): void;
  /** @internal Like `afterTurn`, but `run` may come in a microtask if nothing else waits for the end of the turn by then. It keeps its place in the order. */
  afterTurnOrSooner?(run: () => void): void;
  /**
   * @internal Notifies a simulation that work is due at `wallMs`, and that a timer polls for it every `pollIntervalMs`. The
   * simulation does not skip that time.
   */
  expect?(wallMs: number, pollIntervalMs: number): void;
  /**
   * @internal In a simulation: the same clock for long timers that may ignore skipped time. Any other long timer
   * prevents skipping.
   */
  readonly background?: Clock;
}

/** Calls `Clock.setSharedTimer`, or `setTimer` if the clock does not have it. */
export function setSharedTimer(clock: Clock, at: MonotonicMs, fire: () => void): CancelTimer {
  return clock.setSharedTimer?.(at, fire) ?? clock.setTimer(at, fire);
}

/** Returns the time `delayMs` after `start`. */
export function after(start: MonotonicMs, delayMs: number): MonotonicMs {
  return (start + delayMs) as MonotonicMs;
}

/** Marks a number as a `MonotonicMs`. Only for implementations of `Clock`. */
export function toMonotonicMs(valueMs: number): MonotonicMs {
  return valueMs as MonotonicMs;
}

/** Marks a number as a `WallMs`. Only for implementations of `Clock`. */
export function toWallMs(valueMs: number): WallMs {
  return valueMs as WallMs;
}
