/**
 * The stored form of MQTT sessions and retained messages. They are partitioned into _slots_, and each slot is a
 * replicated set of key-value records, from which its next owner can rebuild it. This file defines the kinds of
 * records, their binary encodings (_layouts_), and which version wins when both sides of a network partition have
 * changed one.
 */
import { type ByteReader, type ByteWriter, sameBytes } from '../../../../base/bytes.ts';
import type { RecordSide } from '../../../../state/placement/api.ts';
import type { DeliveryOptions } from '../delivery.ts';
import type { Qos } from '../../../../io/mqtt/machine/packets.ts';
import type { Subscription } from '../session.ts';
import {
  bytes,
  decode,
  encode,
  type FieldLayouts,
  fields,
  flag,
  kinds,
  type Layout,
  list,
  oneOf,
  optional,
  shortLived,
  text,
  view,
  uint,
} from './layout.ts';
import { bytesToMessage, qosLayout } from './stored-message.ts';

/**
 * The first character of the key of each kind of record in a slot. All times in records are wall times.
 * - `client`, `subscription`: the state of a client id, and one of its subscriptions.
 * - `message`, `delivery`: a queued message, stored once, and its entry in the queue of one session.
 * - `incoming`, `uses`: a session's unreleased QoS 2 packet identifiers, and how often they were reused.
 * - `retained`: a retained or delayed message.
 * - `job`, `progress`: unfinished work, and the last command number of each sender.
 * - `stamp`: an upper bound of the numbers (`place`) by which the slot orders deliveries and jobs.
 * - `gap`, `kept`, `known`: a period in which nodes with records of the slot are absent, a message that is buffered for
 *   their sessions, and a subscription that does not need that buffer.
 */
export const keyPrefixes = {
  client: 'c',
  subscription: 's',
  delivery: 'd',
  message: 'm',
  incoming: 'i',
  retained: 'r',
  job: 'j',
  progress: 'p',
  stamp: 't',
  gap: 'g',
  kept: 'k',
  known: 'n',
  uses: 'u',
} as const;

/** One connection of a client. */
export interface ConnectionRecord {
  /** Unique in the cluster. */
  readonly id: string;
  readonly node: string;
  /** When the connection began. */
  readonly at: number;
  readonly user: string | undefined;
  readonly remote: string;
  /** The MQTT protocol level: 3, 4 or 5. */
  readonly level: number;
  readonly receiveMax: number;
}

/** A will. The expiry of its message counts from the time when it is published. */
export interface WillRecord {
  readonly message: Uint8Array;
  readonly delayMs: number;
}

/** The stored state of a client id. */
export interface ClientRecord {
  /** The current connection, or the last one. */
  readonly connection: ConnectionRecord;
  /** `lost` means that the node of the connection is gone. In a partition, the client may still be connected to it. */
  readonly state: 'connected' | 'away' | 'lost';
  /** When the last connection ended, or 0 while the client is connected. */
  readonly leftAt: number;
  /** The verified user, if the broker verifies users. */
  readonly account: string | undefined;
  /** True if the session is stored in the slot. Otherwise it lives on the node of the connection. */
  readonly isStored: boolean;
  /** True if the connection resumed an earlier session (Session Present). */
  readonly isSessionPresent: boolean;
  readonly expiryMs: number;
  readonly will: WillRecord | undefined;
}

/** A subscription without the permission check of its client. */
export type PlainSubscription = Omit<Subscription, 'mayRead'>;

/**
 * The client that a record belongs to. It includes the account, because after a partition two users may have had the
 * same client id.
 */
export interface ClientRef {
  readonly clientId: string;
  readonly account: string | undefined;
}

/** The QoS and options with which a client receives a message. */
export interface DeliveryTerms extends DeliveryOptions {
  readonly qos: Qos;
}

/** One message for one session. */
export interface DeliveryRecord extends ClientRef, DeliveryTerms {
  readonly messageId: string;
  /** The position in the session's queue. */
  readonly place: number;
  /** 0 until the message is sent. */
  readonly packetId: number;
  /** True once the client has sent PUBREC for a QoS 2 message. */
  readonly isReleased: boolean;
  /** Id of the connection on which `packetId` is valid. */
  readonly sentOn: string;
}

/** Identifies a command or a job. The numbers of one source increase. */
export interface Serial {
  readonly source: string;
  readonly number: number;
}

/**
 * Work for the owner of the slot. It is stored, so that the next owner can repeat it.
 * - `publish`: a will, for which `willId` is the id of its connection, or else a QoS 2 or delayed message.
 * - `share`: passes a message of the shared subscription `shared` to the member `clientId`.
 * - `offline`: publishes the `offline` event of a lost connection.
 */
export type Job =
  | { readonly kind: 'publish'; readonly message: Uint8Array; readonly willId: string | undefined }
  | { readonly kind: 'share'; readonly message: Uint8Array; readonly clientId: string; readonly shared: string }
  | { readonly kind: 'offline'; readonly clientId: string; readonly connection: ConnectionRecord };

/** A job with its id, and its position (`place`) in the order of jobs. */
export interface JobRecord {
  readonly serial: Serial;
  readonly place: number;
  readonly job: Job;
}

/** The highest number of a source that has changed the slot. Commands up to it are duplicates. */
export interface ProgressRecord {
  readonly number: number;
  readonly at: number;
}

/** Records that the slot was started while nodes with its records were absent. */
export interface GapRecord {
  readonly nodes: readonly string[];
  readonly since: number;
  /** Until this time, a client that wants to resume an unknown session must wait, and does not get a new one. */
  readonly waitsUntil: number;
  /** True if a message was lost because the buffer was full. */
  readonly isFull: boolean;
}

/** A message that is buffered for the missing sessions of a gap. */
export interface BufferedRecord {
  readonly place: number;
  /** The client id, if it is a message for one client. */
  readonly recipient: string | undefined;
  /** The shared subscriptions that have already received the message. */
  readonly groups: readonly string[];
}

/**
 * How often a stored session has used its packet identifiers for QoS 2 messages. Together with a packet identifier,
 * this identifies a message across resends.
 */
export interface PacketUses {
  /** Identifies the session: the id of one of its connections. */
  readonly session: string;
  /** Number of releases for each group of identifiers. */
  readonly counts: readonly number[];
}

export const connectionLayout: Layout<ConnectionRecord> = fields<ConnectionRecord>({
  id: text,
  node: text,
  at: uint,
  user: optional(text),
  remote: text,
  level: uint,
  receiveMax: uint,
});

export const willLayout: Layout<WillRecord> = fields<WillRecord>({ message: bytes, delayMs: uint });

export const subscriptionLayout: Layout<PlainSubscription> = fields<PlainSubscription>({
  text,
  filter: text,
  group: optional(text),
  qos: qosLayout,
  noLocal: flag,
  retainAsPublished: flag,
  id: optional(uint),
});

const idsLayout = list(uint);

export const termsLayout: Layout<DeliveryTerms> = {
  write: (writer, { qos, retain, subscriptionIds, shared }) => {
    writer.u8(qos);
    writer.u8(retain ? 1 : 0);
    writer.u8(subscriptionIds === undefined ? 0 : 1);
    if (subscriptionIds !== undefined) idsLayout.write(writer, subscriptionIds);
    writeOptionalText(writer, shared);
  },
  read: (reader) => ({
    qos: qosLayout.read(reader),
    retain: flag.read(reader),
    subscriptionIds: reader.u8() === 0 ? undefined : idsLayout.read(reader),
    shared: readOptionalText(reader),
  }),
};

const deliveryLayout: Layout<DeliveryRecord> = {
  write: (writer, record) => {
    writer.text(record.clientId);
    writeOptionalText(writer, record.account);
    termsLayout.write(writer, record);
    writer.text(record.messageId);
    writer.varint(record.place);
    writer.varint(record.packetId);
    writer.u8(record.isReleased ? 1 : 0);
    writer.text(record.sentOn);
  },
  read: (reader) => {
    const clientId = text.read(reader);
    const account = readOptionalText(reader);
    const { qos, retain, subscriptionIds, shared } = termsLayout.read(reader);
    return {
      clientId,
      account,
      qos,
      retain,
      subscriptionIds,
      shared,
      messageId: text.read(reader),
      place: reader.varint(),
      packetId: reader.varint(),
      isReleased: flag.read(reader),
      sentOn: text.read(reader),
    };
  },
};

const progressLayout: Layout<ProgressRecord> = {
  write: (writer, { number, at }) => {
    writer.varint(number);
    writer.varint(at);
  },
  read: (reader) => ({ number: reader.varint(), at: reader.varint() }),
};

function writeOptionalText(writer: ByteWriter, value: string | undefined): void {
  writer.u8(value === undefined ? 0 : 1);
  if (value !== undefined) writer.text(value);
}

function readOptionalText(reader: ByteReader): string | undefined {
  return reader.u8() === 0 ? undefined : text.read(reader);
}

export const serialLayout: Layout<Serial> = fields<Serial>({ source: text, number: uint });

const clientRefLayouts: FieldLayouts<ClientRef> = { clientId: text, account: optional(text) };

/** The layout of the value of each kind of record. That of messages is in `stored-message.ts`. */
export const recordLayouts: FieldLayouts<{
  client: ClientRecord;
  subscription: ClientRef & { readonly at: number; readonly subscription: PlainSubscription };
  delivery: DeliveryRecord;
  incoming: { readonly connection: string; readonly packetIds: readonly number[] };
  retained: { readonly at: number; readonly message: Uint8Array };
  job: JobRecord;
  progress: ProgressRecord;
  stamp: number;
  gap: GapRecord;
  kept: BufferedRecord;
  known: boolean;
  uses: PacketUses;
}> = {
  client: fields<ClientRecord>({
    connection: connectionLayout,
    state: oneOf('connected', 'away', 'lost'),
    leftAt: uint,
    account: optional(text),
    isStored: flag,
    isSessionPresent: flag,
    expiryMs: uint,
    will: optional(willLayout),
  }),
  subscription: fields({ at: uint, ...clientRefLayouts, subscription: subscriptionLayout }),
  delivery: shortLived(deliveryLayout),
  incoming: fields({ connection: text, packetIds: list(uint) }),
  retained: fields({ at: uint, message: view }),
  job: fields<JobRecord>({
    serial: serialLayout,
    place: uint,
    job: kinds<Job>({
      publish: { message: view, willId: optional(text) },
      share: { message: view, clientId: text, shared: text },
      offline: { clientId: text, connection: connectionLayout },
    }),
  }),
  progress: shortLived(progressLayout),
  stamp: shortLived(uint),
  gap: fields<GapRecord>({ nodes: list(text), since: uint, waitsUntil: uint, isFull: flag }),
  kept: fields<BufferedRecord>({ place: uint, recipient: optional(text), groups: list(text) }),
  known: flag,
  uses: fields<PacketUses>({ session: text, counts: list(uint) }),
};

/**
 * Resolves a record that both sides of a partition have changed. Calls `onDropped` if that discards a retained message
 * with another payload. Queues need no rule, because each message has its own record under its id.
 */
export function mergeRecords(
  key: string,
  sides: readonly RecordSide[],
  onDropped?: () => void,
): Uint8Array | undefined {
  const values = sides.map(({ value }) => value).toSorted((left, right) => rank(key, right) - rank(key, left));
  // The later retained message wins, as it would on a single broker. That is right even if its side of the partition
  // never saw the earlier one, because a retained message replaces the previous value completely.
  if (key.startsWith(keyPrefixes.retained) && !haveSamePayload(values)) onDropped?.();
  if (!key.startsWith(keyPrefixes.client)) return values[0];
  return findRecordForcingReconnect(values) ?? findRecordEndingWait(values) ?? values[0];
}

/**
 * Handles a connection that both sides of a partition have opened, because its `open` was resent to the second one.
 *
 * Each side has then made the connection wait for the will of the previous one. One side may have published that will
 * and admitted the client, while the other still has the will as a job, which runs after the merge. The slot must then
 * disconnect the client, unless the connection still waits. A wait names its connection by `at`, so changing that
 * invalidates it.
 */
function findRecordEndingWait(values: readonly Uint8Array[]): Uint8Array | undefined {
  const [winner, ...others] = values.map((value) => decode(recordLayouts.client, value));
  if (winner?.state !== 'connected') return undefined;
  const { connection } = winner;
  if (others.every((other) => other?.connection.id !== connection.id)) return undefined;
  return encode(recordLayouts.client, { ...winner, connection: { ...connection, at: connection.at + 1 } });
}

/**
 * Handles a client whose will was published on one side of a partition, while it has connected again on the other side.
 *
 * A typical client publishes "online" after connecting, and has "offline" as its will. The will may be the later
 * message, so subscribers would see a connected client as offline. The winning connection is therefore marked as lost
 * too, which makes the client reconnect and publish "online" again.
 *
 * `values` begins with the winning record. Returns `undefined` if the case does not apply.
 */
function findRecordForcingReconnect(values: readonly Uint8Array[]): Uint8Array | undefined {
  const [winner, ...others] = values.map((value) => decode(recordLayouts.client, value));
  if (winner?.state !== 'connected' || winner.will === undefined) return undefined;
  // A lost connection without a will is taken as one whose will was published, because publishing removes it.
  const lost = others.find((other) => other?.state === 'lost' && other.will === undefined);
  // Marking the connection as lost starts the expiry of its stored session. Skip that if the session would then end
  // sooner than the one on the other side, which still exists.
  if (lost === undefined || (winner.isStored && (!lost.isStored || winner.expiryMs < lost.expiryMs))) return undefined;
  return encode(recordLayouts.client, {
    ...winner,
    state: 'lost',
    leftAt: Math.max(lost.leftAt, winner.connection.at),
  });
}

function haveSamePayload(values: readonly Uint8Array[]): boolean {
  const [winner, ...others] = values.map((value) => {
    const record = decode(recordLayouts.retained, value);
    return (record && bytesToMessage(record.message, 0)?.payload) ?? value;
  });
  return winner === undefined || others.every((payload) => sameBytes(payload, winner));
}

function rank(key: string, value: Uint8Array): number {
  return rankersByPrefix[key.charAt(0)]?.(value) ?? 0;
}

/** Ranks the versions of a record, by the first character of its key. The highest rank wins a merge. */
const rankersByPrefix: Readonly<Record<string, (value: Uint8Array) => number | undefined>> = {
  // The later connection wins. For the same connection, an ended state wins over `connected`. The factor 4 leaves room
  // for the index of the state.
  [keyPrefixes.client]: (value) => {
    const record = decode(recordLayouts.client, value);
    return record && record.connection.at * 4 + ['connected', 'lost', 'away'].indexOf(record.state);
  },
  [keyPrefixes.subscription]: (value) => decode(recordLayouts.subscription, value)?.at,
  [keyPrefixes.retained]: (value) => decode(recordLayouts.retained, value)?.at,
  [keyPrefixes.progress]: (value) => decode(recordLayouts.progress, value)?.number,
  [keyPrefixes.stamp]: (value) => decode(recordLayouts.stamp, value),
};
