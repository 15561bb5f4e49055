import { declareGauge } from '../io/metrics/declared-metric.ts';

/** The metrics of the health checks. */
export const healthMetrics = {
  /** There is one series for [each check](operations.md#health-checks). Its value is up to 5 s old. */
  health: declareGauge<'check'>(
    'scalebus_health',
    '0 if a health check passes, 1 if it has a notice, and 2 if it fails',
  ),
  /** It is negative after the expiry. The label has the field, and the file or else the subject. */
  certificate: declareGauge<'certificate'>(
    'scalebus_certificate_expiry_seconds',
    'Time until a certificate of this node expires',
  ),
};
