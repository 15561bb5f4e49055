import { ClusterError } from '../../../../src/base/errors.ts';

/** The resources still in use when all calls should have ended. */
export interface CallLeftovers {
  /** Number of calls whose promise has not settled. */
  readonly open: number;
  /** For each node, the calls still in flight that it has made, and those that it is serving. */
  readonly nodes: readonly { readonly name: string; readonly made: number; readonly served: number }[];
  /** Number of open streams, counted at both ends. */
  readonly streams: number;
  /** Number of stream items that were sent although the receiving side had not requested them. */
  readonly itemsWithoutCredit: number;
}

/**
 * How long after its deadline a call may settle. Deadlines are checked by a periodic timer, and one that falls just
 * after a tick is noticed only at the next tick.
 */
const lateMaxMs = 25;

/**
 * The checker of the `calls` simulation scenario. It checks that RPC calls settle in time, run at most once, deliver
 * stream items in order, and leak nothing. Violations are collected in `faults`.
 */
export class CallChecker {
  readonly faults: string[] = [];
  /** How often the non-idempotent method ran for each call, by the unique id of the call. */
  readonly #runCountByCall = new Map<number, number>();
  readonly #now: () => number;

  constructor(now: () => number) {
    this.#now = now;
  }

  /** Records one run of a non-idempotent method. */
  recordRun(callId: number): void {
    const times = (this.#runCountByCall.get(callId) ?? 0) + 1;
    this.#runCountByCall.set(callId, times);
    if (times > 1) this.fail(`job ${callId} ran ${times} times`);
  }

  /** Checks the order of a stream's items, which count up from 1. */
  checkItemOrder(item: number, previousItem: number): void {
    if (item !== previousItem + 1) this.fail(`item ${item} after ${previousItem}`);
  }

  checkDuration(method: string, tookMs: number, timeoutMs: number): void {
    if (tookMs > timeoutMs + lateMaxMs) this.fail(`${method} took ${tookMs} ms of ${timeoutMs}`);
  }

  checkErrorType(method: string, error: unknown): void {
    if (!(error instanceof ClusterError)) this.fail(`${method} threw ${String(error)}`);
  }

  checkLeftovers({ open, nodes, streams, itemsWithoutCredit }: CallLeftovers): void {
    if (open > 0) this.fail(`${open} calls never settled`);
    for (const { name, made, served } of nodes) {
      if (made + served > 0) this.fail(`${name} still has ${made} calls made and ${served} served`);
    }
    // Some streams remain without any call: each node keeps one open to every other node, to replicate the tables in
    // which it announces its services. Each stream is counted at both of its ends.
    const expectedStreams = 2 * nodes.length * (nodes.length - 1);
    if (streams !== expectedStreams) this.fail(`${streams} streams are open, not ${expectedStreams}`);
    if (itemsWithoutCredit > 0) this.fail('items were sent without credit');
  }

  fail(message: string): void {
    this.faults.push(`at ${this.#now()} ms: ${message}`);
  }
}
