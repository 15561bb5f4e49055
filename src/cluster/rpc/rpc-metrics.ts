import type { Counter, Metrics } from '../../io/metrics/api.js';

/** Counters of the calls that this node makes. */
export interface CallCounters {
  readonly calls: Counter;
  readonly failed: Counter;
  readonly retries: Counter;
  readonly deadlines: Counter;
}

/** Counters of one method that this node serves. */
export interface ServedCounters {
  readonly served: Counter;
  readonly failed: Counter;
}

/** All metrics of calls. */
export class RpcMetrics {
  readonly calls: CallCounters;
  /** Items of Observables that were dropped because the other side was too slow. */
  readonly itemsDropped: Counter;
  /** Entries of other nodes' services that this node cannot read. */
  readonly rowsMalformed: Counter;
  readonly #metrics: Metrics;

  constructor(metrics: Metrics) {
    this.#metrics = metrics;
    this.calls = {
      calls: metrics.counter('scalebus_rpc_calls_total', 'Calls that this node made'),
      failed: metrics.counter('scalebus_rpc_calls_failed_total', 'Calls that ended with an error'),
      retries: metrics.counter('scalebus_rpc_retries_total', 'Attempts beyond the first'),
      deadlines: metrics.counter('scalebus_rpc_deadlines_total', 'Calls that ran out of time'),
    };
    this.itemsDropped = metrics.counter('scalebus_rpc_items_dropped_total', 'Items that a lossy source dropped');
    this.rowsMalformed = metrics.counter(
      'scalebus_rpc_rows_malformed_total',
      'Service entries of other nodes that cannot be read',
    );
  }

  served(service: string, method: string): ServedCounters {
    const labels = { service, method };
    return {
      served: this.#metrics.counter('scalebus_rpc_served_total', 'Calls that reached a handler of this node', labels),
      failed: this.#metrics.counter('scalebus_rpc_served_failed_total', 'Calls whose handler or schema failed', labels),
    };
  }
}
