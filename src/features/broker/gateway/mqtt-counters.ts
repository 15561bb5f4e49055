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
  /** Connections that were closed because their bytes are not MQTT. */
  malformed: number;
  /** Connections that were closed because of a packet above the size limit. */
  tooLarge: number;
  /** Connections that did not finish CONNECT and authentication in time. */
  connectTimeouts: number;
  /** Clients that sent nothing for one and a half keep-alive periods. */
  keepAliveTimeouts: number;
}

export function createMqttCounters(): MqttCounters {
  return {
    connections: 0,
    clients: 0,
    accepted: 0,
    overLimit: 0,
    malformed: 0,
    tooLarge: 0,
    connectTimeouts: 0,
    keepAliveTimeouts: 0,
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
