import { tenantTurnsOf } from '../../../cluster/bus/tenant-turns.ts';
import { after, type Clock } from '../../../base/clock.ts';
import { BoundedQueue } from '../../../base/collections/bounded-queue.ts';
import { WindowLimit } from '../../../base/time/rate-limit.ts';
import { sleep } from '../../../base/time/waiting.ts';
import type { RuleMonitor } from '../rule-monitor.ts';
import type { TenantQuota } from '../quota/tenant-quota.ts';

export interface TenantQueueDeps<Item> {
  readonly clock: Clock;
  readonly quota: TenantQuota;
  readonly monitor: RuleMonitor;
  /** True if the next item can run now. */
  mayRun(): boolean;
  /** Processes an item. Never throws. */
  run(item: Item): void;
}

interface Queue {
  readonly size: number;
  runOne(): boolean;
}

/**
 * Poll interval of blocked queues. A tenant's budget refills over time, up to a cap (`expression/budget.ts`). It gains
 * 20,000 steps in this interval, and a budget that blocks events is more than 62,500 below its cap, so the wait wastes
 * no steps.
 */
const retryMs = 20;

/**
 * Cost of running a queued event, against the deliveries that a tenant has per turn of the event loop. A new event
 * costs 1, so a queue drains faster than senders can fill it.
 */
const deliveriesPerItem = 0.5;

/**
 * The non-empty queues of each tenant, in round-robin order. A tenant has an entry exactly while its next round is
 * scheduled.
 */
const waitingQueues = new WeakMap<TenantQuota, Set<Queue>>();

/**
 * Queues the events of a tenant's rule, in order, while the tenant has used up its CPU budget. The budget is counted in
 * *steps* of the expression evaluator, and refills over time. A rule has such a queue on the node that receives an
 * event and, if it is stateful, on the node that owns the event's key.
 *
 * An evaluation that exhausts the tenant's budget fails halfway, so an event starts only while the budget is well
 * filled. Events wait here and not in the bus, so that their bytes count against the tenant's memory quota. An event
 * whose sender waits for an acknowledgement is not queued: it is refused, and the sender retries.
 *
 * - Empty: the caller runs events directly, unless `isBusy`.
 * - Blocked: `mayRun` is false. Nothing signals that the budget has refilled, so one timer per tenant polls.
 * - Ready: the tenant's queues run one item each, round-robin, so that a flooded rule cannot starve the others.
 *
 * Unlike `KeyQueue`, its counterpart for rules without a tenant, it does not delay the rule's timers, because a flood
 * would then stop all alarms. See docs/decisions/0071-share-of-rules.md.
 */
export class TenantQueue<Item> implements Queue {
  readonly #deps: TenantQueueDeps<Item>;
  readonly #queue = new BoundedQueue<readonly [item: Item, bytes: number]>(2 ** 30);
  /** Rate limit on error reports. Reporting a loss is far more expensive than counting it. */
  readonly #reports = new WindowLimit(1, 1000);

  constructor(deps: TenantQueueDeps<Item>) {
    this.#deps = deps;
  }

  get size(): number {
    return this.#queue.size;
  }

  /** True if a new item must be passed to `add`. */
  get isBusy(): boolean {
    return this.#queue.size > 0 || !this.#deps.mayRun();
  }

  /** Adds an item. If the tenant's memory quota is full, the item is dropped and counted as lost. */
  add(item: Item, bytes: number): void {
    const { clock, quota, monitor } = this.#deps;
    if (!quota.events.hasCapacity(bytes)) {
      monitor.lost(1, 'its tenant has no memory left for them');
      if (this.#reports.take(clock.now())) return monitor.report(quota.events.refuse());
      return void (quota.events.overCount += 1);
    }
    quota.events.bytes += bytes;
    this.#queue.push([item, bytes]);
    const queues = waitingQueues.get(quota);
    if (queues !== undefined) return void queues.add(this);
    waitingQueues.set(quota, new Set([this]));
    return retryLater(clock, quota);
  }

  /** Runs the next item. Returns false if the queue is empty or blocked. */
  runOne(): boolean {
    const next = this.#queue.size > 0 && this.#deps.mayRun() ? this.#queue.shift() : undefined;
    if (next === undefined) return false;
    this.#deps.quota.events.bytes -= next[1];
    this.#deps.run(next[0]);
    return true;
  }

  /** Waits up to `waitMs` for the queue to empty, and then drops the remaining items. */
  async drain(waitMs: number): Promise<void> {
    const { clock } = this.#deps;
    const untilMs = after(clock.now(), waitMs);
    while (this.size > 0 && clock.now() < untilMs) await sleep(clock, retryMs);
    this.drop();
  }

  /** Drops all items, and counts them as lost. */
  drop(): void {
    const { quota, monitor } = this.#deps;
    monitor.lost(this.#queue.size, 'the rule has stopped before it took them');
    for (let next = this.#queue.shift(); next !== undefined; next = this.#queue.shift()) quota.events.bytes -= next[1];
  }
}

function retryLater(clock: Clock, quota: TenantQuota): void {
  clock.setTimer(after(clock.now(), retryMs), () => scheduleRound(clock, quota));
}

/**
 * Runs items in the tenant's next time slice, until the slice is used up or no queue is ready. Blocked queues go first
 * in the following round.
 */
function scheduleRound(clock: Clock, quota: TenantQuota): void {
  const turns = tenantTurnsOf(clock);
  const { tenant } = quota.budget;
  turns.run(tenant, () => {
    const queues = waitingQueues.get(quota) ?? new Set();
    const blocked: Queue[] = [];
    // A queue that has run moves to the end of the set, so this loop visits it again.
    for (const queue of queues) {
      if (turns.isFull(tenant)) break;
      queues.delete(queue);
      if (queue.runOne()) {
        turns.count(tenant, deliveriesPerItem);
        queues.add(queue);
      } else if (queue.size > 0) blocked.push(queue);
    }
    const next = new Set([...blocked, ...queues]);
    if (next.size === 0) return void waitingQueues.delete(quota);
    waitingQueues.set(quota, next);
    return queues.size > 0 ? scheduleRound(clock, quota) : retryLater(clock, quota);
  });
}
