import type { Clock } from '../../../base/clock.js';
import { type Live, LiveList } from '../../../base/collections/live-list.js';
import { tenantWaitingMax, tenantWaitingOf } from '../../../cluster/access/tenant-waiting.js';
import type { TenantQuota } from './tenant-quota.js';

/** Limit on the open events of all rules of a tenant. A healthy load stays below it. */
const openEventsMax = 8192;
/** A rule whose oldest open event has this age counts as stuck, and so as a cause of the overload. */
const stuckAgeMs = 1000;
/**
 * Number of open events that a rule may always have for each hop count. Otherwise rules that feed each other could
 * deadlock once the tenant exceeds every limit.
 */
const guaranteedEvents = 4;

class OpenEvent implements Live<OpenEvent> {
  readonly sinceMs: number;
  /** The links and the membership flag of the intrusive `LiveList`. */
  liveNext: OpenEvent | undefined = undefined;
  livePrevious: OpenEvent | undefined = undefined;
  isLive = false;

  constructor(sinceMs: number) {
    this.sinceMs = sinceMs;
  }
}

/**
 * Applies backpressure to the rules of a tenant whose targets are stuck. An event is open while its sender waits for an
 * acknowledgement and the rule's outputs for it are not stored yet. Each rule has one instance, and all rules of a
 * tenant share one limit.
 *
 * `fillMax` is a factor from 1 to 2 for that limit. It grows with the number of rules that the event has passed
 * through, its hop count, so that rules that feed each other cannot deadlock.
 */
export class OpenEvents {
  readonly #clock: Clock;
  readonly #tenantTotal: { count: number };
  /** The open events that were added since the last `forgetAges`, oldest first. */
  readonly #events = new LiveList<OpenEvent>();
  /** Number of this rule's open events by `fillMax`, and thus by hop count. */
  readonly #countByLimitFactor = new Map<number, number>();

  constructor(clock: Clock, quota: TenantQuota) {
    this.#clock = clock;
    this.#tenantTotal = tenantWaitingOf(clock, quota.budget.tenant).openEvents;
  }

  /**
   * True if the rule must refuse another event. A rule whose outputs make progress is not throttled because of other
   * rules.
   */
  isFull(fillMax: number): boolean {
    if (this.#tenantTotal.count < openEventsMax * fillMax) return false;
    if ((this.#countByLimitFactor.get(fillMax) ?? 0) < guaranteedEvents) return false;
    const { oldest } = this.#events;
    return oldest !== undefined && this.#clock.now() - oldest.sinceMs >= stuckAgeMs;
  }

  /** Registers an event. The returned function MUST be called exactly once, when the event completes. */
  add(fillMax: number): () => void {
    const event = new OpenEvent(this.#clock.now());
    this.#events.add(event);
    this.#count(fillMax, 1);
    return () => {
      this.#events.delete(event);
      this.#count(fillMax, -1);
    };
  }

  /**
   * Makes a new version of the rule start as not stuck, by forgetting the ages of its open events. Those events still
   * count for the tenant. Once the tenant has `tenantWaitingMax` of them, the ages are kept too, because each new
   * version of a stuck rule would otherwise add more.
   */
  forgetAges(): void {
    if (this.#tenantTotal.count < tenantWaitingMax) this.#events.clear();
  }

  #count(fillMax: number, change: number): void {
    this.#countByLimitFactor.set(fillMax, (this.#countByLimitFactor.get(fillMax) ?? 0) + change);
    this.#tenantTotal.count += change;
  }
}
