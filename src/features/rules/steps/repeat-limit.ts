import { hashText } from '../../../base/hash.ts';
import type { KeyTimes } from '../../../base/time/rate-limit.ts';
import type { RuleServices } from '../api/rule-services.ts';
import type { RuleContext } from '../api.ts';
import { createTimes } from '../quota/shared-times.ts';
import { servicesOf } from './step-parts.ts';

/** Name of the shared map that stores the time of the last message for each rule, step and key. */
export const repeatLimitMap = 'scalebus.rule-notices.1';

/**
 * Maximum number of keys in the local cache. Beyond it the oldest key is evicted, and is read from the shared map
 * again.
 */
const keysMax = 100_000;
/**
 * Delay before checking again while another message with the same key is being sent. If that message fails, it does not
 * start a period, and the waiting message may be sent instead.
 */
const inFlightRetryMs = 5000;

/**
 * Implements `every` of a `notify` step, so that a flapping condition does not flood people with messages. It lets one
 * message per key pass in each period, even after the rule has moved to another node. The key is chosen by the step,
 * such as a device.
 *
 * A message counts only once it is sent. If the shared map is unreachable, this node decides alone: an extra message is
 * better than a missed one.
 */
export class RepeatLimit {
  readonly #context: RuleContext;
  readonly #periodMs: number;
  readonly #lastSentMap: ReturnType<RuleServices['map']>;
  /** By key, the monotonic time until which messages are suppressed. It is `Infinity` while a message is in flight. */
  readonly #blockedUntil: KeyTimes;

  constructor(context: RuleContext, periodMs: number) {
    this.#context = context;
    this.#periodMs = periodMs;
    this.#blockedUntil = createTimes(context, keysMax);
    this.#lastSentMap = servicesOf(context).map(repeatLimitMap);
  }

  /**
   * Calls `send` if the limit allows it, and then resolves with 0. Otherwise resolves with the time until the key may
   * be allowed again.
   */
  async run(limitKey: string, send: () => Promise<void>): Promise<number> {
    const { clock, rule, step = '' } = this.#context;
    const fullKey = `${rule}/${step}/${limitKey}`;
    // Hash a long key, because the shared map limits the length of its keys.
    const key = fullKey.length > 300 ? `${rule}/${fullKey.length}/${hashText(fullKey)}` : fullKey;
    const blockedMs = (this.#blockedUntil.get(key) ?? -Infinity) - clock.now();
    if (blockedMs > 0) return blockedMs === Infinity ? Math.min(inFlightRetryMs, this.#periodMs) : blockedMs;
    this.#block(key, Infinity);
    const leftMs = await this.#readTimeLeft(key);
    if (leftMs > 0) {
      this.#block(key, leftMs);
      return leftMs;
    }
    await send().finally(() => this.#blockedUntil.delete(key));
    this.#block(key, this.#periodMs);
    await Promise.allSettled([this.#lastSentMap.set(key, clock.wallMs(), { ttlMs: this.#periodMs })]);
    return 0;
  }

  /** Returns what remains of the period according to the shared map, or at most 0 if no period is running. */
  async #readTimeLeft(key: string): Promise<number> {
    const [last] = await Promise.allSettled([this.#lastSentMap.get(key)]);
    if (last.status === 'rejected' || typeof last.value !== 'number') return 0;
    return this.#periodMs - Math.max(0, this.#context.clock.wallMs() - last.value);
  }

  #block(key: string, forMs: number): void {
    this.#blockedUntil.set(key, this.#context.clock.now() + forMs);
  }
}
