/**
 * Timers that are aligned to multiples of their period on the wall clock. With a period of 100 ms, they fire at .000,
 * .100, .200 and so on, no matter when they were set. Unrelated periodic tasks thus share their wakeups, which saves
 * CPU time and network writes.
 */
import { type CancelTimer, type Clock, type MonotonicMs, setSharedTimer, toMonotonicMs } from '../clock.ts';

/**
 * Calls `run` once, when the wall clock next reaches a multiple of `periodMs` (a grid point). All callbacks of a grid
 * point share one timer and one turn of the event loop, and therefore one write to each peer. Nodes whose clocks agree
 * wake together. A jump of the wall clock never makes the wait longer than the period.
 */
export function atGrid(clock: Clock, periodMs: number, run: () => void): CancelTimer {
  const grid = gridOf(clock);
  return grid.add(grid.next(periodMs, 0), run);
}

/** Returns the time at which `atGrid` would fire. */
export function nextOnGrid(clock: Clock, periodMs: number): MonotonicMs {
  return gridOf(clock).next(periodMs, 0);
}

/**
 * Calls `run` at the last grid point before `at`. Returns `undefined`, and never calls `run`, if that point has passed.
 */
export function atGridBefore(
  clock: Clock,
  periodMs: number,
  at: MonotonicMs,
  run: () => void,
): CancelTimer | undefined {
  const grid = gridOf(clock);
  const next = grid.next(periodMs, 0);
  return next < at
    ? grid.add(toMonotonicMs(next + (Math.ceil((at - next) / periodMs) - 1) * periodMs), run)
    : undefined;
}

/**
 * Like `every`, but on the grid points of `atGrid`. The first call comes within one period. Calls are at least half a
 * period apart, so calls missed while the process was blocked are skipped.
 */
export function onGrid(clock: Clock, periodMs: number, run: () => void): CancelTimer {
  const grid = gridOf(clock);
  const tick = (): void => {
    cancel = grid.add(grid.next(periodMs, periodMs / 2), tick);
    run();
  };
  let cancel = grid.add(grid.next(periodMs, 0), tick);
  return () => cancel();
}

const grids = new WeakMap<Clock, Grid>();

/**
 * Tolerance for the offset between the wall clock and the monotonic clock. The wall clock counts whole milliseconds, so
 * the measured offset fluctuates.
 */
const jitterMs = 2;

function gridOf(clock: Clock): Grid {
  let grid = grids.get(clock);
  if (grid === undefined) grids.set(clock, (grid = new Grid(clock)));
  return grid;
}

interface GridPoint {
  readonly callbacks: Set<{ readonly run: () => void }>;
  cancel: CancelTimer;
}

/** The pending grid points of one clock, each with one timer for all its callbacks. */
class Grid {
  readonly #clock: Clock;
  readonly #points = new Map<MonotonicMs, GridPoint>();
  /**
   * Offset of the wall clock from the monotonic clock, or `Infinity` before the first measurement. It is updated only
   * when it changes by more than `jitterMs`.
   */
  #wallOffsetMs = Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns the monotonic time of the first grid point that is more than `delayMinMs` from now. */
  next(periodMs: number, delayMinMs: number): MonotonicMs {
    const now = this.#clock.now();
    const wallOffsetMs = Math.ceil(this.#clock.wallMs() - now);
    if (Math.abs(wallOffsetMs - this.#wallOffsetMs) > jitterMs) this.#wallOffsetMs = wallOffsetMs;
    // Use integers: with fractions, a rounding error could return the current grid point again and again.
    const wholePeriodMs = Math.max(1, Math.floor(periodMs));
    const periods = Math.floor((Math.floor(now + delayMinMs) + this.#wallOffsetMs) / wholePeriodMs);
    return toMonotonicMs((periods + 1) * wholePeriodMs - this.#wallOffsetMs);
  }

  add(at: MonotonicMs, run: () => void): CancelTimer {
    const point = this.#points.get(at) ?? this.#createPoint(at);
    const callback = { run };
    point.callbacks.add(callback);
    return () => {
      if (!point.callbacks.delete(callback) || point.callbacks.size > 0) return;
      point.cancel();
      if (this.#points.get(at) === point) this.#points.delete(at);
    };
  }

  #createPoint(at: MonotonicMs): GridPoint {
    const point: GridPoint = { callbacks: new Set(), cancel: this.#setTimer(at, () => this.#run(at, point)) };
    this.#points.set(at, point);
    return point;
  }

  #run(at: MonotonicMs, point: GridPoint): void {
    const { callbacks } = point;
    this.#points.delete(at);
    try {
      for (const callback of callbacks) {
        callbacks.delete(callback);
        callback.run();
      }
    } finally {
      // If a callback threw, schedule the remaining ones again.
      if (callbacks.size > 0) point.cancel = this.#setTimer(at, () => this.#run(at, point));
    }
  }

  #setTimer(at: MonotonicMs, fire: () => void): CancelTimer {
    return setSharedTimer(this.#clock, at, fire);
  }
}
