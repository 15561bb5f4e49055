import { declareGauge } from '../../io/metrics/declared-metric.ts';

/** The metrics of secrets. */
export const secretMetrics = {
  /** See [Secrets at rest](../guide/security.md#secrets-at-rest). */
  encrypted: declareGauge<'key'>(
    'scalebus_secrets_encrypted',
    '1 when all secrets are encrypted with the data key of this node, and it has erased their old values',
  ),
};
