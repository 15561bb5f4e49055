import { after, type Clock, type MonotonicMs, setSharedTimer } from '../../base/clock.ts';
import type { CancelToken } from '../../base/cancel.ts';
import { atGrid, nextOnGrid } from '../../base/time/grid.ts';
import type { CpuMeasurement } from './machine/degradation.ts';

/** Interval of the samples while nothing is wrong. They share the wake-ups of an idle node, and so cost none. */
const sampleMs = 500;
/** A sample that has waited this long for a processor starts the measurement. */
const suspiciousMs = 25;
/** Interval of the samples during a measurement. It is far below the 100 ms in which Linux enforces a CPU limit. */
const probeMs = 5;
/** A timer may be this late only because the system's timers are coarse. Those of Windows have steps of 15.6 ms. */
const timerResolutionMs = 20;
/** Min duration of a measurement. A pause of any length ends only one of them. */
const measurementMs = 500;
/** A smaller share of waiting is normal on a shared machine, and counts as none. */
const waitingShareMin = 0.25;
/** The wait for one timer, and its share of the time, from which a process counts as stalled. */
const stallMs = 1000;
const stallShare = 0.95;

/** The time in which the process had work before one timer fired, and the part of it in which it did not run. */
interface Sample {
  readonly durationMs: number;
  readonly waitedMs: number;
}

/**
 * Measures the share of the time in which this process had work to do, but did not run. The cause may be a CPU limit,
 * other processes, a hypervisor or a signal. The operating system has no counter that covers all of these, so the watch
 * sets timers, and takes the time that the process has neither slept of its own accord nor spent on a processor. A
 * process that is busy with its own work therefore does not wait, however late its timers are.
 *
 * Only frequent timers show how much of the time a mostly idle process could not have run. They are too costly to run
 * always, so they begin after a suspicious sample, and end with the first measurement that finds little waiting.
 */
export class CpuWatch {
  readonly #clock: Clock;
  readonly #stopRequested: CancelToken;
  readonly #onMeasured: (measurement: CpuMeasurement) => void;
  /** Reads the sample whose timer is pending, if there is one. */
  #readPending: (() => Sample) | undefined;
  #lastSample: Sample = { waitedMs: 0, durationMs: 0 };
  /** True if `poll` was called since the last sample. */
  #isPolled = false;

  /** The last measurement of each series has a `waitingShare` of 0. */
  constructor(clock: Clock, stopRequested: CancelToken, onMeasured: (measurement: CpuMeasurement) => void) {
    this.#clock = clock;
    this.#stopRequested = stopRequested;
    this.#onMeasured = onMeasured;
  }

  /** Schedules a sample. If one is pending, the next one follows it without a gap. */
  poll(): void {
    this.#isPolled = true;
    if (this.#readPending === undefined && this.#clock.cpuMs !== undefined) this.#sample();
  }

  /**
   * Returns the pending or the last sample if it shows a *stall*: the process has waited for a second or more, and has
   * hardly run meanwhile. After a single pause, that ends with the next timer.
   */
  findStall(): CpuMeasurement | undefined {
    for (const { waitedMs, durationMs } of [this.#readPending?.() ?? this.#lastSample, this.#lastSample]) {
      const waitingShare = Math.min(1, waitedMs / durationMs);
      if (waitedMs >= stallMs && waitingShare >= stallShare) return { waitingShare, durationMs };
    }
    return undefined;
  }

  #sample(): void {
    const clock = this.#clock;
    const endSample = this.#beginSample(nextOnGrid(clock, sampleMs));
    atGrid(clock, sampleMs, () => {
      const waitedMs = endSample();
      // The wait begins the first measurement, because a badly starved process needs seconds for each further timer.
      if (waitedMs >= suspiciousMs) this.#continue(after(clock.now(), -waitedMs), waitedMs);
      else if (this.#isPolled && !this.#stopRequested.cancelled) this.#sample();
      this.#isPolled = false;
    });
  }

  #probe(startedAt: MonotonicMs, earlierWaitedMs: number): void {
    const clock = this.#clock;
    const dueAt = after(clock.now(), probeMs);
    const endSample = this.#beginSample(dueAt);
    setSharedTimer(clock, dueAt, () => this.#continue(startedAt, earlierWaitedMs + endSample()));
  }

  #continue(startedAt: MonotonicMs, waitedMs: number): void {
    if (this.#stopRequested.cancelled) return;
    const now = this.#clock.now();
    const durationMs = now - startedAt;
    if (durationMs < measurementMs) {
      this.#probe(startedAt, waitedMs);
      return;
    }
    const share = Math.min(1, waitedMs / durationMs);
    if (share >= waitingShareMin) this.#probe(now, 0);
    this.#onMeasured({ waitingShare: share >= waitingShareMin ? share : 0, durationMs });
  }

  /**
   * Returns the function that a timer for `dueAt` calls to learn how long the process has waited for a processor. The
   * result can be negative, because some systems count CPU time in steps. These errors cancel out in a sum.
   */
  #beginSample(dueAt: MonotonicMs): () => number {
    const clock = this.#clock;
    const [busyBeforeMs, cpuBeforeMs] = [clock.busyMs?.() ?? 0, clock.cpuMs?.() ?? 0];
    const read = (): Sample => {
      // The process has had work while its event loop ran code, and since the timer was due.
      const lateMs = clock.now() - dueAt;
      const durationMs = Math.max((clock.busyMs?.() ?? 0) - busyBeforeMs, lateMs > timerResolutionMs ? lateMs : 0);
      return { waitedMs: durationMs - ((clock.cpuMs?.() ?? 0) - cpuBeforeMs), durationMs };
    };
    this.#readPending = read;
    return () => {
      this.#readPending = undefined;
      this.#lastSample = read();
      return this.#lastSample.waitedMs;
    };
  }
}
