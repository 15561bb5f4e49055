import { after, type CancelTimer, type Clock } from '../../../base/clock.ts';
import { Pending } from '../../../base/pending.ts';
import { RateLimit } from '../../../base/time/rate-limit.ts';
import type { BrokerPeers } from './broker-peers.ts';

/**
 * Keeps the cost of connecting clients independent of the number of brokers. Several steps of a connect send a message
 * to every broker: announcing its filters, the new route of its slot, and the search for retained messages. The steps
 * of one turn of the event loop share those messages, so this class makes them wait for a common turn.
 *
 * A batch costs one token for each other broker, so a larger cluster has fewer and larger batches. Nothing waits while
 * tokens are left, or in a cluster of up to three brokers.
 */
export class BroadcastBatches {
  readonly #clock: Clock;
  readonly #peers: Pick<BrokerPeers, 'others'>;
  readonly #tokens = new RateLimit(tokensPerSecond, burstTokens);
  #batch: { readonly released: Pending; readonly cancelTimer: CancelTimer; size: number } | undefined;
  #isStopped = false;

  constructor(clock: Clock, peers: Pick<BrokerPeers, 'others'>) {
    this.#clock = clock;
    this.#peers = peers;
  }

  /** Resolves with the next batch, or returns `undefined` if the caller may proceed immediately. */
  join(): Promise<void> | undefined {
    if (this.#isStopped || this.#peers.others.size <= unbatchedPeersMax) return undefined;
    if (this.#batch === undefined) {
      const now = this.#clock.now();
      const waitMs = this.#tokens.waitMs(now, this.#cost);
      if (waitMs === 0) {
        this.#tokens.spend(this.#cost, now);
        return undefined;
      }
      const cancelTimer = this.#clock.setTimer(after(now, waitMs), () => this.release());
      this.#batch = { released: new Pending(), cancelTimer, size: 0 };
    }
    const { promise } = this.#batch.released;
    this.#batch.size += 1;
    if (this.#batch.size >= batchSizeMax) this.release();
    return promise;
  }

  /** Lets the waiting steps proceed. An early release does not overdraw the tokens, so it prolongs no later wait. */
  release(): void {
    if (this.#batch === undefined) return;
    const now = this.#clock.now();
    this.#tokens.spend(Math.min(this.#cost, this.#tokens.available(now)), now);
    this.#batch.cancelTimer();
    this.#batch.released.resolve();
    this.#batch = undefined;
  }

  /**
   * Ends all waits for good. A stopping broker does not wait for a batch, so a read that began with one would come too
   * late, and a persistent session would never get the retained messages of its acknowledged subscription.
   */
  stop(): void {
    this.#isStopped = true;
    this.release();
  }

  get #cost(): number {
    return Math.min(this.#peers.others.size, costMax);
  }
}

/** A broadcast to this many brokers costs no more than a replicated write, so it is not worth a wait. */
const unbatchedPeersMax = 2;
/** Batches are thus 10 ms apart for each other broker. */
const tokensPerSecond = 100;
/** Limits the wait for a batch to 200 ms. */
const costMax = 20;
/** Enough for the four steps of a lone connect in a cluster of any size. */
const burstTokens = 4 * costMax;
/** A larger batch would save little, and make its turn of the event loop long. */
const batchSizeMax = 32;
