import { hashText } from '../../../base/hash.js';
import type { KeyTimes } from '../../../base/time/rate-limit.js';
import type { RuleServices } from '../api/rule-services.js';
import type { RuleContext } from '../api.js';
import { createTimes } from '../quota/shared-times.js';
import { servicesOf } from './step-parts.js';

/** The shared map that has, for each rule, step and key, the time of the last message. */
export const repeatLimitMap = 'scalebus.rule-notices.1';

/** Beyond it the oldest key is forgotten here, and the shared map is asked again. */
const keysMax = 100_000;
/** A message that is on its way may fail, and then closes nothing. */
const sendingMs = 5000;

/**
 * Lets one message of each key pass in a period, also after the rule has moved to another node. A message counts only when it was sent. If the
 * shared map cannot be reached, this node decides alone: one message too many is better than none.
 */
export class RepeatLimit {
  readonly #context: RuleContext;
  readonly #periodMs: number;
  readonly #shared: ReturnType<RuleServices['map']>;
  /** By the monotonic clock; infinite while a message is on its way. */
  readonly #closedUntil: KeyTimes;

  constructor(context: RuleContext, periodMs: number) {
    this.#context = context;
    this.#periodMs = periodMs;
    this.#closedUntil = createTimes(context, keysMax);
    this.#shared = servicesOf(context).map(repeatLimitMap);
  }

  /** Resolves with 0 after `send`, or else with the time after which the key may be open. */
  async run(given: string, send: () => Promise<void>): Promise<number> {
    const { clock, rule, step = '' } = this.#context;
    const whole = `${rule}/${step}/${given}`;
    const key = whole.length > 300 ? `${rule}/${whole.length}/${hashText(whole)}` : whole;
    const closedMs = (this.#closedUntil.get(key) ?? -Infinity) - clock.now();
    if (closedMs > 0) return closedMs === Infinity ? Math.min(sendingMs, this.#periodMs) : closedMs;
    this.#close(key, Infinity);
    const leftMs = await this.#readTimeLeft(key);
    if (leftMs > 0) {
      this.#close(key, leftMs);
      return leftMs;
    }
    await send().finally(() => this.#closedUntil.delete(key));
    this.#close(key, this.#periodMs);
    await Promise.allSettled([this.#shared.set(key, clock.wallMs(), { ttlMs: this.#periodMs })]);
    return 0;
  }

  async #readTimeLeft(key: string): Promise<number> {
    const [last] = await Promise.allSettled([this.#shared.get(key)]);
    if (last.status === 'rejected' || typeof last.value !== 'number') return 0;
    return this.#periodMs - Math.max(0, this.#context.clock.wallMs() - last.value);
  }

  #close(key: string, forMs: number): void {
    this.#closedUntil.set(key, this.#context.clock.now() + forMs);
  }
}
