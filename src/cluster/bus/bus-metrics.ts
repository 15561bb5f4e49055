import type { Counter, Metrics } from '../../io/metrics/api.js';

/** The bus metrics about other nodes. */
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
    const count = (name: string, help: string): Counter => metrics.counter(`scalebus_bus_${name}_total`, help);
    this.sent = count('events_sent', 'copies of events accepted for other nodes');
    this.refused = count('events_refused', 'copies dropped because too many waited for a node');
    this.unsendable = count('events_unsendable', 'events whose value cannot be sent to other nodes');
    this.received = count('events_received', 'events received from other nodes');
    this.unwanted = count('events_unwanted', 'events that arrived without a subscription here any more');
    this.forbidden = count('events_forbidden', 'events and requests from other nodes that the access hook refused');
    this.undecodable = count('events_undecodable', 'events whose value could not be read');
    this.gaps = count('gaps', 'ranges of events that were lost on the way here');
    this.deliveryUnknown = count('delivery_unknown', 'events sent and never acknowledged');
    this.unsent = count('events_unsent', 'events accepted and never sent, because their node went away');
    this.groupless = count('events_groupless', 'events that arrived at a node without a member of their group');
    this.malformed = count('frames_malformed', 'malformed frames and records from peers');
    this.unknownRecords = count('records_unknown', 'skipped records of unknown kinds');
  }
}

/** Makes the counter of events that subscriptions of this node drop. */
export function createDroppedCounter(metrics: Metrics | undefined): Counter | undefined {
  return metrics?.counter('scalebus_bus_events_dropped_total', 'Events that subscriptions of this node dropped.');
}
