import type { Clock, MonotonicMs } from '../../../core/clock.js';
import type { RuleCounters, RuleMessage, RuleNode, RuleStep } from '../api.js';

/** `everyMs`: in that time at most one message of each key goes on. The key is the rule's `key`, or else the topic. */
export const everyMs: RuleStep<number> = {
  role: 'filter',
  read: (field) => field.count('a whole number of milliseconds, 1 or more'),
  compile: (periodMs, { clock, counters, key = topicOf }) =>
    new Throttle(clock, { periodMs, key, keysMax: throttleKeysMax }, counters),
};

/** Keys that a throttle remembers: enough for the devices of one node. */
const throttleKeysMax = 100_000;

/** How a throttle behaves. */
export interface ThrottleOptions {
  /** At most one message of a key passes in this time; the first one at once. */
  readonly periodMs: number;
  /** What is throttled separately, for example each device. */
  readonly key: (message: RuleMessage) => string;
  /** Keys that are remembered. Beyond it the oldest key is forgotten and may pass too early. */
  readonly keysMax: number;
}

/** Passes one message of each key in a period and drops the others. Its memory does not move to another node. */
export class Throttle implements RuleNode {
  readonly kind = 'throttle';
  readonly #clock: Clock;
  readonly #options: ThrottleOptions;
  readonly #counters: RuleCounters;
  /** In the order of passing, so the first key is the oldest. */
  readonly #passedAt = new Map<string, MonotonicMs>();

  constructor(clock: Clock, options: ThrottleOptions, counters: RuleCounters) {
    this.#clock = clock;
    this.#options = options;
    this.#counters = counters;
  }

  handle(message: RuleMessage, output: (message: RuleMessage) => void): void {
    const { periodMs, key, keysMax } = this.#options;
    const name = key(message);
    const now = this.#clock.now();
    const passedAt = this.#passedAt.get(name);
    if (passedAt !== undefined && now - passedAt < periodMs) {
      this.#counters.throttled += 1;
      return;
    }
    this.#passedAt.delete(name);
    this.#passedAt.set(name, now);
    if (this.#passedAt.size > keysMax) {
      const [oldest] = this.#passedAt.keys();
      if (oldest !== undefined) this.#passedAt.delete(oldest);
    }
    output(message);
  }
}

function topicOf(message: RuleMessage): string {
  return message.topic;
}
