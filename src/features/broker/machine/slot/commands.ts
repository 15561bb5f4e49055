/**
 * The messages between the MQTT brokers of a cluster.
 *
 * Client ids and retained topics are hashed into _slots_, each owned by one broker. Brokers send _commands_ to a slot,
 * and get a response to each. A slot sends _notices_ to brokers, mostly to the node of a client's connection. A _job_
 * is work that a slot stores so that it survives a failover, such as publishing a will. A _stored_ session is a
 * persistent one, whose queue is in the slot.
 */
import type { Qos } from '../../../../io/mqtt/machine/packets.ts';
import type { FilterHashes } from './filter-hashes.ts';
import type { ConnectionRecord, DeliveryTerms, PlainSubscription, Serial, WillRecord, PacketUses } from './records.ts';

/** Identifies one connection of a client. */
export interface ConnectionRef {
  readonly clientId: string;
  readonly connection: string;
}

/** Reports that a client has connected. */
export interface OpenCommand {
  readonly kind: 'open';
  readonly clientId: string;
  readonly connection: ConnectionRecord;
  /** The verified user, or `undefined` if the broker does not verify users. No other user can take the session over. */
  readonly account: string | undefined;
  /**
   * `clean` and `resume` reflect the client's Clean Start flag. `reregister` registers an existing connection that the
   * slot has forgotten. It never takes over another connection.
   */
  readonly start: 'clean' | 'resume' | 'reregister';
  readonly expiryMs: number;
  readonly will: WillRecord | undefined;
}

/**
 * Suffix of the connection id that makes an `open` tentative: if the client id already has a connection, the slot
 * responds with `takenOver` instead of ending that connection.
 */
export const tentativeSuffix = '_';

/**
 * A command of a connected client. `receive` and `release` are its PUBLISH at QoS 2 and its PUBREL. `text` is the
 * filter as the client wrote it, including any `$share/{group}/`.
 */
export type ClientCommand = ConnectionRef &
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

/** The encoded message in a command. */
export interface CarriedMessage {
  readonly message: Uint8Array;
  /** Set if a job sends the message. It is used for deduplication, because another node may run the same job again. */
  readonly job: Serial | undefined;
}

/** Delivers a message to one client. */
export interface GiveCommand extends CarriedMessage {
  readonly kind: 'give';
  readonly clientId: string;
  /**
   * How the client gets the message. For a shared message only `shared` is used, and the member's subscription
   * determines the rest.
   */
  readonly terms: DeliveryTerms;
}

/**
 * A command for one slot.
 * - `retain` stores a retained or delayed message, and `read` returns a page of retained messages after the topic
 *   `after`.
 * - `retainLate` stores a retained message from before a restart, unless its topic has got a later one.
 * - `check` lists all connections that the sender has in the slot, and requests the slot's route.
 * - `list` returns one session, or all of them without `clientId`.
 * - `kick` disconnects a client for an operator.
 */
export type SlotCommand =
  | OpenCommand
  | ClientCommand
  | GiveCommand
  | ({ readonly kind: 'retain' } & CarriedMessage)
  | ({ readonly kind: 'retainLate'; readonly acceptedAt: number } & CarriedMessage)
  | { readonly kind: 'read'; readonly filter: string; readonly after: string }
  | { readonly kind: 'check'; readonly connections: readonly ConnectionRef[] }
  | { readonly kind: 'list'; readonly clientId: string | undefined }
  | { readonly kind: 'kick'; readonly clientId: string; readonly endsSession: boolean };

/**
 * Any command. `publish` and `probe` apply to all slots of their request. `probe` finds out which of them may have
 * retained messages for a filter.
 */
export type Command =
  | SlotCommand
  | ({ readonly kind: 'publish' } & CarriedMessage)
  | { readonly kind: 'probe'; readonly filter: string };

/** A member of a shared subscription. */
export interface SharedMember {
  readonly clientId: string;
  readonly connection: string;
  /** The node of the connection, or `undefined` while the client is disconnected. */
  readonly node: string | undefined;
  readonly connectedAt: number;
  readonly isStored: boolean;
  /** The verified user. `undefined` at a broker without logins, and in the route of a node of 0.4.0. */
  readonly user: string | undefined;
  readonly subscription: PlainSubscription;
}

/** The _route_ of a slot: it tells the brokers which published messages they must send to that slot. */
export interface SlotRoute {
  readonly slot: number;
  /** Version of the route. A later route has a higher stamp. */
  readonly stamp: number;
  /** A few filters that cover all subscriptions for which the slot queues messages, except shared ones. */
  readonly filters: readonly string[];
  /**
   * The same subscriptions in detail, which a broker uses in place of `filters`. They are missing if there are too
   * many, or if the slot needs every message.
   */
  readonly hashes?: FilterHashes | undefined;
  readonly members: readonly SharedMember[];
}

/** A client or its session, as shown to an operator. */
export interface ClientSummary {
  readonly clientId: string;
  readonly connection: ConnectionRecord;
  readonly isConnected: boolean;
  readonly isStored: boolean;
  readonly subscriptions: readonly string[];
  readonly queued: number;
  readonly inFlight: number;
}

/**
 * Counts one kind of drop or refusal for a client on a node. `kind` names the counter, and `lastAt`, `why` and `topic`
 * describe the latest occurrence.
 */
export interface ClientReport {
  readonly kind: string;
  readonly count: number;
  readonly lastAt: number;
  readonly why: string;
  readonly topic: string | undefined;
}

/**
 * The response to a command. `done` has an MQTT reason code, and the slot's route if some broker may not know it yet.
 */
export type SlotResponse =
  | { readonly kind: 'done'; readonly code: number; readonly route?: SlotRoute | undefined }
  | {
      readonly kind: 'opened';
      /**
       * How often the session has used each QoS 2 packet identifier. The node of the connection derives message ids for
       * deduplication from that. Only set with strict replication, in which a slot never has two owners.
       */
      readonly packetIdUses?: PacketUses | undefined;
      /** True if no will or `offline` event of an earlier connection is pending, so the sender need not poll `wills`. */
      readonly isSettled?: boolean | undefined;
      /** The Session Present flag of CONNACK. */
      readonly isSessionPresent: boolean;
      readonly isStored: boolean;
      readonly subscriptions: readonly PlainSubscription[];
    }
  | { readonly kind: 'page'; readonly messages: readonly Uint8Array[]; readonly next: string | undefined }
  | { readonly kind: 'slots'; readonly slots: readonly number[] }
  | {
      readonly kind: 'checked';
      readonly route: SlotRoute;
      /** True if the owner knows the sender as a broker, and will send it later routes. */
      readonly isInformed: boolean;
      /** Connections whose client id the slot does not know. */
      readonly unknown: readonly string[];
    }
  | { readonly kind: 'clients'; readonly clients: readonly ClientSummary[] }
  | { readonly kind: 'sessions'; readonly clients: readonly ClientSummary[]; readonly next: string | undefined }
  | { readonly kind: 'reports'; readonly reports: readonly ClientReport[] }
  | {
      readonly kind: 'matches';
      /** One bit for each slot, which is set if the search has covered that slot. */
      readonly servedSlots: Uint8Array;
      /** For each filter, the slots with a matching retained message, or `undefined` if the search took too long. */
      readonly slotsByFilter: readonly (readonly number[] | undefined)[];
    };

/** A packet of a stored session: PUBLISH, or PUBREL if there is no message. */
export interface SendNotice {
  readonly kind: 'send';
  readonly connection: string;
  /** Increases with each message of the session, so that a duplicate notice is recognised. */
  readonly place: number;
  /**
   * The highest `place` that was sent before, so that a lost notice is detected. 0 if the slot restarts from the oldest
   * message in flight.
   */
  readonly previous: number;
  readonly packetId: number;
  readonly dup: boolean;
  readonly terms: DeliveryTerms;
  readonly message: Uint8Array | undefined;
}

/**
 * A message for a connection, which no slot stores. `tried` lists the members of a shared subscription that were chosen
 * so far.
 */
export interface DirectNotice {
  readonly kind: 'direct';
  readonly connection: string;
  readonly terms: DeliveryTerms;
  readonly message: Uint8Array;
  readonly tried: readonly string[];
}

/**
 * A message from a slot or broker to the node of a connection, or to all brokers. `route` announces a slot's changed
 * route, and `moved` that the slot has a new owner, which the receiver must `check`.
 */
export type Notice =
  | SendNotice
  | DirectNotice
  | { readonly kind: 'disconnect'; readonly connection: string; readonly why: 'taken-over' | 'kicked' | 'lost' }
  | { readonly kind: 'route'; readonly route: SlotRoute }
  | { readonly kind: 'moved'; readonly slot: number };

/** The response to `search`. */
export type Matches = Extract<SlotResponse, { kind: 'matches' }>;

/** A command in a request. */
export interface NumberedCommand {
  readonly number: number;
  readonly slot: number;
  readonly command: Command;
}

/**
 * Commands for slots of one owner, in the order of their numbers. `source` identifies the sending broker, so that a
 * slot can recognize a resent command by source and number.
 */
export interface CommandsRequest {
  readonly kind: 'commands';
  readonly source: string;
  readonly slots: readonly number[];
  readonly commands: readonly NumberedCommand[];
}

/** Notices for one node. A resent request has the same number. */
export interface NoticesRequest extends Serial {
  readonly kind: 'notices';
  readonly notices: readonly Notice[];
}

/**
 * Announces which messages at QoS 1 and 2 no broker may acknowledge, because the sender's slots have no capacity for
 * them. It replaces the sender's previous announcement.
 */
export interface HeldRequest {
  readonly kind: 'held';
  /**
   * True if all messages are affected. While nodes with sessions are absent, a slot buffers messages for those
   * sessions, and that buffer is full.
   */
  readonly isCrowded: boolean;
  /** The filters of the sessions whose queues fill the heap. */
  readonly filters: readonly string[];
  /** Limits `filters` to the clients of these users or tenants. If undefined, they apply to all clients. */
  readonly owners: readonly string[] | undefined;
}

/**
 * Requests the next sorted page of sessions or retained messages from all slots of a node. The reply lists these slots
 * in `confirmed`.
 */
export type ListRequest =
  | { readonly kind: 'sessions'; readonly after: string }
  | { readonly kind: 'messages'; readonly filter: string; readonly after: string };

/**
 * A request from one broker to another. Besides the types above:
 * - `reports` returns what the receiver has dropped or refused for a client.
 * - `describe` returns the given clients with their subscriptions and queue sizes. For a clean session, only the node
 *   of the connection knows those.
 * - `wills` returns `codes.busy` for each client id whose previous connection's will or `offline` event is not
 *   published yet.
 * - `retained` returns `codes.busy` if retained messages that the receiver has sent to these slots are not stored yet.
 *   `allRetained` does the same for all slots. With filters, a receiver that has stored none recently responds as to
 *   `search`.
 * - `search` returns the receiver's slots that have retained messages for each filter.
 * - `receipts` returns `codes.busy` for each client id whose stored QoS 2 messages have not reached all the streams,
 *   rules and bridges that must store them.
 * - `offline` returns once the `offline` events that the receiver has published so far have reached their subscribers.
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
  | { readonly kind: 'offline' }
  | { readonly kind: 'allRetained'; readonly filters: readonly string[] }
  | { readonly kind: 'search'; readonly filters: readonly string[] }
  | { readonly kind: 'changed'; readonly changes: readonly AnnouncedChange[] };

/** A retained message that the receiver of a `changed` request may have missed. */
export interface AnnouncedChange {
  readonly topic: string;
  /** The hash of the payload. */
  readonly hash: number;
  readonly qos: Qos;
  /** Time since the message should have arrived. It is a duration, because the clocks of two nodes may differ. */
  readonly ageMs: number;
}

/**
 * The slots that have confirmed their commands, and one response per command. Commands after the last response were not
 * applied.
 */
export interface PeerReply {
  readonly confirmed: readonly number[];
  readonly answers: readonly SlotResponse[];
}

/** Creates a response with a reason code. */
export function done(code: number): SlotResponse {
  return { kind: 'done', code };
}
