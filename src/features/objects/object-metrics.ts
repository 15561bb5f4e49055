import { declareCounter, declareGauge } from '../../io/metrics/declared-metric.ts';

export const objectMetrics = {
  loaded: declareGauge<'type'>('scalebus_objects_loaded', 'Keyed objects whose state is decoded on this node'),
  /**
   * Methods: `called`, of these `failed`. Calls that did not run: `refused` by a full queue, `expired` in it. After a
   * partition: `merged`, and `conflict` for a dropped state.
   */
  events: declareCounter<'type' | 'event'>(
    'scalebus_objects_events_total',
    'What happened to keyed objects on this node, by event',
  ),
};
