import type { Clock } from '../../../base/clock.ts';
import { KeyLimit, type KeyTimes } from '../../../base/time/rate-limit.ts';
import type { RuleCounters, RuleMessage, RuleNode, RuleStep } from '../api.ts';
import type { FileField } from '../fields/file-field.ts';
import { actionFields } from '../options.ts';
import { isOutdated } from '../outdated-messages.ts';
import { createTimes } from '../quota/shared-times.ts';

/** `every`: passes at most one message per key in each period. The key is the rule's `key`, or else the topic. */
export const everyMs: RuleStep<number> = {
  role: 'filter',
  read: (field: FileField) => field.read(actionFields.everyMs),
  compile: (periodMs, context) => {
    const { clock, counters, key = topicOf } = context;
    // `createTimes` returns the table that stores a time per key. For a tenant, it counts against the memory quota.
    return new Throttle(clock, { periodMs, key, keysMax: createTimes(context, throttleKeysMax) }, counters);
  },
};

/** Maximum number of keys that a throttle tracks: enough for the devices of one node. */
const throttleKeysMax = 100_000;

export interface ThrottleOptions {
  /** At most one message per key passes in this period. The first one passes immediately. */
  readonly periodMs: number;
  /** Returns the key by which messages are throttled separately, such as the device. */
  readonly key: (message: RuleMessage) => string;
  /**
   * Maximum number of tracked keys, or a table with its own limit. Beyond it the oldest key is evicted, and may pass
   * too early.
   */
  readonly keysMax: number | KeyTimes;
}

/**
 * Passes one message per key and period, and drops the others. Its state is local, and does not move to another node.
 */
export class Throttle implements RuleNode {
  readonly kind = 'throttle';
  readonly #clock: Clock;
  readonly #key: ThrottleOptions['key'];
  readonly #counters: RuleCounters;
  readonly #limit: KeyLimit;

  constructor(clock: Clock, options: ThrottleOptions, counters: RuleCounters) {
    this.#clock = clock;
    this.#key = options.key;
    this.#limit = new KeyLimit(options.periodMs, options.keysMax);
    this.#counters = counters;
  }

  handle(message: RuleMessage, output: (message: RuleMessage) => void): void {
    // An outdated message sends no commands, so it must not use up the period of the current one that follows it.
    const key = isOutdated(message) ? `outdated\n${this.#key(message)}` : this.#key(message);
    if (this.#limit.take(key, this.#clock.now())) output(message);
    else this.#counters.throttled += 1;
  }
}

function topicOf(message: RuleMessage): string {
  return message.topic;
}
