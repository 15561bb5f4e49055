import type { Clock, MonotonicMs } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { hashBytes, hashText } from '../../../base/hash.ts';
import type { Backoff } from '../../../base/time/backoff.ts';
import { retryPauseMs } from '../../../base/time/retry.ts';
import { sleep } from '../../../base/time/waiting.ts';
import type { Message } from '../../../io/mqtt/machine/message.ts';
import { codes } from '../../../io/mqtt/machine/reason-codes.ts';
import type { ResolvedBrokerLimits } from '../options.ts';
import type { Outcome } from './outcome.ts';

/**
 * Decides for how long a failed MQTT message is resent. With the broker option `confirm: handled`, a message is
 * acknowledged only when its handlers on the bus have succeeded. The outcome `codes.busy` withholds the
 * acknowledgement, so that the client sends the message again.
 *
 * The broker cannot know whether a failure is transient: a handler may throw because its disk is full, or because it
 * can never read this message. So it has the message resent for `resendMaxMs`, and then gives up.
 */
export class Resends {
  readonly #clock: Clock;
  readonly #limits: Pick<ResolvedBrokerLimits, 'confirm' | 'resendMaxMs'>;
  /**
   * Times of the first and last failure of each message. The key is a hash of topic and payload, because a client may
   * reconnect with another id.
   */
  readonly #failures = new BoundedMap<number, { readonly firstAt: MonotonicMs; lastAt: MonotonicMs }>(failuresMax);
  #isStopped = false;

  constructor(clock: Clock, limits: Pick<ResolvedBrokerLimits, 'confirm' | 'resendMaxMs'>) {
    this.#clock = clock;
    this.#limits = limits;
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  /** Turns a failure into `codes.busy`, which causes a resend, until the message has been failing for `resendMaxMs`. */
  mapOutcome(message: Message, outcome: Outcome): Outcome {
    if (this.#limits.confirm !== 'handled' || message.qos === 0 || typeof outcome === 'number') return outcome;
    return this.#mapOutcomeAsync(message, outcome);
  }

  /**
   * Publishes a message that its client will not resend, and retries until the outcome is final or the broker stops.
   */
  repeat(message: Message, publish: () => Outcome): Outcome {
    const outcome = this.mapOutcome(message, publish());
    return typeof outcome === 'number' && outcome !== codes.busy
      ? outcome
      : this.#retryWhileBusy(message, publish, outcome);
  }

  stop(): void {
    this.#isStopped = true;
  }

  async #retryWhileBusy(message: Message, publish: () => Outcome, first: Outcome): Promise<number> {
    let code = await first;
    for (let attempt = 1; code === codes.busy; attempt += 1) {
      await sleep(this.#clock, retryPauseMs(this.#clock, { budget: 'resends', pause: delays }, busyError, attempt));
      if (this.#isStopped) break;
      code = await this.mapOutcome(message, publish());
    }
    return code;
  }

  async #mapOutcomeAsync({ topic, payload, retain }: Message, outcome: Promise<number>): Promise<number> {
    const code = await outcome;
    // `unspecified` comes from a handler that threw, and `quota` for a retained message from a full store.
    const mayBeTransient = code === codes.unspecified || (code === codes.quota && retain);
    if (code === codes.busy || (!mayBeTransient && this.#failures.size === 0)) return code;
    const key = hashBytes(payload, hashText(topic));
    if (mayBeTransient && this.#recordFailure(key)) return codes.busy;
    this.#failures.delete(key);
    return code;
  }

  /** Records a failure, and returns true if the message may still be resent. */
  #recordFailure(key: number): boolean {
    const { resendMaxMs } = this.#limits;
    const now = this.#clock.now();
    const previous = this.#failures.get(key);
    // After a long pause, the same content counts as a new message.
    const failure =
      previous !== undefined && now - previous.lastAt < resendMaxMs ? previous : { firstAt: now, lastAt: now };
    failure.lastAt = now;
    this.#failures.set(key, failure);
    return now - failure.firstAt < resendMaxMs;
  }
}

/** Maximum number of failed messages that are tracked. An evicted message is resent for longer. */
const failuresMax = 100_000;
/** The error that is passed to `retryPauseMs`, so that `codes.busy` spends the retry budget like an overload. */
const busyError = { code: 'overloaded' };
const delays: Backoff = { backoffMs: 250, backoffMaxMs: 2000 };
