import type { MonotonicMs } from '../../../core/clock.js';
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
  readonly expiresAt: MonotonicMs | undefined;
  readonly publisher: string;
  readonly retainer: string | undefined;
  /** Packets for subscribers without wishes of their own, when there are several; see `write-publish.ts`. */
  templates: (Uint8Array | undefined)[] | undefined;

  constructor(fields: MessageFields) {
    this.topic = fields.topic;
    this.payload = fields.payload;
    this.qos = fields.qos;
    this.retain = fields.retain;
    this.properties = fields.properties;
    this.expiresAt = fields.expiresAt;
    this.publisher = fields.publisher ?? '';
    this.retainer = fields.retainer;
  }

  isExpired(now: MonotonicMs): boolean {
    return this.expiresAt !== undefined && now >= this.expiresAt;
  }
}
