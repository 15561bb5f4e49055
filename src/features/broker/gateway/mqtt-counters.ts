import type { LimitedLog } from '../../../base/limited-log.ts';

/** Counters of an MQTT listener. All of them only grow, except for the first two. */
export interface MqttCounters {
  /** Connections that are open now, without those in the queue. */
  connections: number;
  /** Clients that are connected now. */
  clients: number;
  /** Connections that were accepted. */
  accepted: number;
  /** Connections that were closed immediately, because `clientsMax` was reached or the queue was full. */
  overLimit: number;
  /** Clients that were refused by CONNACK. */
  refused: number;
  /** Connections that were closed without a CONNACK, so that their clients try again. */
  postponed: number;
  /** Clients that were disconnected because another one connected with their client id. */
  takenOver: number;
  /** Connections that were closed because their bytes are not MQTT or break its rules. */
  malformed: number;
  /** Connections that were closed because of a packet above the size limit. */
  tooLarge: number;
  /** Connections that did not finish CONNECT and authentication in time. */
  connectTimeouts: number;
  /** Clients that sent nothing for one and a half keep-alive periods. */
  keepAliveTimeouts: number;
  /** Clients that did not acknowledge a message in time. */
  ackTimeouts: number;
  messagesIn: number;
  messagesOut: number;
  /** Messages of clients that were not accepted, for any reason. */
  messagesRefused: number;
  /** Messages to clients that were dropped because a queue or buffer was full. */
  outgoingDropped: number;
  /** Acknowledgements with an unknown packet id. */
  acksUnknown: number;
  /** User properties that were dropped, because they exceed the limits of headers. */
  headersDropped: number;
  /** Messages with the retain flag that were treated as plain ones, because nothing is retained here. */
  retainIgnored: number;
}

export function createMqttCounters(): MqttCounters {
  return {
    connections: 0,
    clients: 0,
    accepted: 0,
    overLimit: 0,
    refused: 0,
    postponed: 0,
    takenOver: 0,
    malformed: 0,
    tooLarge: 0,
    connectTimeouts: 0,
    keepAliveTimeouts: 0,
    ackTimeouts: 0,
    messagesIn: 0,
    messagesOut: 0,
    messagesRefused: 0,
    outgoingDropped: 0,
    acksUnknown: 0,
    headersDropped: 0,
    retainIgnored: 0,
  };
}

/** Counts and logs a connection that was not admitted in time. */
export function reportConnectTimeout(deps: {
  readonly counters: MqttCounters;
  readonly log: LimitedLog;
  readonly remote: string;
}): void {
  const { counters, log, remote } = deps;
  counters.connectTimeouts += 1;
  log.warn('an MQTT connection was closed', { remote, reason: 'it was not admitted within connectTimeout' });
}
