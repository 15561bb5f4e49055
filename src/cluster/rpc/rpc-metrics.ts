import type { Counter, Metrics } from '../../io/metrics/api.js';
import { declareCounter } from '../../io/metrics/declared-metric.js';

/** The metrics of calls. */
const rpcMetrics = {
  calls: declareCounter('scalebus_rpc_calls_total', 'Calls that this node made'),
  failed: declareCounter('scalebus_rpc_calls_failed_total', 'Calls that ended with an error'),
  retries: declareCounter('scalebus_rpc_retries_total', 'Attempts beyond the first'),
  deadlines: declareCounter('scalebus_rpc_deadlines_total', 'Calls that ended at their deadline'),
  served: declareCounter<'service' | 'method'>(
    'scalebus_rpc_served_total',
    'Calls that reached a handler of this node',
  ),
  servedFailed: declareCounter<'service' | 'method'>(
    'scalebus_rpc_served_failed_total',
    'Calls whose handler or schema failed',
  ),
  itemsDropped: declareCounter('scalebus_rpc_items_dropped_total', 'Items that a lossy source dropped'),
  rowsMalformed: declareCounter(
    'scalebus_rpc_rows_malformed_total',
    'Descriptions of services of other nodes that cannot be read',
  ),
};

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
      calls: rpcMetrics.calls.in(metrics),
      failed: rpcMetrics.failed.in(metrics),
      retries: rpcMetrics.retries.in(metrics),
      deadlines: rpcMetrics.deadlines.in(metrics),
    };
    this.itemsDropped = rpcMetrics.itemsDropped.in(metrics);
    this.rowsMalformed = rpcMetrics.rowsMalformed.in(metrics);
  }

  served(service: string, method: string): ServedCounters {
    const labels = { service, method };
    return {
      served: rpcMetrics.served.in(this.#metrics, labels),
      failed: rpcMetrics.servedFailed.in(this.#metrics, labels),
    };
  }
}
