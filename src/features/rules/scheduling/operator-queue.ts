import { after, type Clock } from '../../../base/clock.ts';
import { BoundedQueue } from '../../../base/collections/bounded-queue.ts';
import { withoutCode, ClusterError } from '../../../base/errors.ts';
import { shareOfHeap } from '../../../base/heap-table.ts';
import { sleep } from '../../../base/time/waiting.ts';
import { readHeapLimit } from '../../../io/nodejs/read-heap.ts';
import type { RuleMonitor } from '../rule-monitor.ts';
import { NodeTurn } from './node-turn.ts';

export interface OperatorQueueDeps<Item> {
  readonly clock: Clock;
  readonly monitor: RuleMonitor;
  /** True if the next item must wait for a call of `wake`. */
  isBlocked(): boolean;
  /** Processes an item. Never throws. */
  run(item: Item): void;
  /** Rejects an item. Returns true if its sender receives the error; otherwise the item counts as lost. */
  refuse?(item: Item, error: ClusterError): boolean;
}

/** Maximum number of items per turn. Small events use none of the node's steps, so only this limit ends their turn. */
const turnItemsMax = 1000;
const drainEveryMs = 10;

/**
 * The FIFO queue inside `EventGate` and `KeyQueue`, for the events of a rule that wait behind long work. All rules of
 * the cluster's operator share a budget of expression steps per turn of the event loop, and work beyond it continues in
 * later turns. The queue is limited in bytes, because the events that cause long work are large, and the queue of the
 * bus limits only their number.
 *
 * - Empty: the caller runs events directly.
 * - Blocked: `isBlocked` is true. Nothing polls, so the caller MUST call `wake` when that ends.
 * - Scheduled: the queue waits in `NodeTurn` behind those of other rules, and then runs items until the steps of that
 *   turn are used up.
 *
 * Tenants use `TenantQueue` instead, because their memory and steps come from their own quota.
 */
export class OperatorQueue<Item> {
  readonly #deps: OperatorQueueDeps<Item>;
  readonly #turn: NodeTurn;
  readonly #queue = new BoundedQueue<readonly [item: Item, bytes: number]>(2 ** 30);
  #bytes = 0;

  constructor(deps: OperatorQueueDeps<Item>) {
    this.#deps = deps;
    this.#turn = NodeTurn.of(deps.clock);
  }

  get size(): number {
    return this.#queue.size;
  }

  get first(): Item | undefined {
    return this.#queue.peek()?.[0];
  }

  /** Adds an item. If the queue is full, it reports an error and returns false. An empty queue accepts any item. */
  add(item: Item, bytes: number): boolean {
    const bytesMax = shareOfHeap('ruleEvents', readHeapLimit());
    const allBytesMax = shareOfHeap('allRuleEvents', readHeapLimit());
    if (this.#queue.size > 0 && (this.#bytes > bytesMax || this.#turn.waitingBytes > allBytesMax)) {
      const error = new ClusterError('overloaded', 'too many events wait for the long work of the rule');
      this.#refuse(item, error);
      this.#deps.monitor.report(error);
      return false;
    }
    this.#addBytes(bytes);
    this.#queue.push([item, bytes]);
    this.wake();
    return true;
  }

  /** Schedules the queue to run in the next turns, unless it is blocked. */
  wake(): void {
    if (this.#queue.size > 0 && !this.#deps.isBlocked()) this.#turn.scheduleQueue(this.#runSome);
  }

  /** Waits up to `waitMs` until the queue is empty and `isBusy` is false, and then drops the remaining items. */
  async drain(waitMs: number, isBusy: () => boolean): Promise<void> {
    const { clock } = this.#deps;
    const untilMs = after(clock.now(), waitMs);
    while ((this.size > 0 || isBusy()) && clock.now() < untilMs) await sleep(clock, drainEveryMs);
    this.drop();
  }

  /** Drops all items. */
  drop(): void {
    if (this.#queue.size === 0) return;
    const error = new ClusterError('stopped', 'the rule has stopped before it took the event');
    for (let next = this.#queue.shift(); next !== undefined; next = this.#queue.shift()) {
      this.#addBytes(-next[1]);
      this.#refuse(next[0], error);
    }
  }

  /** The first item runs even if no steps are left, so the queue always makes progress. */
  readonly #runSome = (): void => {
    for (let remainingCount = turnItemsMax; remainingCount > 0 && !this.#deps.isBlocked(); remainingCount -= 1) {
      const next = this.#queue.shift();
      if (next === undefined) break;
      this.#addBytes(-next[1]);
      this.#deps.run(next[0]);
      if (this.#turn.stepsLeft === 0) break;
    }
    this.wake();
  };

  #refuse(item: Item, error: ClusterError): void {
    if (this.#deps.refuse?.(item, error) !== true) this.#deps.monitor.lost(1, withoutCode(error.message));
  }

  #addBytes(bytes: number): void {
    this.#bytes += bytes;
    this.#turn.waitingBytes += bytes;
  }
}
