import { after, type CancelTimer, type Clock } from '../../../core/clock.js';

/** The time in which each waiting slot has its turn. */
export const sweepMs = 30_000;
const stepMs = 1000;
/** Names in one step. A small fleet is done in each step, and a very large one needs longer than `sweepMs`. */
const namesMin = 20;
const namesMax = 1000;

/**
 * Gives names back slot by slot, at an even pace, the slot that has waited longest first. The names of a slot share a call and a write, and the slots
 * of a step share their syncs. See docs/decisions/0074-repeated-values-and-late-acknowledgements.md.
 */
export class SlotSweep {
  readonly #clock: Clock;
  readonly #onDue: (name: string) => void;
  readonly #waiting = new Map<number, Set<string>>();
  /** It does not fall while slots wait, so the last of them is not late. */
  #slotsPerStep = 0;
  #cancel: CancelTimer | undefined;

  constructor(clock: Clock, onDue: (name: string) => void) {
    this.#clock = clock;
    this.#onDue = onDue;
  }

  add(slot: number, name: string): void {
    if (this.#waiting.get(slot)?.add(name) === undefined) this.#waiting.set(slot, new Set([name]));
    this.#cancel ??= this.#plan();
  }

  delete(slot: number, name: string): void {
    const names = this.#waiting.get(slot);
    if (names?.delete(name) === true && names.size === 0) this.#waiting.delete(slot);
  }

  clear(): void {
    this.#cancel?.();
    this.#cancel = undefined;
    this.#waiting.clear();
  }

  /** By the wall clock, so that the steps of all nodes share their syncs. */
  #plan(): CancelTimer {
    const clock = this.#clock;
    return clock.setTimer(after(clock.now(), stepMs - (clock.wallMs() % stepMs)), () => this.#step());
  }

  #step(): void {
    this.#slotsPerStep = Math.max(this.#slotsPerStep, (this.#waiting.size * stepMs) / sweepMs);
    let [slotCount, nameCount] = [0, 0];
    for (const [slot, names] of this.#waiting) {
      if (nameCount >= namesMax || (nameCount >= namesMin && slotCount >= this.#slotsPerStep)) break;
      this.#waiting.delete(slot);
      slotCount += 1;
      nameCount += names.size;
      for (const name of names) this.#onDue(name);
    }
    if (this.#waiting.size === 0) this.#slotsPerStep = 0;
    this.#cancel = this.#waiting.size === 0 ? undefined : this.#plan();
  }
}
