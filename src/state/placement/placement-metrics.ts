/**
 * Placement gives each key an owner node, and followers that replicate it. Keys move in groups called slots, and the
 * label `role` names a kind of keys, such as the objects of one type.
 */
import { declareCounter, declareGauge } from '../../io/metrics/declared-metric.ts';

/** The metrics of placement. */
export const placementMetrics = {
  owned: declareGauge<'role'>('scalebus_placement_owned', 'Slots that this node owns'),
  /**
   * The failure of this node would lose the last changes of these slots. When the gauge is 0 on all nodes, the cluster
   * can lose any one node without losing data.
   */
  incomplete: declareGauge<'role'>('scalebus_placement_incomplete', 'Owned slots without an in-sync follower'),
  moving: declareGauge<'role'>('scalebus_placement_moving', 'Owned slots that belong on another node'),
  partial: declareGauge<'role'>(
    'scalebus_placement_partial',
    'Owned slots that began without the records of their last owner',
  ),
  /**
   * Events of slots: `taken-over`, `handed-over`, `handover-failed`, `lost`, `partial` (taken over without the last
   * owner's records), `starved-skipped` (taken over without waiting for a node that is starved of CPU time),
   * `copy-silent` (a follower stopped responding), and `no-holder` (no reachable node has the records that a takeover
   * requires). Events of a merge after a partition: `merged-records` (both sides changed a record) and
   * `dropped-changes` (one side's change was discarded). `overflowed`: too many messages were queued for a node.
   */
  events: declareCounter<'event'>(
    'scalebus_placement_events_total',
    'What happened to the slots of this node, by event',
  ),
};
