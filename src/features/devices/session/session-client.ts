/**
 * The terms of the session layer, which knows devices, reports, events, requests and commands as values. A gateway turns
 * topics and bytes into these, and a program passes them to a session directly.
 *
 * - A client is one sender, usually a connection. A pooled client stands for unrelated devices, such as all HTTP requests
 *   with the same credentials.
 * - A session binds a device to the one client that gets its commands. That client holds the device.
 * - A child is a device whose messages are carried by a parent device (`via`).
 * - The directory is the cluster's store of known devices. `host` is this node's access to it.
 * - The outcome `taken` means that a message was accepted, and the permission `speak` allows sending as a device.
 */
import type { Payer } from '../../../cluster/access/machine/quotas.ts';
import type { DeviceClient, DeviceRef, MessageOutcome, TransportMessage } from '../api/device.ts';

/** A client, without the means to exchange topics and bytes. */
export interface SessionClient extends Pick<
  DeviceClient,
  | 'clientId'
  | 'remote'
  | 'user'
  | 'onlineForMs'
  | 'devicesMax'
  | 'takesOver'
  | 'isPooled'
  | 'hasOtherTopics'
  | 'tenant'
  | 'takesCommands'
  | 'pass'
  | 'hasReasonCodes'
  | 'backlog'
  | 'allows'
  | 'close'
> {
  /** Whose quotas the client uses, if its user name does not decide that. */
  readonly payer?: Payer | undefined;
  /** Called when the client no longer holds a device, with a reason such as `moved`, `taken-over` or `kicked`. */
  onDeviceLost?(device: DeviceRef, reason: string): void;
  /** Called with the reason of each refusal, before the message gets its outcome. */
  onRefused?(outcome: MessageOutcome, why: string): void;
}

/** What is known about a message apart from its content. Its `topic` is for logs, and is empty if it has none. */
export type Envelope = Pick<
  TransportMessage,
  'topic' | 'qos' | 'headers' | 'id' | 'publisher' | 'resends' | 'attempts' | 'response'
>;

/** A device that is connected to this node, with the client that carries it. */
export interface Session {
  readonly device: DeviceRef;
  readonly client: SessionClient;
  /** Grows with each session of the table, so that the late end of an old session never closes a newer one. */
  readonly epoch: number;
}

/**
 * For one device, `opened` and `closed` alternate. When another client takes the device over, there is one `replaced`
 * instead.
 */
export type SessionEvent =
  | { readonly kind: 'opened'; readonly session: Session }
  | { readonly kind: 'closed'; readonly session: Session }
  | {
      readonly kind: 'replaced';
      readonly session: Session;
      readonly previous: Session;
    };
