import { tenantTurnsOf } from '../../../cluster/bus/tenant-turns.js';
import { after, type Clock } from '../../../base/clock.js';
import { BoundedQueue } from '../../../base/collections/bounded-queue.js';
import { WindowLimit } from '../../../base/time/rate-limit.js';
import { sleep } from '../../../base/time/waiting.js';
import type { RuleMonitor } from '../rule-monitor.js';
import type { TenantQuota } from '../quota/tenant-quota.js';

/** What a queue needs. */
export interface TenantQueueDeps<Item> {
  readonly clock: Clock;
  readonly quota: TenantQuota;
  readonly monitor: RuleMonitor;
  /** Says whether the next item can run now. */
  mayRun(): boolean;
  /** It never throws. */
  run(item: Item): void;
}

interface Queue {
  readonly size: number;
  runOne(): boolean;
}

/**
 * How often blocked queues ask again. A tenant's budget refills with the clock, up to a cap (`expression/budget.ts`). In this time it gains 20,000
 * steps, and one that blocks events is more than 62,500 below its cap, so the wait wastes none. From de4980f81.
 */
const retryMs = 20;

/**
 * A tenant has a number of deliveries in each turn of the event loop. A new event counts as one, and running a queued one as this much, so a queue
 * shrinks faster than senders can fill it. From ccdbab0da, which records no measurement for the value.
 */
const deliveriesPerItem = 0.5;

/** The queues of each tenant that have items, in round-robin order. A tenant has an entry exactly while its next round is planned. */
const waitingQueues = new WeakMap<TenantQuota, Set<Queue>>();

/**
 * The plain events of one rule that wait, in order, until their tenant has steps again. It is stages 2 and 7 in the comment of `RunningRule`.
 *
 * An evaluation that exhausts the tenant's budget fails halfway, so an event begins only while the budget is well filled. It waits here and not
 * in the bus, because here its bytes count in the tenant's memory quota. Acknowledged events are refused instead, and wait at their senders.
 *
 * - Empty: its user runs events directly, unless `isBusy`.
 * - Blocked: `mayRun` is false. No signal says that steps are back, so one timer for each tenant polls.
 * - Ready: the tenant's queues run one item each, round-robin, so that a flooded rule starves no other.
 *
 * Unlike `KeyQueue`, it holds no timers back, or a flood would stop all alarms. See docs/decisions/0071-share-of-rules.md.
 */
export class TenantQueue<Item> implements Queue {
  readonly #deps: TenantQueueDeps<Item>;
  readonly #queue = new BoundedQueue<readonly [item: Item, bytes: number]>(2 ** 30);
  /** To report a loss is far more work than to count it. */
  readonly #reports = new WindowLimit(1, 1000);

  constructor(deps: TenantQueueDeps<Item>) {
    this.#deps = deps;
  }

  get size(): number {
    return this.#queue.size;
  }

  /** True if a new item must be given to `add`. */
  get isBusy(): boolean {
    return this.#queue.size > 0 || !this.#deps.mayRun();
  }

  /** Without capacity in the memory of the tenant the item is lost, and counted. */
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

  /** False if it is empty, or must go on waiting. */
  runOne(): boolean {
    const next = this.#queue.size > 0 && this.#deps.mayRun() ? this.#queue.shift() : undefined;
    if (next === undefined) return false;
    this.#deps.quota.events.bytes -= next[1];
    this.#deps.run(next[0]);
    return true;
  }

  /** Waits up to this time for its items, and drops the rest. */
  async drain(waitMs: number): Promise<void> {
    const { clock } = this.#deps;
    const untilMs = after(clock.now(), waitMs);
    while (this.size > 0 && clock.now() < untilMs) await sleep(clock, retryMs);
    this.drop();
  }

  /** Gives up all items, and counts them as lost. */
  drop(): void {
    const { quota, monitor } = this.#deps;
    monitor.lost(this.#queue.size, 'the rule has stopped before it took them');
    for (let next = this.#queue.shift(); next !== undefined; next = this.#queue.shift()) quota.events.bytes -= next[1];
  }
}

function retryLater(clock: Clock, quota: TenantQuota): void {
  clock.setTimer(after(clock.now(), retryMs), () => planRound(clock, quota));
}

/** Runs items in the tenant's next time slice, until that is full or no queue is ready. Blocked queues come first in the round after it. */
function planRound(clock: Clock, quota: TenantQuota): void {
  const turns = tenantTurnsOf(clock);
  const { tenant } = quota.budget;
  turns.run(tenant, () => {
    const queues = waitingQueues.get(quota) ?? new Set();
    const blocked: Queue[] = [];
    // A queue that has run goes to the end of the set, so this loop meets it again.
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
    return queues.size > 0 ? planRound(clock, quota) : retryLater(clock, quota);
  });
}
