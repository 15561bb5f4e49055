import type { MonotonicMs } from '../../../base/clock.ts';
import type { MessageProperties, Qos } from './packets.ts';

export interface MessageFields {
  readonly topic: string;
  /** The payload MUST NOT be modified, because all subscribers share it. */
  readonly payload: Uint8Array;
  readonly qos: Qos;
  readonly retain: boolean;
  readonly properties?: MessageProperties | undefined;
  /** Time from which the message is no longer delivered. */
  readonly expiresAt?: MonotonicMs | undefined;
  /** Id of the client that published the message. Empty if a program published it. */
  readonly publisher?: string;
  /** The user whose quota is charged while the message is retained. */
  readonly retainer?: string | undefined;
}

/** A published MQTT message. All sessions that queue it share one instance. */
export class Message {
  readonly topic: string;
  readonly payload: Uint8Array;
  readonly qos: Qos;
  readonly retain: boolean;
  readonly properties: MessageProperties | undefined;
  /** Approximate encoded size of `properties`. */
  readonly propertyBytes: number;
  readonly expiresAt: MonotonicMs | undefined;
  readonly publisher: string;
  readonly retainer: string | undefined;
  /**
   * Cache of encoded PUBLISH packets for each protocol version and QoS, which `write-publish.ts` fills. It is set only
   * if the message has several subscribers.
   */
  templates: (Uint8Array | undefined)[] | undefined;

  constructor(fields: MessageFields) {
    this.topic = fields.topic;
    this.payload = fields.payload;
    this.qos = fields.qos;
    this.retain = fields.retain;
    this.properties = fields.properties;
    this.propertyBytes = fields.properties === undefined ? 0 : countBytes(fields.properties);
    this.expiresAt = fields.expiresAt;
    this.publisher = fields.publisher ?? '';
    this.retainer = fields.retainer;
  }

  /** Size that is charged to a quota while the message is retained or queued. */
  get keptBytes(): number {
    return this.topic.length + this.payload.length + this.propertyBytes;
  }

  isExpired(now: MonotonicMs): boolean {
    return this.expiresAt !== undefined && now >= this.expiresAt;
  }
}

/**
 * Encoding overhead of a user property: its identifier and two lengths. Counting it gives an empty property a cost too.
 */
const userPropertyOverheadBytes = 5;

function countBytes({ contentType, responseTopic, correlationData, userProperties = [] }: MessageProperties): number {
  let bytes = (contentType?.length ?? 0) + (responseTopic?.length ?? 0) + (correlationData?.length ?? 0);
  for (const [name, value] of userProperties) bytes += userPropertyOverheadBytes + name.length + value.length;
  return bytes;
}
