import type { Clock } from '../../../base/clock.js';
import { type Live, LiveList } from '../../../base/collections/live-list.js';
import { tenantWaitingMax, tenantWaitingOf } from '../../../cluster/access/tenant-waiting.js';
import type { TenantQuota } from './tenant-quota.js';

/** The open events of all rules of a tenant. More than a healthy load has. */
const keepingMax = 8192;
/** A rule with an event of this age is one of the causes. */
const oldMs = 1000;
/** A rule can always have so many for each number of hops. Otherwise rules that feed each other could wait for ever, once the tenant is above every limit. */
const fewEvents = 4;

class OpenEvent implements Live<OpenEvent> {
  readonly sinceMs: number;
  liveNext: OpenEvent | undefined = undefined;
  livePrevious: OpenEvent | undefined = undefined;
  isLive = false;

  constructor(sinceMs: number) {
    this.sinceMs = sinceMs;
  }
}

/** The acknowledged events of one rule of a tenant whose outputs are not stored yet. `fillMax` is the result of `findFillMax` for an event. */
export class OpenEvents {
  readonly #clock: Clock;
  readonly #ofTenant: { count: number };
  /** Those since `forgetAges`. */
  readonly #events = new LiveList<OpenEvent>();
  readonly #countByFill = new Map<number, number>();

  constructor(clock: Clock, quota: TenantQuota) {
    this.#clock = clock;
    this.#ofTenant = tenantWaitingOf(clock, quota.budget.tenant).openEvents;
  }

  /** True if the rule must refuse a further event. A rule whose outputs flow is not held back for the others. */
  isFull(fillMax: number): boolean {
    if (this.#ofTenant.count < keepingMax * fillMax) return false;
    if ((this.#countByFill.get(fillMax) ?? 0) < fewEvents) return false;
    const { oldest } = this.#events;
    return oldest !== undefined && this.#clock.now() - oldest.sinceMs >= oldMs;
  }

  /** Returns what MUST be called once, at the end of the event. */
  add(fillMax: number): () => void {
    const event = new OpenEvent(this.#clock.now());
    this.#events.add(event);
    this.#count(fillMax, 1);
    return () => {
      this.#events.delete(event);
      this.#count(fillMax, -1);
    };
  }

  /** For a new version of the rule. The events of the versions before still count for the tenant, or each new version of a stuck rule would add more. */
  forgetAges(): void {
    if (this.#ofTenant.count < tenantWaitingMax) this.#events.clear();
  }

  #count(fillMax: number, change: number): void {
    this.#countByFill.set(fillMax, (this.#countByFill.get(fillMax) ?? 0) + change);
    this.#ofTenant.count += change;
  }
}
