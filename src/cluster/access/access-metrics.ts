import { declareCounter } from '../../io/metrics/declared-metric.ts';

/** The metrics of logins and quotas. */
export const accessMetrics = {
  /**
   * The label `result` is `wrong` for a wrong secret, and `held` for a login that was throttled after too many wrong
   * secrets. The label `way` is the entry point: `cluster`, `edge`, `rsocket`, `console`, `mqtt` or `devices`.
   */
  loginsRefused: declareCounter<'way' | 'result'>('scalebus_logins_refused_total', 'Logins that were refused'),
  /** The limit is a [quota](../guide/tenants.md#quotas), or `heap` for the guard. */
  quotaRefusals: declareCounter<'limit'>(
    'scalebus_quota_refusals_total',
    'Work that a quota or the heap guard refused',
  ),
  /** See [When refusing is not enough](quotas.md#when-refusing-is-not-enough). */
  heapClosed: declareCounter(
    'scalebus_heap_connections_closed_total',
    'Connections that were closed because the heap stayed near its limit',
  ),
};
