import { after, type CancelTimer, type Clock, toWallMs, type WallMs } from '../../base/clock.ts';
import type { Random } from '../../base/random.ts';
import type { Simulator } from '../simulator.ts';

/** The process of a node from one start to its end, or the test itself. */
export interface SimProcess {
  readonly name: string;
  readonly clock: Clock;
  /** Random numbers for the program's code. The node has its own. */
  readonly random: Random;
  isAlive: boolean;
}

/** Something that a process waits for. */
export interface ProgramTimer {
  readonly owner: SimProcess;
  /** The source line of the program that set the timer, as `file:line`. */
  readonly sourceLine?: string | undefined;
  /** Returns false once the timer has been cleared. */
  readonly isPending: () => boolean;
  readonly fire: () => void;
}

/**
 * The longest timer of a node that counts as its routine periodic work, which need not be simulated while the program
 * is idle. A longer timer must be a deadline or pause that the program has chosen, so no time is skipped while it is
 * pending.
 */
const periodMsMax = 60_000;
/** No time is skipped for this long after any activity, so that all shorter timeouts expire first. */
export const idleDelayMs = periodMsMax + 1000;

/**
 * The time that a user's program sees under `exploreFaults`: the time of the simulator plus the idle time that was
 * skipped. When nothing has happened for `idleDelayMs`, a skip jumps ahead to the program's next timer, or to work that
 * a node has announced with `Clock.expect`. This lets a test cover days without simulating the periodic work of the
 * nodes.
 *
 * During a skip, all machines behave as if suspended. Their wall clocks advance and their monotonic clocks do not, so
 * no lease expires and no probe is late.
 */
export class ProgramTime {
  /** The pseudo-process of the test itself, which runs the checks and the external systems. */
  readonly testProcess: SimProcess;
  /** The process whose event is running. */
  running: SimProcess;
  readonly #simulator: Simulator;
  readonly #onTimer: (owner: SimProcess) => void;
  readonly #timers = new Map<ProgramTimer, { readonly dueMs: number; readonly cancel: CancelTimer }>();
  /** The pending node timers that are longer than `periodMsMax`. */
  readonly #longTimers = new Set<{ readonly owner: SimProcess }>();
  /**
   * The work that nodes have announced with `Clock.expect`, such as a scheduled event. Maps each due time to the
   * interval at which the node polls for that work. A skip must end that long before the due time, so that a poll finds
   * the work on time.
   */
  readonly #announcedWork = new Map<number, number>();
  #skippedMs = 0;
  /** No time is skipped before this time. */
  #noSkipUntilMs = idleDelayMs;

  /** `onTimer` is called before each timer of the program. */
  constructor(simulator: Simulator, onTimer: (owner: SimProcess) => void) {
    this.#simulator = simulator;
    this.#onTimer = onTimer;
    this.testProcess = { name: 'test', clock: simulator, random: simulator.random.fork('test'), isAlive: true };
    this.running = this.testProcess;
  }

  get nowMs(): number {
    return this.#simulator.now() + this.#skippedMs;
  }

  wallMs(): number {
    return this.#simulator.wallMs() + this.#skippedMs;
  }

  /**
   * Creates a process on the clock of a machine. The process's clock includes the skipped time, and tracks the timers
   * and announcements that a skip must respect.
   */
  createProcess(name: string, machineClock: Clock): SimProcess {
    const wallMs = (): WallMs => toWallMs(machineClock.wallMs() + this.#skippedMs);
    // `background` is the process's clock with untracked timers: even a long one does not prevent a skip.
    const background: Clock = {
      ...machineClock,
      wallMs,
      machineMs: wallMs,
      expect: (atMs, leadMs) => {
        // Round to whole seconds, so that repeated announcements of the same work share one entry.
        const dueMs = Math.floor((atMs - this.wallMs() + this.nowMs) / 1000) * 1000;
        if (dueMs < Infinity) this.#announcedWork.set(dueMs, Math.max(leadMs, this.#announcedWork.get(dueMs) ?? 0));
      },
    };
    const setTimer: Clock['setTimer'] = (at, fire) => {
      if (at - machineClock.now() <= periodMsMax) return machineClock.setTimer(at, fire);
      const longTimer = { owner };
      this.#longTimers.add(longTimer);
      const cancel = machineClock.setTimer(at, () => {
        this.#longTimers.delete(longTimer);
        this.postponeSkip();
        fire();
      });
      return () => {
        this.#longTimers.delete(longTimer);
        cancel();
      };
    };
    const random = this.#simulator.random.fork(`program on ${name} at ${this.nowMs}`);
    const owner: SimProcess = { name, clock: { ...background, background, setTimer }, random, isAlive: true };
    return owner;
  }

  /** Sets a timer of the program. It is delayed while its process is paused, and never fires after a kill. */
  setTimer(timer: ProgramTimer, delayMs: number): CancelTimer {
    if (timer.owner.isAlive) this.#arm(timer, this.nowMs + delayMs);
    return () => {
      this.#timers.get(timer)?.cancel();
      this.#timers.delete(timer);
    };
  }

  /** Schedules work of the test itself. */
  at(atMs: number, fire: () => void): void {
    this.#arm({ owner: this.testProcess, isPending: () => true, fire }, atMs);
  }

  sleep(durationMs: number): Promise<void> {
    return new Promise((resolve) => this.at(this.nowMs + durationMs, resolve));
  }

  /** Returns the source lines of the program at which a process is waiting. */
  sourceLinesOf(owner: SimProcess): string[] {
    const waiting = [...this.#timers.keys()].filter((timer) => timer.owner === owner && timer.isPending());
    return [...new Set(waiting.flatMap(({ sourceLine: place }) => place ?? []))];
  }

  /** Prevents skips for `idleDelayMs`, so that the effects of some activity can play out. */
  postponeSkip(): void {
    this.#noSkipUntilMs = this.nowMs + idleDelayMs;
  }

  /** Skips ahead to the next timer or announced work, if the cluster is idle. */
  skipIdleTime(): void {
    const { nowMs } = this;
    if (nowMs < this.#noSkipUntilMs || [...this.#longTimers].some(({ owner }) => owner.isAlive)) return;
    let untilMs = Infinity;
    for (const [dueMs, leadMs] of this.#announcedWork) {
      if (dueMs + idleDelayMs < nowMs) this.#announcedWork.delete(dueMs);
      else untilMs = Math.min(untilMs, dueMs - leadMs);
    }
    for (const [timer, { dueMs }] of this.#timers) {
      if (timer.owner.isAlive && timer.isPending()) untilMs = Math.min(untilMs, dueMs);
    }
    // Skip whole seconds, so that the periodic work of the nodes keeps its phase.
    const skipMs = Math.floor((untilMs - nowMs) / 1000) * 1000;
    if (skipMs <= 0 || skipMs === Infinity) return;
    this.#skippedMs += skipMs;
    // The underlying timers run on monotonic clocks, which the skip has not advanced. Set them again for their
    // remaining time.
    for (const [timer, { dueMs, cancel }] of this.#timers) {
      cancel();
      this.#arm(timer, dueMs);
    }
  }

  #arm(timer: ProgramTimer, dueMs: number): void {
    const { clock } = timer.owner;
    const cancel = (clock.background ?? clock).setTimer(after(clock.now(), dueMs - this.nowMs), () => {
      this.#timers.delete(timer);
      if (!timer.isPending()) return;
      this.postponeSkip();
      this.#onTimer(timer.owner);
      timer.fire();
    });
    this.#timers.set(timer, { dueMs, cancel });
  }
}
