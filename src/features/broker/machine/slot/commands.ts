import type { ConnectionRecord, DeliveryTerms, PlainSubscription, Serial, WillRecord, PacketUses } from './records.js';

/** Names one connection of a client. */
export interface OfConnection {
  readonly clientId: string;
  readonly connection: string;
}

/** A client has connected. */
export interface OpenCommand {
  readonly kind: 'open';
  readonly clientId: string;
  readonly connection: ConnectionRecord;
  readonly account: string | undefined;
  /** `again`: an old connection that the slot has forgotten. It takes over no other connection. */
  readonly start: 'clean' | 'resume' | 'again';
  readonly expiryMs: number;
  readonly will: WillRecord | undefined;
}

/**
 * An `open` whose connection id ends with this is answered with `takenOver` if another node has a connection of the client. It is a part
 * of the id because earlier releases cannot read a new field. Their slots take that connection over at once.
 */
export const tentativeMark = '_';

/** What a connected client does. `receive` and `release` are its PUBLISH at QoS 2 and its PUBREL. */
export type ClientCommand = OfConnection &
  (
    | { readonly kind: 'close'; readonly expiryMs: number; readonly keepsWill: boolean }
    | { readonly kind: 'subscribe'; readonly subscription: PlainSubscription }
    | { readonly kind: 'unsubscribe'; readonly text: string }
    | {
        readonly kind: 'acknowledge';
        readonly packet: 'puback' | 'pubrec' | 'pubcomp';
        readonly packetId: number;
        readonly code: number;
      }
    | { readonly kind: 'receive'; readonly packetId: number; readonly message: Uint8Array }
    | { readonly kind: 'release'; readonly packetId: number }
  );

/** A message on its way to a slot. */
export interface CarriedMessage {
  readonly message: Uint8Array;
  /** Set if a job sends it. Another node may run the same job again. */
  readonly job: Serial | undefined;
}

/** A message for one client. */
export interface GiveCommand extends CarriedMessage {
  readonly kind: 'give';
  readonly clientId: string;
  /** Of a shared message only `shared` counts: the subscription of the member decides the rest. */
  readonly terms: DeliveryTerms;
}

/** A command for one slot. `check` lists all connections that the sender has in the slot. */
export type SlotCommand =
  | OpenCommand
  | ClientCommand
  | GiveCommand
  | ({ readonly kind: 'retain' } & CarriedMessage)
  | { readonly kind: 'read'; readonly filter: string; readonly after: string }
  | { readonly kind: 'check'; readonly connections: readonly OfConnection[] }
  | { readonly kind: 'list'; readonly clientId: string | undefined }
  | { readonly kind: 'kick'; readonly clientId: string; readonly endsSession: boolean };

/** `publish` and `probe` are for all slots of their request. `probe` asks which of them may have retained messages for a filter. */
export type Command =
  | SlotCommand
  | ({ readonly kind: 'publish' } & CarriedMessage)
  | { readonly kind: 'probe'; readonly filter: string };

/** A member of a shared subscription. */
export interface SharedMember {
  readonly clientId: string;
  readonly connection: string;
  /** `undefined` while the client is away. */
  readonly node: string | undefined;
  readonly connectedAt: number;
  readonly isStored: boolean;
  readonly subscription: PlainSubscription;
}

/** Which messages a slot wants. */
export interface SlotRoute {
  readonly slot: number;
  /** Higher for a later route. */
  readonly stamp: number;
  readonly filters: readonly string[];
  readonly members: readonly SharedMember[];
}

/** A client or its session, for an operator. */
export interface ClientSummary {
  readonly clientId: string;
  readonly connection: ConnectionRecord;
  readonly isConnected: boolean;
  readonly isStored: boolean;
  readonly subscriptions: readonly string[];
  readonly queued: number;
  readonly inFlight: number;
}

/** What a node has dropped or refused for a client. `kind` is the counter; the other fields are those of the last time. */
export interface ClientReport {
  readonly kind: string;
  readonly count: number;
  readonly lastAt: number;
  readonly why: string;
  readonly topic: string | undefined;
}

/** The answer to a command. `done` has a reason code of MQTT, and the route if some broker may not know it yet. */
export type Answer =
  | { readonly kind: 'done'; readonly code: number; readonly route?: SlotRoute | undefined }
  | {
      readonly kind: 'opened';
      readonly uses?: PacketUses | undefined;
      readonly isPresent: boolean;
      readonly isStored: boolean;
      readonly subscriptions: readonly PlainSubscription[];
    }
  | { readonly kind: 'page'; readonly messages: readonly Uint8Array[]; readonly next: string | undefined }
  | { readonly kind: 'slots'; readonly slots: readonly number[] }
  | {
      readonly kind: 'checked';
      readonly route: SlotRoute;
      /** The owner knows the sender and will send it later routes. */
      readonly isInformed: boolean;
      /** Connections whose client id the slot does not know. */
      readonly unknown: readonly string[];
    }
  | { readonly kind: 'clients'; readonly clients: readonly ClientSummary[] }
  | { readonly kind: 'sessions'; readonly clients: readonly ClientSummary[]; readonly next: string | undefined }
  | { readonly kind: 'reports'; readonly reports: readonly ClientReport[] };

/** A packet of a stored session: PUBLISH, or PUBREL if there is no message. */
export interface SendNotice {
  readonly kind: 'send';
  readonly connection: string;
  /** Grows with each message of the session, so that a repeated notice is recognised. */
  readonly place: number;
  /** The highest place that was sent before; 0 if the slot begins again with the oldest message in flight. */
  readonly previous: number;
  readonly packetId: number;
  readonly dup: boolean;
  readonly terms: DeliveryTerms;
  readonly message: Uint8Array | undefined;
}

/** A message for a connection, which no slot stores. `tried` lists the members of a shared subscription that were chosen so far. */
export interface DirectNotice {
  readonly kind: 'direct';
  readonly connection: string;
  readonly terms: DeliveryTerms;
  readonly message: Uint8Array;
  readonly tried: readonly string[];
}

/** What is sent to a node. */
export type Notice =
  | SendNotice
  | DirectNotice
  | { readonly kind: 'disconnect'; readonly connection: string; readonly why: 'taken-over' | 'kicked' | 'lost' }
  | { readonly kind: 'route'; readonly route: SlotRoute }
  | { readonly kind: 'moved'; readonly slot: number };

/** A command in a request. */
export interface NumberedCommand {
  readonly number: number;
  readonly slot: number;
  readonly command: Command;
}

/** Commands for slots of one owner, in the order of their numbers. */
export interface CommandsRequest {
  readonly kind: 'commands';
  readonly source: string;
  readonly slots: readonly number[];
  readonly commands: readonly NumberedCommand[];
}

/** Notices for one node. A repeated request has the same number. */
export interface NoticesRequest extends Serial {
  readonly kind: 'notices';
  readonly notices: readonly Notice[];
}

/** The messages at QoS 1 and 2 that no broker may acknowledge, because the slots of the sender have no capacity for them. It replaces the last one. */
export interface HeldRequest {
  readonly kind: 'held';
  /** All of them: a slot that lacks sessions can keep no more. */
  readonly isCrowded: boolean;
  /** Those for the sessions whose queues fill the heap. */
  readonly filters: readonly string[];
  /** The filters hold only for the clients of these owners. Without the list they hold for all. */
  readonly owners: readonly string[] | undefined;
}

/** Asks for the next sessions or retained messages of all slots of a node, in order. The reply names these slots in `confirmed`. */
export type ListRequest =
  | { readonly kind: 'sessions'; readonly after: string }
  | { readonly kind: 'messages'; readonly filter: string; readonly after: string };

/**
 * What one broker sends to another. `describe` asks for the sessions of connections there. `wills` has the answer `codes.busy` for each client id whose earlier
 * connection has not ended with all its effects. `retained` has that answer if retained messages of the receiver are still on their way to these slots.
 * `receipts` has it for each client id whose stored QoS 2 messages have not reached all their sinks. `offline` is answered when the events of that name which
 * the receiver has published so far have arrived.
 */
export type PeerRequest =
  | CommandsRequest
  | NoticesRequest
  | ListRequest
  | HeldRequest
  | { readonly kind: 'reports'; readonly clientId: string }
  | { readonly kind: 'describe'; readonly clients: readonly ClientSummary[] }
  | { readonly kind: 'wills'; readonly clientIds: readonly string[] }
  | { readonly kind: 'retained'; readonly slots: readonly number[] }
  | { readonly kind: 'receipts'; readonly clientIds: readonly string[] }
  | { readonly kind: 'offline' };

/** The slots that have confirmed their commands, and the answers. Commands behind the last answer have not run. */
export interface PeerReply {
  readonly confirmed: readonly number[];
  readonly answers: readonly Answer[];
}

/** An answer with a reason code. */
export function done(code: number): Answer {
  return { kind: 'done', code };
}
