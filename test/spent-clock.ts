import {
  type CancelTimer,
  type Clock,
  type MonotonicMs,
  toMonotonicMs,
  toWallMs,
  type WallMs,
} from '../src/base/clock.ts';

/** A clock whose time passes only by work. Like that of Node.js, it has two rounds at the end of each turn. Its timers never fire. */
export class SpentClock implements Clock {
  #ms = 0;
  readonly #runs: (() => void)[] = [];

  now(): MonotonicMs {
    return toMonotonicMs(this.#ms);
  }

  wallMs(): WallMs {
    return toWallMs(this.#ms);
  }

  setTimer(): CancelTimer {
    return () => undefined;
  }

  afterTurn(run: () => void): void {
    this.#runs.push(run);
  }

  spend(ms: number): void {
    this.#ms += ms;
  }

  endTurn(): void {
    for (let round = 0; round < 2; round += 1) for (const run of this.#runs.splice(0)) run();
  }

  /** Ends turns until nothing is planned. Returns by how much `readTotal` had grown before, and in each turn in which it grew. */
  countTurns(readTotal: () => number): number[] {
    const totals = [readTotal()];
    while (this.#runs.length > 0) {
      this.endTurn();
      totals.push(readTotal());
    }
    return totals.map((total, at) => total - (totals[at - 1] ?? 0)).filter((count) => count > 0);
  }
}
