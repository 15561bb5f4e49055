import { declareCounter } from '../../io/metrics/declared-metric.ts';

export const idempotencyMetrics = {
  evicted: declareCounter(
    'scalebus_rpc_keys_evicted_total',
    'Idempotency keys that this node evicted from a full store',
  ),
};
