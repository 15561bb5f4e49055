import type { MessageOutcome } from '../api/device.ts';

/** Counters of a gateway. All of them only grow, except for `devices` and `commandsPending`. */
export interface GatewayCounters {
  /** Devices that are connected to this gateway now. */
  devices: number;
  /** Commands that wait for a reply now. */
  commandsPending: number;
  /** Reports and events that the bus has accepted. */
  published: number;
  /** Messages that were not accepted, for any reason. */
  messagesRefused: number;
  /** Topic filters that a client may not subscribe to. */
  filtersRefused: number;
  /** Devices that came online here. Each was announced on the bus. */
  online: number;
  /**
   * Devices that went offline here. Each was announced on the bus. A device that moved to another node is not among
   * them.
   */
  offline: number;
  /** Clients that were disconnected because another client took over their device. */
  takenOver: number;
  /** Devices that moved to another node. */
  moved: number;
  /** Commands that were requested for devices. Each ends up in `commandsAnswered` or `commandsFailed`. */
  commands: number;
  commandsAnswered: number;
  commandsFailed: number;
  /** Replies that came after the deadline of their command. */
  repliesLate: number;
  /** Replies without a command of this gateway. */
  repliesUnknown: number;
  /** Responses of the protocol, such as acknowledgements, that could not be sent. */
  answersFailed: number;
  /**
   * Requests of devices that were served, such as for a chunk of a file. `questionsFailed` counts those that failed.
   */
  questionsAnswered: number;
  questionsFailed: number;
}

/** A message that a gateway did not accept. */
export interface RefusedMessage {
  readonly clientId: string;
  readonly remote: string;
  readonly topic: string;
  readonly outcome: MessageOutcome;
  readonly why: string;
  /** Wall-clock time. */
  readonly timeMs: number;
}

/** The state of a gateway. */
export interface GatewayStats {
  readonly counters: Readonly<GatewayCounters>;
  /** Counters of the network component, such as `accepted` and `malformed` for MQTT. */
  readonly network: Readonly<Record<string, number>>;
  /** The last message that was not accepted, with the reason. */
  readonly lastRefused: RefusedMessage | undefined;
}

export function createGatewayCounters(): GatewayCounters {
  return {
    devices: 0,
    commandsPending: 0,
    published: 0,
    messagesRefused: 0,
    filtersRefused: 0,
    online: 0,
    offline: 0,
    takenOver: 0,
    moved: 0,
    commands: 0,
    commandsAnswered: 0,
    commandsFailed: 0,
    repliesLate: 0,
    repliesUnknown: 0,
    answersFailed: 0,
    questionsAnswered: 0,
    questionsFailed: 0,
  };
}
