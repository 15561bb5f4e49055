import { after, type CancelTimer, type Clock, toWallMs, type WallMs } from '../../base/clock.js';
import type { Random } from '../../base/random.js';
import type { Simulator } from '../simulator.js';

/** One life of a node, or the test itself. */
export interface SimProcess {
  readonly name: string;
  readonly clock: Clock;
  /** For the program. The node has random numbers of its own. */
  readonly random: Random;
  isAlive: boolean;
}

/** Something that a process waits for. */
export interface ProgramTimer {
  readonly owner: SimProcess;
  /** The line of the program that has set it. */
  readonly place?: string | undefined;
  /** False after it was cleared. */
  readonly isPending: () => boolean;
  readonly fire: () => void;
}

/** A node's timers up to this length are taken for its periodic work. A longer one is a deadline or a pause that the program has chosen. */
const periodMsMax = 60_000;
/** Nothing is skipped for this long after something has happened, so that every shorter timeout ends first. */
export const calmMs = periodMsMax + 1000;

/**
 * The time of the program: the time of the simulator, and the quiet time that was skipped. During a skip all machines are as if suspended. Their wall
 * clocks go on and their monotonic clocks do not, so no lease ends and no probe is late.
 */
export class ProgramTime {
  /** The test itself, with its checks and its external systems. */
  readonly world: SimProcess;
  /** The process whose event runs. */
  running: SimProcess;
  readonly #simulator: Simulator;
  readonly #onTimer: (owner: SimProcess) => void;
  readonly #timers = new Map<ProgramTimer, { readonly dueMs: number; readonly cancel: CancelTimer }>();
  readonly #longTimers = new Set<{ readonly owner: SimProcess }>();
  /** What `Clock.expect` has announced: for each time, how long before it the nodes must be awake. */
  readonly #expected = new Map<number, number>();
  #skippedMs = 0;
  #awakeUntilMs = calmMs;

  /** `onTimer` is called before each timer of the program. */
  constructor(simulator: Simulator, onTimer: (owner: SimProcess) => void) {
    this.#simulator = simulator;
    this.#onTimer = onTimer;
    this.world = { name: 'test', clock: simulator, random: simulator.random.fork('test'), isAlive: true };
    this.running = this.world;
  }

  get nowMs(): number {
    return this.#simulator.now() + this.#skippedMs;
  }

  wallMs(): number {
    return this.#simulator.wallMs() + this.#skippedMs;
  }

  /** The process that runs on a clock of a machine. Its own clock reports what must not be skipped. */
  createProcess(name: string, machine: Clock): SimProcess {
    const wallMs = (): WallMs => toWallMs(machine.wallMs() + this.#skippedMs);
    const background: Clock = {
      ...machine,
      wallMs,
      machineMs: wallMs,
      expect: (atMs, lookMs) => {
        // Whole seconds, because a node announces the same work again and again.
        const dueMs = Math.floor((atMs - this.wallMs() + this.nowMs) / 1000) * 1000;
        if (dueMs < Infinity) this.#expected.set(dueMs, Math.max(lookMs, this.#expected.get(dueMs) ?? 0));
      },
    };
    const setTimer: Clock['setTimer'] = (at, fire) => {
      if (at - machine.now() <= periodMsMax) return machine.setTimer(at, fire);
      const long = { owner };
      this.#longTimers.add(long);
      const cancel = machine.setTimer(at, () => {
        this.#longTimers.delete(long);
        this.stayAwake();
        fire();
      });
      return () => {
        this.#longTimers.delete(long);
        cancel();
      };
    };
    const random = this.#simulator.random.fork(`program on ${name} at ${this.nowMs}`);
    const owner: SimProcess = { name, clock: { ...background, background, setTimer }, random, isAlive: true };
    return owner;
  }

  /** The timer waits while its process is paused, and never fires after a kill. */
  setTimer(timer: ProgramTimer, delayMs: number): CancelTimer {
    if (timer.owner.isAlive) this.#arm(timer, this.nowMs + delayMs);
    return () => {
      this.#timers.get(timer)?.cancel();
      this.#timers.delete(timer);
    };
  }

  /** Runs work of the test itself at a time. */
  at(atMs: number, fire: () => void): void {
    this.#arm({ owner: this.world, isPending: () => true, fire }, atMs);
  }

  sleep(durationMs: number): Promise<void> {
    return new Promise((resolve) => this.at(this.nowMs + durationMs, resolve));
  }

  /** The lines of the program at which a process waits. */
  placesOf(owner: SimProcess): string[] {
    const waiting = [...this.#timers.keys()].filter((timer) => timer.owner === owner && timer.isPending());
    return [...new Set(waiting.flatMap(({ place }) => place ?? []))];
  }

  /** Something has happened, whose effects must not be skipped. */
  stayAwake(): void {
    this.#awakeUntilMs = this.nowMs + calmMs;
  }

  /** Goes on to the next thing that is due, if the cluster is quiet. */
  skip(): void {
    const { nowMs } = this;
    if (nowMs < this.#awakeUntilMs || [...this.#longTimers].some(({ owner }) => owner.isAlive)) return;
    let untilMs = Infinity;
    for (const [dueMs, lookMs] of this.#expected) {
      if (dueMs + calmMs < nowMs) this.#expected.delete(dueMs);
      else untilMs = Math.min(untilMs, dueMs - lookMs);
    }
    for (const [timer, { dueMs }] of this.#timers) {
      if (timer.owner.isAlive && timer.isPending()) untilMs = Math.min(untilMs, dueMs);
    }
    // Whole seconds keep the periodic work of the nodes on its grid.
    const skipMs = Math.floor((untilMs - nowMs) / 1000) * 1000;
    if (skipMs <= 0 || skipMs === Infinity) return;
    this.#skippedMs += skipMs;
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
      this.stayAwake();
      this.#onTimer(timer.owner);
      timer.fire();
    });
    this.#timers.set(timer, { dueMs, cancel });
  }
}
