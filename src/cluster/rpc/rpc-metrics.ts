import type { Counter, Metrics } from '../../io/metrics/api.ts';
import { declareCounter, declareHistogram } from '../../io/metrics/declared-metric.ts';
import type { Latency } from '../../io/metrics/latency.ts';
import { isSystemService } from '../access/system-names.ts';

/** Latency buckets in seconds, from a local call to beyond the default deadline. */
const callBuckets = [0.0001, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 10, 30];

const rpcMetrics = {
  calls: declareCounter('scalebus_rpc_calls_total', 'Calls that this node made'),
  failed: declareCounter('scalebus_rpc_calls_failed_total', 'Calls that ended with an error'),
  retries: declareCounter('scalebus_rpc_retries_total', 'Call retries'),
  deadlines: declareCounter('scalebus_rpc_deadlines_total', 'Calls that exceeded their deadline'),
  /** Includes retries, failed calls and calls of built-in services, but no streams, channels or one-way calls. */
  callDuration: declareHistogram(
    'scalebus_rpc_call_duration_seconds',
    'Time from a call of this node to its result',
    callBuckets,
  ),
  served: declareCounter<'service' | 'method'>(
    'scalebus_rpc_served_total',
    'Calls that reached a handler of this node',
  ),
  servedFailed: declareCounter<'service' | 'method'>(
    'scalebus_rpc_served_failed_total',
    'Calls whose handler or schema failed',
  ),
  /** Streams and channels do not count. The methods of a built-in service share the method `(all)`. */
  servedDuration: declareHistogram<'service' | 'method'>(
    'scalebus_rpc_served_duration_seconds',
    'Time from the start of a handler of this node to the end of its call',
    callBuckets,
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
  readonly latency: Latency | undefined;
}

/** Counters of one method that this node serves. */
export interface ServedCounters {
  readonly served: Counter;
  readonly failed: Counter;
  readonly latency: Latency | undefined;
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
      latency: rpcMetrics.callDuration.in(metrics),
    };
    this.itemsDropped = rpcMetrics.itemsDropped.in(metrics);
    this.rowsMalformed = rpcMetrics.rowsMalformed.in(metrics);
  }

  served(service: string, method: string): ServedCounters {
    const labels = { service, method };
    return {
      served: rpcMetrics.served.in(this.#metrics, labels),
      failed: rpcMetrics.servedFailed.in(this.#metrics, labels),
      // Built-in methods share one label, so that they do not use up the series limit that the program's methods need.
      latency: rpcMetrics.servedDuration.in(this.#metrics, {
        service,
        method: isSystemService(service) ? '(all)' : method,
      }),
    };
  }
}
