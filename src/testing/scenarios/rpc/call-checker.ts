import { ClusterError } from '../../../base/errors.js';

/** What is left when all calls should be over. */
export interface CallRemains {
  /** Calls whose promise has not settled. */
  readonly open: number;
  readonly nodes: readonly { readonly name: string; readonly made: number; readonly served: number }[];
  /** Open streams, counted at both ends. */
  readonly streams: number;
  readonly itemsWithoutCredit: number;
}

/** A deadline may be noticed one timer tick late, just after the previous tick. */
const lateMaxMs = 25;

/** Watches calls from outside: they settle in time, run at most once, keep the order of their items, and leave nothing behind. */
export class CallChecker {
  readonly faults: string[] = [];
  /** How often each job ran that must not run twice. */
  readonly #ran = new Map<number, number>();
  readonly #now: () => number;

  constructor(now: () => number) {
    this.#now = now;
  }

  /** A method that is not idempotent runs. */
  ran(job: number): void {
    const times = (this.#ran.get(job) ?? 0) + 1;
    this.#ran.set(job, times);
    if (times > 1) this.fail(`job ${job} ran ${times} times`);
  }

  /** The items of a stream count from 1. */
  gotItem(item: number, last: number): void {
    if (item !== last + 1) this.fail(`item ${item} after ${last}`);
  }

  settled(kind: string, tookMs: number, timeoutMs: number): void {
    if (tookMs > timeoutMs + lateMaxMs) this.fail(`${kind} took ${tookMs} ms of ${timeoutMs}`);
  }

  rejected(kind: string, error: unknown): void {
    if (!(error instanceof ClusterError)) this.fail(`${kind} threw ${String(error)}`);
  }

  judgeRemains({ open, nodes, streams, itemsWithoutCredit }: CallRemains): void {
    if (open > 0) this.fail(`${open} calls never settled`);
    for (const { name, made, served } of nodes) {
      if (made + served > 0) this.fail(`${name} still has ${made} calls made and ${served} served`);
    }
    // Tables keep one channel in each direction on each link.
    const idle = 2 * nodes.length * (nodes.length - 1);
    if (streams !== idle) this.fail(`${streams} streams are open, not ${idle}`);
    if (itemsWithoutCredit > 0) this.fail('items were sent without credit');
  }

  fail(text: string): void {
    this.faults.push(`at ${this.#now()} ms: ${text}`);
  }
}
