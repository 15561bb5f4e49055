/**
 * Decides whether a message or the server is to blame when a bridge cannot deliver. The evidence is whether other
 * messages of the same *forward* are delivered. A forward is an item of the bridge file that sends events to one
 * destination, such as a table.
 */

import { BoundedMap } from '../../../base/collections/bounded-map.ts';

/**
 * Failure history of a suspect: a message that has failed in a batch of its own, with an error that either it or the
 * server may have caused (`unclear`).
 */
export interface Suspicion {
  failures: number;
  /** Failures after another message of the forward was delivered. At `strikesMax`, the message is blamed. */
  strikes: number;
  /**
   * The forward's `deliveredCount` at the first failure of this message. Only later deliveries are evidence against it.
   * The count is taken again whenever the evidence is discarded because another suspect was delivered.
   */
  passes: number;
  /** The forward's `recoveries` at the time when `passes` was taken. */
  recoveries: number;
}

/** The fields of a message that `Blame` uses. */
export interface BlameItem {
  readonly sequence: number;
  readonly key: string;
  /**
   * The index of the message's forward. Only messages of the same forward prove that the server works, because one
   * table can fail while another works.
   */
  readonly route?: number;
  suspicion?: Suspicion;
  /**
   * The forward's number of deliveries at the last failure of this message with `needsWitness`. A connector sets that
   * flag if the server may return the same error for every message. A *witness* is a later delivery, which shows that
   * the server works.
   */
  passesSeen?: number;
}

/**
 * The cause of a failure:
 * - `message`: the message is bad.
 * - `likely`: other messages are delivered, so this one is probably bad, but it gets a few more attempts.
 * - `open`: there is no evidence yet for either cause.
 * - `server`: too many messages have failed without a delivery in between.
 */
export type Verdict = 'message' | 'likely' | 'open' | 'server';

/** Delivery statistics of one forward, kept from its first failure on. */
interface ForwardStats {
  /** Number of delivered messages. */
  deliveredCount: number;
  lastDeliveryMs: number;
  /** Sequence of the last delivered message. */
  lastDeliveredSequence: number;
  /** Number of suspects that were delivered after all. */
  recoveries: number;
  /** Failures that the server may have caused, since the last delivery or `server` verdict. */
  failures: number;
  /** The number of `failures` that were the first failure of their message. */
  newFailures: number;
  /** The last error from the server. A delivery clears it. */
  serverError: string | undefined;
  /** Number of consecutive bad messages, by key. */
  readonly badStreaks: BoundedMap<string, number>;
}

const strikesMax = 4;
/**
 * The server is blamed after this many failures without a delivery in between, or after `newFailuresMax` different
 * messages have failed.
 */
const failuresMax = 64;
const newFailuresMax = 8;
/**
 * After this many consecutive bad messages of one key, its next messages are blamed at their first failure, provided
 * that the forward had a delivery within `recentDeliveryMs`. A device that sends only bad messages would otherwise
 * produce them faster than they are dropped, until they fill the bridge's send buffer and block all keys. The threshold
 * is above 1 because a single failure cannot rule out the server as the cause.
 */
const badStreakMin = 3;
/** How long a delivery counts as evidence that the server works. */
const recentDeliveryMs = 5000;

/**
 * Decides whether the message or the server has caused an ambiguous failure of a bridge, such as HTTP 500. A bad
 * message must go to the dead letters so that it does not block its key, while a bad server must not cost any message.
 *
 * A message is blamed only if other messages of its forward are delivered while it keeps failing. `SendWindow` reports
 * every delivery, and each failure that it has narrowed down to one message.
 */
export class Blame {
  readonly #statsByForward = new Map<number | undefined, ForwardStats>();

  /** The server's error for a forward that currently delivers nothing, if there is one. */
  get trouble(): string | undefined {
    return [...this.#statsByForward.values()].find(({ serverError }) => serverError !== undefined)?.serverError;
  }

  /** Records a delivery. Returns true if the forward was failing until now, so that its suspects should be retried. */
  delivered(nowMs: number, item: BlameItem): boolean {
    const stats = this.#statsByForward.size === 0 ? undefined : this.#statsByForward.get(item.route);
    if (stats === undefined) return false;
    const wasFailing = stats.serverError !== undefined;
    stats.deliveredCount += 1;
    stats.lastDeliveryMs = nowMs;
    stats.lastDeliveredSequence = item.sequence;
    if (item.suspicion !== undefined) stats.recoveries += 1;
    stats.failures = 0;
    stats.newFailures = 0;
    stats.serverError = undefined;
    stats.badStreaks.delete(item.key);
    return wasFailing;
  }

  /**
   * Records that a message has failed in a batch of its own. `hasOtherKeysReady` says whether messages of other keys
   * are ready to be tried.
   */
  failed(nowMs: number, item: BlameItem, reason: string, hasOtherKeysReady: boolean): Verdict {
    const stats = this.#statsOf(item);
    const { deliveredCount, recoveries } = stats;
    const suspicion = (item.suspicion ??= { failures: 0, strikes: 0, passes: deliveredCount, recoveries });
    suspicion.failures += 1;
    // A suspect has been delivered after all, so the server fails intermittently. Discard the evidence against this
    // message.
    if (suspicion.recoveries !== recoveries) {
      Object.assign(suspicion, { strikes: 0, passes: deliveredCount, recoveries });
    }
    const isServerHealthy = stats.serverError === undefined;
    const badStreak = stats.badStreaks.get(item.key) ?? 0;
    const hasRecentDelivery = nowMs - stats.lastDeliveryMs < recentDeliveryMs;
    if (isServerHealthy && badStreak >= badStreakMin && hasRecentDelivery) return 'message';
    if (isServerHealthy && suspicion.passes < deliveredCount) {
      suspicion.strikes += 1;
      if (suspicion.strikes < strikesMax) return 'likely';
      stats.badStreaks.set(item.key, badStreak + 1);
      return 'message';
    }
    stats.serverError = reason;
    // The server has just accepted a newer message, so a run of older failing messages is no reason to fail over.
    if (hasRecentDelivery && item.sequence < stats.lastDeliveredSequence) return 'open';
    return countAgainstServer(stats, suspicion, hasOtherKeysReady);
  }

  /**
   * Records a failure with `needsWitness`. Returns true if another message of the forward was delivered since this
   * message last failed that way.
   */
  recordFailureAndCheckWitness(item: BlameItem, reason: string): boolean {
    const route = this.#statsOf(item);
    const hasWitness = (item.passesSeen ?? Infinity) < route.deliveredCount;
    item.passesSeen = route.deliveredCount;
    if (!hasWitness) route.serverError = reason;
    return hasWitness;
  }

  /** Clears the error of the forward after an operator has skipped the message. */
  forget(item: BlameItem): void {
    this.#statsOf(item).serverError = undefined;
  }

  #statsOf({ route }: BlameItem): ForwardStats {
    const record = this.#statsByForward.get(route) ?? {
      deliveredCount: 0,
      lastDeliveryMs: -Infinity,
      lastDeliveredSequence: 0,
      recoveries: 0,
      failures: 0,
      newFailures: 0,
      serverError: undefined,
      badStreaks: new BoundedMap<string, number>(10_000),
    };
    this.#statsByForward.set(route, record);
    return record;
  }
}

/**
 * Counts a failure without evidence against the message. Blames the server after too many, or if the message has failed
 * again and no other message is left to try.
 */
function countAgainstServer(stats: ForwardStats, suspicion: Suspicion, hasOtherKeysReady: boolean): Verdict {
  stats.failures += 1;
  if (suspicion.failures === 1) stats.newFailures += 1;
  const isOnlyCandidate = !hasOtherKeysReady && suspicion.failures > 1;
  if (!isOnlyCandidate && stats.newFailures < newFailuresMax && stats.failures < failuresMax) return 'open';
  stats.failures = 0;
  stats.newFailures = 0;
  return 'server';
}
