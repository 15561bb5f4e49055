/** The protocol levels: 3 is MQTT 3.1, 4 is MQTT 3.1.1, 5 is MQTT 5. */
export type MqttLevel = 3 | 4 | 5;

/** Quality of service: 0 at most once, 1 at least once, 2 exactly once. */
export type Qos = 0 | 1 | 2;

/** One user property. Order is significant, and a name may appear several times. */
export type UserProperty = readonly [name: string, value: string];

/** The properties of a message that travel from the publisher to the subscribers unchanged (MQTT 5, 3.3.2.3). */
export interface MessageProperties {
  /** Payload Format Indicator. 1 means that the payload is UTF-8. */
  readonly payloadFormat?: number;
  readonly contentType?: string;
  readonly responseTopic?: string;
  readonly correlationData?: Uint8Array;
  readonly userProperties?: readonly UserProperty[];
}

/** All properties of MQTT 5 (2.2.2.2). Times are in seconds, as in the packets. */
export interface Properties extends MessageProperties {
  readonly messageExpiry?: number;
  readonly subscriptionIds?: readonly number[];
  readonly sessionExpiry?: number;
  readonly assignedClientId?: string;
  readonly serverKeepAlive?: number;
  readonly authMethod?: string;
  readonly authData?: Uint8Array;
  readonly requestProblemInformation?: number;
  readonly willDelay?: number;
  readonly requestResponseInformation?: number;
  readonly responseInformation?: string;
  readonly serverReference?: string;
  readonly reasonString?: string;
  readonly receiveMax?: number;
  readonly topicAliasMax?: number;
  readonly topicAlias?: number;
  readonly qosMax?: number;
  readonly retainAvailable?: number;
  readonly packetBytesMax?: number;
  readonly wildcardsAvailable?: number;
  readonly subscriptionIdsAvailable?: number;
  readonly sharedAvailable?: number;
}

/** The will: a message that the server publishes if the client disconnects abnormally. */
export interface WillFields {
  readonly topic: string;
  readonly payload: Uint8Array;
  readonly qos: Qos;
  readonly retain: boolean;
  readonly properties: Properties;
}

export interface ConnectPacket {
  readonly kind: 'connect';
  readonly level: MqttLevel;
  /** True if the client is another broker that has set the highest bit of the protocol level, as mosquitto does. */
  readonly isBridge?: boolean;
  readonly cleanStart: boolean;
  /** Keep-alive interval in seconds. 0 disables it. */
  readonly keepAlive: number;
  readonly clientId: string;
  readonly will: WillFields | undefined;
  readonly user: string | undefined;
  readonly password: Uint8Array | undefined;
  readonly properties: Properties;
}

/** PUBLISH. The payload shares memory with the packet. */
export interface PublishPacket {
  readonly kind: 'publish';
  readonly topic: string;
  readonly payload: Uint8Array;
  readonly qos: Qos;
  readonly dup: boolean;
  readonly retain: boolean;
  /** Packet identifier, or 0 at QoS 0. */
  readonly packetId: number;
  readonly properties: Properties;
}

/** PUBACK, PUBREC, PUBREL and PUBCOMP. */
export interface AcknowledgePacket {
  readonly kind: 'puback' | 'pubrec' | 'pubrel' | 'pubcomp';
  readonly packetId: number;
  readonly code: number;
}

/** One filter of a SUBSCRIBE. */
export interface SubscribeFilter {
  readonly filter: string;
  readonly qos: Qos;
  readonly noLocal: boolean;
  readonly retainAsPublished: boolean;
  /** 0: send retained messages; 1: only for a new subscription; 2: send none. */
  readonly retainHandling: 0 | 1 | 2;
}

export interface SubscribePacket {
  readonly kind: 'subscribe';
  readonly packetId: number;
  readonly filters: readonly SubscribeFilter[];
  readonly properties: Properties;
}

export interface UnsubscribePacket {
  readonly kind: 'unsubscribe';
  readonly packetId: number;
  readonly filters: readonly string[];
}

export interface PingPacket {
  readonly kind: 'pingreq';
}

/** DISCONNECT and AUTH. */
export interface ReasonPacket {
  readonly kind: 'disconnect' | 'auth';
  readonly code: number;
  readonly properties: Properties;
}

/** A packet that a client sends after its CONNECT. */
export type ClientPacket =
  | PublishPacket
  | AcknowledgePacket
  | SubscribePacket
  | UnsubscribePacket
  | PingPacket
  | ReasonPacket;

/** Shared instance for packets without properties. */
export const noProperties: Properties = Object.freeze({});
