/**
 * Declares the metrics of the event bus. The comments on them appear in the reference manual, and name the callback or
 * result through which a program learns of the same events. A *copy* is one event on its way to one other node.
 */

import type { Counter, Metrics } from '../../io/metrics/api.ts';
import { declareCounter, declareGauge } from '../../io/metrics/declared-metric.ts';

/** The metrics of the bus. */
export const busMetrics = {
  sent: declareCounter('scalebus_bus_events_sent_total', 'Copies of events accepted for other nodes'),
  received: declareCounter('scalebus_bus_events_received_total', 'Events received from other nodes'),
  /** The receipt counts them as `dropped`. */
  refused: declareCounter(
    'scalebus_bus_events_refused_total',
    'Event copies dropped because too many were queued for a node',
  ),
  /** `onFault` reports them. */
  unsendable: declareCounter(
    'scalebus_bus_events_unsendable_total',
    'Events whose value cannot be sent to other nodes',
  ),
  /** `onUndelivered` reports them. */
  unsent: declareCounter(
    'scalebus_bus_events_unsent_total',
    'Events accepted and never sent, because their node is gone',
  ),
  /** `onUndelivered` reports them. */
  deliveryUnknown: declareCounter('scalebus_bus_delivery_unknown_total', 'Events sent and never acknowledged'),
  /** `onGap` reports them. */
  gaps: declareCounter('scalebus_bus_gaps_total', 'Ranges of events that were lost on the way here'),
  groupless: declareCounter(
    'scalebus_bus_events_groupless_total',
    'Events that arrived at a node without a member of their group',
  ),
  unwanted: declareCounter(
    'scalebus_bus_events_unwanted_total',
    'Events that arrived without a subscription here any more',
  ),
  forbidden: declareCounter(
    'scalebus_bus_events_forbidden_total',
    'Events and requests from other nodes that the access hook refused',
  ),
  /** The subscription was full or had ended. */
  dropped: declareCounter('scalebus_bus_events_dropped_total', 'Events that subscriptions of this node dropped'),
  /** `onFault` reports them: `handler`, `decode`, `overflow`, `listener`, `unsendable`, `unreadable`. */
  faults: declareCounter<'kind'>('scalebus_bus_faults_total', 'Errors of the bus that no caller can catch, by kind'),
  undecodable: declareCounter('scalebus_bus_events_undecodable_total', 'Events whose value could not be read'),
  malformed: declareCounter('scalebus_bus_frames_malformed_total', 'Malformed frames and records from peers'),
  unknownRecords: declareCounter('scalebus_bus_records_unknown_total', 'Skipped records of unknown kinds'),
  /** These events are in flight, or were dropped. */
  unacknowledged: declareGauge<'node'>(
    'scalebus_bus_link_unacknowledged',
    'Events for a node that it has not acknowledged',
  ),
  heldBytes: declareGauge<'node'>('scalebus_bus_link_held_bytes', 'Bytes of events held for a node'),
};

/** The bus counters for traffic with other nodes. */
export class BusMetrics {
  readonly sent: Counter;
  readonly refused: Counter;
  readonly unsendable: Counter;
  readonly received: Counter;
  readonly unwanted: Counter;
  readonly forbidden: Counter;
  readonly undecodable: Counter;
  readonly gaps: Counter;
  readonly deliveryUnknown: Counter;
  readonly unsent: Counter;
  readonly groupless: Counter;
  readonly malformed: Counter;
  readonly unknownRecords: Counter;

  constructor(metrics: Metrics) {
    this.sent = busMetrics.sent.in(metrics);
    this.refused = busMetrics.refused.in(metrics);
    this.unsendable = busMetrics.unsendable.in(metrics);
    this.received = busMetrics.received.in(metrics);
    this.unwanted = busMetrics.unwanted.in(metrics);
    this.forbidden = busMetrics.forbidden.in(metrics);
    this.undecodable = busMetrics.undecodable.in(metrics);
    this.gaps = busMetrics.gaps.in(metrics);
    this.deliveryUnknown = busMetrics.deliveryUnknown.in(metrics);
    this.unsent = busMetrics.unsent.in(metrics);
    this.groupless = busMetrics.groupless.in(metrics);
    this.malformed = busMetrics.malformed.in(metrics);
    this.unknownRecords = busMetrics.unknownRecords.in(metrics);
  }
}

/** Creates the counter of events that this node's subscriptions drop. */
export function createDroppedCounter(metrics: Metrics | undefined): Counter | undefined {
  return metrics && busMetrics.dropped.in(metrics);
}
