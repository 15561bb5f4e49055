import type { Clock } from '../../../base/clock.ts';
import { type Live, LiveList } from '../../../base/collections/live-list.ts';
import { tenantWaitingMax, tenantWaitingOf } from '../../../cluster/access/tenant-waiting.ts';
import type { TenantQuota } from './tenant-quota.ts';

/** Limit on the open events of all rules of a tenant. A healthy load stays below it. */
const openEventsMax = 8192;
/** A rule whose oldest open event has this age counts as stuck, and so as a cause of the overload. */
const stuckAgeMs = 1000;
/**
 * Number of open events that a rule may have for each hop count, even when its tenant is over the limit. Without this
 * minimum, a full tenant could refuse the very events that its open events are waiting for.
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
 * Applies backpressure to the rules of a tenant whose streams or bridges are stuck. An event is *open* while its sender
 * waits for an acknowledgement and the rule's outputs for it are not stored yet. Each rule has one instance, and all
 * rules of a tenant share one limit.
 *
 * Rules can feed each other: an event of rule A stays open until rule B has accepted A's output. If the open events of
 * A used up the limit, B would refuse those outputs and nothing would ever complete. The limit is therefore multiplied
 * by `fillMax`, a factor from 1 to 2 that grows with the *hop count*, the number of rules that an event has passed
 * through.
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
   * True if the rule must refuse another event, because the tenant is at its limit and this rule is stuck. A rule whose
   * outputs make progress is not throttled because of other rules.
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
   * Called for a new version of the rule, which may have repaired the cause of being stuck. It forgets the ages of the
   * open events, so that the rule accepts events again. The old events still count for the tenant.
   *
   * Each update of a rule that is still stuck thus lets more events in. To bound that, nothing is forgotten once the
   * tenant has `tenantWaitingMax` open events.
   */
  forgetAges(): void {
    if (this.#tenantTotal.count < tenantWaitingMax) this.#events.clear();
  }

  #count(fillMax: number, change: number): void {
    this.#countByLimitFactor.set(fillMax, (this.#countByLimitFactor.get(fillMax) ?? 0) + change);
    this.#tenantTotal.count += change;
  }
}
