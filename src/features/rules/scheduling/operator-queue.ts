import { after, type Clock } from '../../../base/clock.js';
import { BoundedQueue } from '../../../base/collections/bounded-queue.js';
import { withoutCode, ClusterError } from '../../../base/errors.js';
import { sleep } from '../../../base/time/waiting.js';
import { shareOfHeap } from '../../../base/heap-table.js';
import { readHeapLimit } from '../../../io/nodejs/read-heap.js';
import type { RuleMonitor } from '../rule-monitor.js';
import { NodeTurn } from './node-turn.js';

/** What a queue needs. */
export interface OperatorQueueDeps<Item> {
  readonly clock: Clock;
  readonly monitor: RuleMonitor;
  /** Says whether the next item must wait for a call of `wake`. */
  isBlocked(): boolean;
  /** It never throws. */
  run(item: Item): void;
  /** Returns true if the sender of the item hears the error. Other items count as lost. */
  refuse?(item: Item, error: ClusterError): boolean;
}

const turnItemsMax = 1000;
const drainEveryMs = 10;

/** The events that wait, in their order, while a rule of the operator has long work. */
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

  /** The first item always fits. Without capacity for a further one, the rule reports that, and the result is false. */
  add(item: Item, bytes: number): boolean {
    const bytesMax = shareOfHeap('ruleEvents', readHeapLimit());
    if (this.#queue.size > 0 && (this.#bytes > bytesMax || this.#turn.waitingBytes > 2 * bytesMax)) {
      const error = new ClusterError('overloaded', 'too many events wait for the long work of the rule');
      this.#refuse(item, error);
      this.#deps.monitor.report(error);
      return false;
    }
    this.#count(bytes);
    this.#queue.push([item, bytes]);
    this.wake();
    return true;
  }

  /** Runs the items in the next turns, unless they are blocked. */
  wake(): void {
    if (this.#queue.size > 0 && !this.#deps.isBlocked()) this.#turn.plan(this.#runSome);
  }

  /** Waits up to this time for its items and for `isBusy`, and drops the rest. */
  async drain(waitMs: number, isBusy: () => boolean): Promise<void> {
    const { clock } = this.#deps;
    const untilMs = after(clock.now(), waitMs);
    while ((this.size > 0 || isBusy()) && clock.now() < untilMs) await sleep(clock, drainEveryMs);
    this.drop();
  }

  /** Gives up all items. */
  drop(): void {
    if (this.#queue.size === 0) return;
    const error = new ClusterError('stopped', 'the rule has stopped before it took the event');
    for (let next = this.#queue.shift(); next !== undefined; next = this.#queue.shift()) {
      this.#count(-next[1]);
      this.#refuse(next[0], error);
    }
  }

  /** The first item runs also without steps. */
  readonly #runSome = (): void => {
    for (let left = turnItemsMax; left > 0 && !this.#deps.isBlocked(); left -= 1) {
      const next = this.#queue.shift();
      if (next === undefined) break;
      this.#count(-next[1]);
      this.#deps.run(next[0]);
      if (this.#turn.stepsLeft === 0) break;
    }
    this.wake();
  };

  #refuse(item: Item, error: ClusterError): void {
    if (this.#deps.refuse?.(item, error) !== true) this.#deps.monitor.lost(1, withoutCode(error.message));
  }

  #count(bytes: number): void {
    this.#bytes += bytes;
    this.#turn.waitingBytes += bytes;
  }
}
