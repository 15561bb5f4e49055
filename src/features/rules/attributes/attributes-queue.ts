import { after, type Clock } from '../../../base/clock.ts';
import { BoundedQueue } from '../../../base/collections/bounded-queue.ts';
import { ClusterError, errorText, withoutCode } from '../../../base/errors.ts';
import { shareOfHeap } from '../../../base/heap-table.ts';
import { Pending } from '../../../base/pending.ts';
import type { Backoff } from '../../../base/time/backoff.ts';
import { retryPauseMs } from '../../../base/time/retry.ts';
import { sleep } from '../../../base/time/waiting.ts';
import { readHeapLimit } from '../../../io/nodejs/read-heap.ts';
import { NodeTurn } from '../scheduling/node-turn.ts';
import type { RuleMonitor } from '../rule-monitor.ts';
import type { MemoryAccount } from '../quota/tenant-quota.ts';
import type { DeviceAttributesSnapshot } from './known-device.ts';

export interface AttributesQueueDeps {
  readonly clock: Clock;
  readonly monitor: RuleMonitor;
  /**
   * The memory account for waiting events, if the rule belongs to a tenant. Undefined for a rule of the cluster's
   * operator.
   */
  readonly account: MemoryAccount | undefined;
  /** Reads a device. Rejects while the directory is unreachable. */
  load(device: string): Promise<DeviceAttributesSnapshot>;
  /** True if the rule has reached its concurrency limit. */
  isFull(): boolean;
}

/** A queued event or output. */
export interface QueueItem {
  readonly bytes: number;
  /** True if the sender waits for the result, such as a device whose report is acknowledged only afterwards. */
  readonly isAwaited: boolean;
  /** The attributes of its device: from the cache when the item was queued, or else from the next completed read. */
  attributes: DeviceAttributesSnapshot | undefined;
  /** Processes the item. It throws or rejects only if `isAwaited` is set. */
  run(attributes: DeviceAttributesSnapshot): void | Promise<void>;
}

interface QueuedItem {
  readonly item: QueueItem;
  readonly untilMs: number;
  /** Settles when an awaited item has run or is dropped. Undefined for other items. */
  readonly completion: Pending | undefined;
}

interface DeviceQueue {
  readonly device: string;
  readonly items: BoundedQueue<QueuedItem>;
}

/** Maximum wait of an awaited item. A device resends its report after this time, so a longer wait is useless. */
const awaitedMsMax = 20_000;
/** Maximum wait of an event for which no sender waits. It is longer, because such an event is never resent. */
const unawaitedMsMax = 600_000;
const loadBackoff: Backoff = { backoffMs: 100, backoffMaxMs: 2000 };
/**
 * Maximum number of items per event loop turn. The node also limits the expression steps that rules may evaluate in one
 * turn, but small events do not count against that limit. Without this one, many devices that become ready together
 * could block the event loop.
 */
const turnItemsMax = 200;
/** How often ready items are retried while the rule is full. */
const fullRetryMs = 10;
/** Estimated heap size of a device's queue and the promises of its read. */
const deviceBytes = 2000;

/**
 * Holds the events of a rule, or its outputs (what it passes to its actions), until the attributes of their device have
 * been read.
 *
 * Expressions can use the attributes of a device, such as its labels, but they are synchronous. A device that is not
 * cached is therefore read from the device directory first. Each device has its own queue, so that its events stay in
 * order and an unreadable device blocks no other. A device's queue is in one of these states:
 *
 * - Loading: its first item has no attributes. One read serves all its items. A failed read is retried with backoff.
 *   Items that have waited too long are dropped after each failure, and at no other time.
 * - Ready: its first item can run. The ready queues run one item each, round-robin, in a later turn of the event loop
 *   and while the rule is not full.
 * - Empty: it is deleted.
 *
 * For a tenant's rule, the queued bytes count against the tenant's quota. For the operator's rules, they count against
 * one limit for all events that wait on this node.
 */
export class AttributesQueue {
  readonly #deps: AttributesQueueDeps;
  /** Shares each event loop turn among all rules of the node, by a budget of evaluation steps. */
  readonly #turn: NodeTurn;
  readonly #queues = new Map<string, DeviceQueue>();
  /** The queues whose first item can run. */
  readonly #ready = new Set<DeviceQueue>();
  #isRetryScheduled = false;

  constructor(deps: AttributesQueueDeps) {
    this.#deps = deps;
    this.#turn = NodeTurn.of(deps.clock);
  }

  get isEmpty(): boolean {
    return this.#queues.size === 0;
  }

  /** True if the device has queued items, behind which its next item must wait. */
  has(device: string): boolean {
    return this.#queues.has(device);
  }

  /**
   * Queues an item. For an awaited item it returns a promise, which rejects if the item is dropped. Other dropped items
   * count as lost.
   */
  add(device: string, item: QueueItem): Promise<void> | undefined {
    const { clock, monitor } = this.#deps;
    const completion = item.isAwaited ? new Pending() : undefined;
    const queued = {
      item,
      completion,
      untilMs: after(clock.now(), item.isAwaited ? awaitedMsMax : unawaitedMsMax),
    };
    const capacityError = this.#findCapacityError(item);
    // Count the bytes even for a refused item, because `#dropItem` subtracts them.
    this.#addBytes(item.bytes);
    if (capacityError !== undefined) {
      monitor.report(capacityError);
      this.#dropItem(queued, capacityError);
      return completion?.promise;
    }
    const existingQueue = this.#queues.get(device);
    // The limit on bytes bounds the queue, so its own limit is never reached.
    const queue = existingQueue ?? { device, items: new BoundedQueue<QueuedItem>(2 ** 30) };
    queue.items.push(queued);
    if (existingQueue !== undefined) return completion?.promise;
    this.#queues.set(device, queue);
    this.#addBytes(deviceBytes);
    this.#advance(queue);
    return completion?.promise;
  }

  /** Drops all items. */
  drop(): void {
    if (this.isEmpty) return;
    const error = new ClusterError('stopped', 'the rule has stopped or changed before it took the event');
    for (const { items } of this.#queues.values()) {
      for (let next = items.shift(); next !== undefined; next = items.shift()) this.#dropItem(next, error);
      this.#addBytes(-deviceBytes);
    }
    this.#queues.clear();
    this.#ready.clear();
  }

  /**
   * Returns an error if there is no capacity for the item. An awaited event needs only one free byte, because one that
   * is larger than the whole capacity could otherwise never pass.
   */
  #findCapacityError({ bytes, isAwaited }: QueueItem): ClusterError | undefined {
    const { account } = this.#deps;
    if (account !== undefined) return account.hasCapacity(isAwaited ? 1 : bytes) ? undefined : account.refuse();
    if (this.#turn.waitingBytes <= shareOfHeap('ruleEvents', readHeapLimit())) return undefined;
    return new ClusterError('overloaded', 'too many events wait for the directory of devices');
  }

  /** Moves a queue to the state that its first item requires, unless the queue was dropped in the meantime. */
  #advance(queue: DeviceQueue, failures = 0): void {
    if (this.#queues.get(queue.device) !== queue) return;
    const first = queue.items.peek();
    if (first === undefined) {
      this.#queues.delete(queue.device);
      this.#addBytes(-deviceBytes);
    } else if (first.item.attributes === undefined) void this.#load(queue, failures);
    else {
      this.#ready.add(queue);
      this.#schedule();
    }
  }

  async #load(queue: DeviceQueue, failures: number): Promise<void> {
    const { clock, monitor } = this.#deps;
    try {
      const attributes = await this.#deps.load(queue.device);
      for (const waiting of queue.items.toArray()) if (waiting !== undefined) waiting.item.attributes ??= attributes;
    } catch (cause) {
      if (queue.items.size === 0) return;
      const why = `events wait, because their device cannot be read: ${withoutCode(errorText(cause))}`;
      const error = new ClusterError('unavailable', why, { cause });
      monitor.report(error);
      await sleep(clock, retryPauseMs(clock, { budget: 'facts', pause: loadBackoff }, cause, failures + 1));
      this.#expire(queue, error);
    }
    this.#advance(queue, failures + 1);
  }

  #expire({ items }: DeviceQueue, error: ClusterError): void {
    const nowMs = this.#deps.clock.now();
    for (let remaining = items.size; remaining > 0; remaining -= 1) {
      const waiting = items.shift();
      if (waiting === undefined) return;
      if (waiting.untilMs > nowMs) items.push(waiting);
      else this.#dropItem(waiting, error);
    }
  }

  #schedule(): void {
    if (this.#ready.size === 0 || this.#isRetryScheduled) return;
    if (!this.#deps.isFull()) return this.#turn.scheduleQueue(this.#runSome);
    const { clock } = this.#deps;
    this.#isRetryScheduled = true;
    return void clock.setTimer(after(clock.now(), fullRetryMs), () => {
      this.#isRetryScheduled = false;
      this.#schedule();
    });
  }

  /** Runs ready items. A queue with more items is added to the end of the set again, so this loop revisits it. */
  readonly #runSome = (): void => {
    let remaining = turnItemsMax;
    for (const queue of this.#ready) {
      if (this.#deps.isFull()) break;
      this.#ready.delete(queue);
      const waiting = queue.items.shift();
      if (waiting?.item.attributes !== undefined) this.#run(waiting, waiting.item.attributes);
      this.#advance(queue);
      remaining -= 1;
      if (remaining === 0 || this.#turn.stepsLeft === 0) break;
    }
    this.#schedule();
  };

  #run({ item, completion: end }: QueuedItem, attributes: DeviceAttributesSnapshot): void {
    this.#addBytes(-item.bytes);
    const run = async (): Promise<void> => item.run(attributes);
    run().then(end?.resolve, end?.reject ?? ((error: unknown) => this.#deps.monitor.report(error)));
  }

  #dropItem({ item, completion: end }: QueuedItem, error: ClusterError): void {
    this.#addBytes(-item.bytes);
    if (end === undefined) this.#deps.monitor.lost(1, withoutCode(error.message));
    else end.reject(error);
  }

  #addBytes(bytes: number): void {
    const { account } = this.#deps;
    if (account === undefined) this.#turn.waitingBytes += bytes;
    else account.bytes += bytes;
  }
}
