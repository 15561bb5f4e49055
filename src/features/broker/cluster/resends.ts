import type { Clock, MonotonicMs } from '../../../base/clock.js';
import { BoundedMap } from '../../../base/collections/bounded-map.js';
import { hashBytes, hashText } from '../../../base/hash.js';
import type { Backoff } from '../../../base/time/backoff.js';
import { retryPauseMs } from '../../../base/time/retry.js';
import { sleep } from '../../../base/time/waiting.js';
import type { Message } from '../../../io/mqtt/machine/message.js';
import { codes } from '../../../io/mqtt/machine/reason-codes.js';
import type { ResolvedBrokerLimits } from '../options.js';
import type { Outcome } from './outcome.js';

/**
 * With `confirm: handled`, decides how long a message that failed is sent again. Nobody knows whether such a failure passes: a handler may throw
 * because its disk is full, or because it can never read this message.
 */
export class Resends {
  readonly #clock: Clock;
  readonly #limits: Pick<ResolvedBrokerLimits, 'confirm' | 'resendMaxMs'>;
  /** By topic and payload, because a client may come back with another id. */
  readonly #failures = new BoundedMap<number, { readonly firstAt: MonotonicMs; lastAt: MonotonicMs }>(failuresMax);
  #isStopped = false;

  constructor(clock: Clock, limits: Pick<ResolvedBrokerLimits, 'confirm' | 'resendMaxMs'>) {
    this.#clock = clock;
    this.#limits = limits;
  }

  /** Turns a failure into `codes.busy` until the message has failed for `resendMaxMs`. */
  judge(message: Message, outcome: Outcome): Outcome {
    if (this.#limits.confirm !== 'handled' || message.qos === 0 || typeof outcome === 'number') return outcome;
    return this.#judgeLater(message, outcome);
  }

  /** For a message that its client does not send again: publishes it until the outcome is final, or the broker stops. */
  repeat(message: Message, publish: () => Outcome): Outcome {
    const outcome = this.judge(message, publish());
    return typeof outcome === 'number' && outcome !== codes.busy ? outcome : this.#repeat(message, publish, outcome);
  }

  stop(): void {
    this.#isStopped = true;
  }

  async #repeat(message: Message, publish: () => Outcome, first: Outcome): Promise<number> {
    let code = await first;
    for (let attempt = 1; code === codes.busy; attempt += 1) {
      await sleep(this.#clock, retryPauseMs(this.#clock, { budget: 'resends', pause: delays }, busy, attempt));
      if (this.#isStopped) break;
      code = await this.judge(message, publish());
    }
    return code;
  }

  async #judgeLater({ topic, payload, retain }: Message, outcome: Promise<number>): Promise<number> {
    const code = await outcome;
    const mayPass = code === codes.unspecified || (code === codes.quota && retain);
    if (code === codes.busy || (!mayPass && this.#failures.size === 0)) return code;
    const key = hashBytes(payload, hashText(topic));
    if (mayPass && this.#isInTime(key)) return codes.busy;
    this.#failures.delete(key);
    return code;
  }

  #isInTime(key: number): boolean {
    const { resendMaxMs } = this.#limits;
    const now = this.#clock.now();
    const known = this.#failures.get(key);
    // After a long pause it is a new message with the same content.
    const failure = known !== undefined && now - known.lastAt < resendMaxMs ? known : { firstAt: now, lastAt: now };
    failure.lastAt = now;
    this.#failures.set(key, failure);
    return now - failure.firstAt < resendMaxMs;
  }
}

/** A message that is forgotten is tried for longer. */
const failuresMax = 100_000;
/** `codes.busy` spends the budget, as an overload does. */
const busy = { code: 'overloaded' };
const delays: Backoff = { backoffMs: 250, backoffMaxMs: 2000 };
