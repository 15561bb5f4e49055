import type { Clock } from '../../../base/clock.js';
import { Alarm } from '../../../base/time/alarm.js';
import { type ConsumerSettings, hasSameOptions } from './consumer-options.js';

/** Longer than members need to join again after their leader has changed, so that the order of their return changes nothing. */
const holdMs = 5000;

/**
 * Decides whose options a consumer has while versions of a program differ. It keeps its options while one member agrees with them, and for `holdMs`
 * longer. Then it takes those of the oldest member. So they change once in a deploy, and once in a rollback.
 */
export class MemberOptions {
  readonly #clock: Clock;
  readonly #known: () => ConsumerSettings;
  readonly #adopt: (given: ConsumerSettings) => void;
  readonly #members = new Set<{ readonly given: ConsumerSettings }>();
  readonly #alarm: Alarm;
  #heldUntilMs: number;

  /** `adopt` is called again later if `known` has not changed by it. */
  constructor(clock: Clock, known: () => ConsumerSettings, adopt: (given: ConsumerSettings) => void) {
    this.#clock = clock;
    this.#known = known;
    this.#adopt = adopt;
    this.#alarm = new Alarm(clock, () => this.#check());
    this.#heldUntilMs = clock.now() + holdMs;
  }

  /** True if the consumer has no members, and none is likely to come back. */
  get isVacant(): boolean {
    return this.#members.size === 0 && this.#clock.now() >= this.#heldUntilMs;
  }

  /** Adds a member, and returns the function that removes it. */
  add(given: ConsumerSettings): () => void {
    const member = { given };
    this.#members.add(member);
    this.#check();
    return () => {
      if (!this.#members.delete(member)) return;
      if (hasSameOptions(this.#known(), given)) this.#heldUntilMs = this.#clock.now() + holdMs;
      this.#check();
    };
  }

  stop(): void {
    this.#alarm.stop();
    this.#members.clear();
  }

  #check(): void {
    const known = this.#known();
    const [oldest] = this.#members;
    if (oldest === undefined || [...this.#members].some(({ given }) => hasSameOptions(known, given))) return;
    if (this.#clock.now() >= this.#heldUntilMs) {
      this.#heldUntilMs = this.#clock.now() + holdMs;
      this.#adopt(oldest.given);
    }
    this.#alarm.set(this.#heldUntilMs);
  }
}
