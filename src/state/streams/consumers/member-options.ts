import type { Clock } from '../../../base/clock.ts';
import { Alarm } from '../../../base/time/alarm.ts';
import { type ConsumerSettings, hasSameOptions } from './consumer-options.ts';

/**
 * Time for which options stay in force without a member that agrees with them. It is longer than members need to rejoin
 * after a leader change, so the order in which they rejoin does not matter.
 */
const graceMs = 5000;

/**
 * Decides which options a consumer uses while its members, the programs that have joined it, run different versions
 * during a rolling deploy. It runs on the stream's leader. The current options stay while any member agrees with them,
 * and for `graceMs` longer. Then the options of the oldest member are adopted. They thus change once per deploy, and
 * once per rollback.
 */
export class MemberOptions {
  readonly #clock: Clock;
  readonly #getCurrent: () => ConsumerSettings;
  readonly #adopt: (given: ConsumerSettings) => void;
  /** The options of each member, oldest first. They are wrapped, because two members may pass the same object. */
  readonly #members = new Set<{ readonly given: ConsumerSettings }>();
  readonly #alarm: Alarm;
  #graceEndsAtMs: number;

  /**
   * `getCurrent` returns the current options. If a call of `adopt` does not change them, it is retried after `graceMs`.
   */
  constructor(clock: Clock, getCurrent: () => ConsumerSettings, adopt: (given: ConsumerSettings) => void) {
    this.#clock = clock;
    this.#getCurrent = getCurrent;
    this.#adopt = adopt;
    this.#alarm = new Alarm(clock, () => this.#adoptIfDue());
    this.#graceEndsAtMs = clock.now() + graceMs;
  }

  /** True if the consumer has no members, and none is likely to rejoin. */
  get isVacant(): boolean {
    return this.#members.size === 0 && this.#clock.now() >= this.#graceEndsAtMs;
  }

  /** Adds a member, and returns the function that removes it. */
  add(given: ConsumerSettings): () => void {
    const member = { given };
    this.#members.add(member);
    this.#adoptIfDue();
    return () => {
      if (!this.#members.delete(member)) return;
      if (hasSameOptions(this.#getCurrent(), given)) this.#graceEndsAtMs = this.#clock.now() + graceMs;
      this.#adoptIfDue();
    };
  }

  stop(): void {
    this.#alarm.stop();
    this.#members.clear();
  }

  #adoptIfDue(): void {
    const current = this.#getCurrent();
    const [oldest] = this.#members;
    if (oldest === undefined || [...this.#members].some(({ given }) => hasSameOptions(current, given))) return;
    if (this.#clock.now() >= this.#graceEndsAtMs) {
      this.#graceEndsAtMs = this.#clock.now() + graceMs;
      this.#adopt(oldest.given);
    }
    this.#alarm.set(this.#graceEndsAtMs);
  }
}
