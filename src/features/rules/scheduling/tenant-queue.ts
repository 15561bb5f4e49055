import { tenantTurnsOf } from '../../../cluster/bus/tenant-turns.js';
import { after, type Clock } from '../../../base/clock.js';
import { BoundedQueue } from '../../../base/collections/bounded-queue.js';
import { WindowLimit } from '../../../base/time/rate-limit.js';
import { sleep } from '../../../base/time/waiting.js';
import type { RuleMonitor } from '../rule-monitor.js';
import type { TenantQuota } from '../quota/tenant-quota.js';

/** What a backlog needs. */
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

/** In this time fewer steps come back than a quota can hold, so none are wasted. */
const retryMs = 20;

/** An item counts as this part of a delivery in the turn of its tenant, so that a backlog shrinks faster than the senders can fill it. */
const itemWeight = 0.5;

/** The backlogs of each tenant that have items, in the order of their turns. */
const waitingQueues = new WeakMap<TenantQuota, Set<Queue>>();

/** The events of one rule that wait for the steps of their tenant, in order. The rules of a tenant take turns. */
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
    return runLater(clock, quota);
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

function runLater(clock: Clock, quota: TenantQuota): void {
  clock.setTimer(after(clock.now(), retryMs), () => runInTurn(clock, quota));
}

function runInTurn(clock: Clock, quota: TenantQuota): void {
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
        turns.count(tenant, itemWeight);
        queues.add(queue);
      } else if (queue.size > 0) blocked.push(queue);
    }
    const next = new Set([...blocked, ...queues]);
    if (next.size === 0) return void waitingQueues.delete(quota);
    waitingQueues.set(quota, next);
    return queues.size > 0 ? runInTurn(clock, quota) : runLater(clock, quota);
  });
}
