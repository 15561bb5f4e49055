import { declareCounter } from '../../io/metrics/declared-metric.ts';

export const rolloutMetrics = {
  /**
   * The leader of [rollouts](../guide/firmware.md): `order-taken`, `order-refused`, `order-unsent`, `order-unknown` (no
   * reply), `halted`, `look-failed` (the directory did not respond), `version-unanswered`, `answer-failed`,
   * `lead-taken`, `lead-lost`. Any node: `progress-unkept` (the device must send it again).
   */
  events: declareCounter<'event'>('scalebus_rollouts_events_total', 'Rollout activity, by event'),
};
