/**
 * Placement gives each key an owner node, and followers that replicate it. Keys move in groups called slots, and the
 * label `role` names a kind of keys, such as the objects of one type.
 */
import { declareCounter, declareGauge } from '../../io/metrics/declared-metric.js';

/** The metrics of placement. */
export const placementMetrics = {
  owned: declareGauge<'role'>('scalebus_placement_owned', 'Slots that this node owns'),
  /**
   * The failure of this node would lose the last changes of these slots. Another node may fail when this is 0
   * everywhere.
   */
  incomplete: declareGauge<'role'>('scalebus_placement_incomplete', 'Owned slots without an in-sync follower'),
  moving: declareGauge<'role'>('scalebus_placement_moving', 'Owned slots that belong on another node'),
  partial: declareGauge<'role'>(
    'scalebus_placement_partial',
    'Owned slots that began without the records of their last owner',
  ),
  /**
   * Slots: `taken-over`, `handed-over`, `handover-failed`, `lost`, `partial`, `copy-silent`, and `no-holder` (no node
   * here has the records of a strict slot). `merged-records`: both sides changed them. `dropped-changes`: a merge
   * discarded one side of a record. `overflowed`: too many messages waited for a node.
   */
  events: declareCounter<'event'>(
    'scalebus_placement_events_total',
    'What happened to the slots of this node, by event',
  ),
};
