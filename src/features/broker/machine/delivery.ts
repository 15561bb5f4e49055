import type { Message } from '../../../io/mqtt/machine/message.js';
import type { Qos } from '../../../io/mqtt/machine/packets.js';

/** One message on its way to one client. */
export class Delivery {
  readonly message: Message;
  /** The lesser quality of service of the message and the subscription. */
  readonly qos: Qos;
  /** The retain flag that the client sees. */
  readonly retain: boolean;
  /** The identifiers of the subscriptions that match, when the client gave some. */
  readonly subscriptionIds: readonly number[] | undefined;
  /** The shared subscription by which the message came, such as `$share/g/a/#`. */
  readonly shared: string | undefined;
  /** 0 until it is sent. */
  packetId = 0;
  /** The client has it and must only hear PUBREL. */
  isReleased = false;
  /** It takes one place of the client's Receive Maximum on the present connection. */
  isCounted = false;
  /** Its place in the session, for storage. 0 if it is not stored. */
  place = 0;
  /** The record of the message, in a stored session. */
  stored: StoredMessage | undefined;

  constructor(message: Message, qos: Qos, wishes: DeliveryWishes) {
    this.message = message;
    this.qos = qos;
    this.retain = wishes.retain;
    this.subscriptionIds = wishes.subscriptionIds;
    this.shared = wishes.shared;
  }
}

/** What depends on the subscription. */
export interface DeliveryWishes {
  readonly retain: boolean;
  readonly subscriptionIds: readonly number[] | undefined;
  readonly shared: string | undefined;
}

/** A message as a slot keeps it. */
export interface StoredMessage {
  readonly id: string;
  readonly bytes: Uint8Array;
}
