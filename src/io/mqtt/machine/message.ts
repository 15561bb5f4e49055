import type { MonotonicMs } from '../../../base/clock.js';
import type { MessageProperties, Qos } from './packets.js';

/** What a message is made of. */
export interface MessageFields {
  readonly topic: string;
  /** MUST NOT change any more: all subscribers share it. */
  readonly payload: Uint8Array;
  readonly qos: Qos;
  readonly retain: boolean;
  readonly properties?: MessageProperties | undefined;
  /** The message is not delivered later than this. */
  readonly expiresAt?: MonotonicMs | undefined;
  /** The client that published it; empty for a program. */
  readonly publisher?: string;
  /** The user whose quota counts it while it is retained. */
  readonly retainer?: string | undefined;
}

/** One message of a topic. The sessions that wait for it share one object. */
export class Message {
  readonly topic: string;
  readonly payload: Uint8Array;
  readonly qos: Qos;
  readonly retain: boolean;
  readonly properties: MessageProperties | undefined;
  /** About their size in a packet. */
  readonly propertyBytes: number;
  readonly expiresAt: MonotonicMs | undefined;
  readonly publisher: string;
  readonly retainer: string | undefined;
  /** The bytes that its subscribers share, when there are several; see `write-publish.ts`. */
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

  /** What it counts for a quota while it is kept. */
  get keptBytes(): number {
    return this.topic.length + this.payload.length + this.propertyBytes;
  }

  isExpired(now: MonotonicMs): boolean {
    return this.expiresAt !== undefined && now >= this.expiresAt;
  }
}

/** The identifier and the two lengths of a user property, so that an empty one counts too. */
const pairBytes = 5;

function countBytes({ contentType, responseTopic, correlationData, userProperties = [] }: MessageProperties): number {
  let bytes = (contentType?.length ?? 0) + (responseTopic?.length ?? 0) + (correlationData?.length ?? 0);
  for (const [name, value] of userProperties) bytes += pairBytes + name.length + value.length;
  return bytes;
}
