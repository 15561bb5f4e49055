/**
 * The state of an MQTT message on its way to one subscriber. A _stored_ session is a persistent one. Its queue is kept
 * in a _slot_, a replicated partition of the cluster's sessions, which orders the deliveries by increasing numbers
 * called _stamps_.
 */
import type { Message } from '../../../io/mqtt/machine/message.ts';
import type { Qos } from '../../../io/mqtt/machine/packets.ts';

/** One message that is being delivered to one client. */
export class Delivery {
  readonly message: Message;
  /** The lower of the QoS of the message and that of the subscription. */
  readonly qos: Qos;
  /** The retain flag that the client sees. */
  readonly retain: boolean;
  /** The identifiers of the matching subscriptions, if the client gave any. */
  readonly subscriptionIds: readonly number[] | undefined;
  /** The shared subscription that matched the message, such as `$share/g/a/#`. */
  readonly shared: string | undefined;
  /** The packet identifier, or 0 until the message is sent. */
  packetId = 0;
  /** True once the client has sent PUBREC, so that only PUBREL remains to be sent. */
  isReleased = false;
  /** True if the delivery counts towards the client's Receive Maximum on the current connection. */
  isCounted = false;
  /** Position of the delivery in a stored session, as a stamp of its slot. 0 if it is not stored. */
  place = 0;
  /** The stored form of the message, if the session is stored. */
  stored: StoredMessage | undefined;

  constructor(message: Message, qos: Qos, options: DeliveryOptions) {
    this.message = message;
    this.qos = qos;
    this.retain = options.retain;
    this.subscriptionIds = options.subscriptionIds;
    this.shared = options.shared;
  }
}

/** The properties of a delivery that depend on the subscription. */
export interface DeliveryOptions {
  readonly retain: boolean;
  readonly subscriptionIds: readonly number[] | undefined;
  readonly shared: string | undefined;
}

/** The encoded form in which the cluster stores a message for persistent sessions, with its id. */
export interface StoredMessage {
  readonly id: string;
  readonly bytes: Uint8Array;
}
