import { type ByteReader, type ByteWriter, sameBytes } from '../../../../base/bytes.js';
import type { RecordSide } from '../../../../state/placement/api.js';
import type { DeliveryWishes } from '../delivery.js';
import type { Qos } from '../../../../io/mqtt/machine/packets.js';
import type { Subscription } from '../session.js';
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
  whole,
} from './layout.js';
import { bytesToMessage, qosLayout } from './stored-message.js';

/** The first character of each key in a slot. Times in records are wall times. */
export const keyMarks = {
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
  readonly at: number;
  readonly user: string | undefined;
  readonly remote: string;
  readonly level: number;
  readonly receiveMax: number;
}

/** A will. The expiry of its message counts from the time when it is published. */
export interface WillRecord {
  readonly message: Uint8Array;
  readonly delayMs: number;
}

/** What a slot knows of a client id. */
export interface ClientRecord {
  /** The present connection, or the last one. */
  readonly connection: ConnectionRecord;
  /** `lost`: the node of the connection is gone. The client may still be connected there, in a partition. */
  readonly state: 'connected' | 'away' | 'lost';
  readonly leftAt: number;
  /** The verified user, if the broker verifies users. */
  readonly account: string | undefined;
  /** The slot has the session. Otherwise the node of the connection has it. */
  readonly isStored: boolean;
  /** The connection continued an earlier session. */
  readonly isPresent: boolean;
  readonly expiryMs: number;
  readonly will: WillRecord | undefined;
}

/** A subscription without the rights of its client. */
export type PlainSubscription = Omit<Subscription, 'mayRead'>;

/** Says whose a record is. After a partition, two users may have had the same client id. */
export interface OfClient {
  readonly clientId: string;
  readonly account: string | undefined;
}

/** How a client gets a message. */
export interface DeliveryTerms extends DeliveryWishes {
  readonly qos: Qos;
}

/** One message for one session. */
export interface DeliveryRecord extends OfClient, DeliveryTerms {
  readonly messageId: string;
  readonly place: number;
  readonly packetId: number;
  readonly isReleased: boolean;
  /** The connection for which the packet identifier counts. */
  readonly sentOn: string;
}

/** Names a command or a job. The numbers of one source grow. */
export interface Serial {
  readonly source: string;
  readonly number: number;
}

/** Work that the owner of the slot has to do. */
export type Job =
  | { readonly kind: 'publish'; readonly message: Uint8Array; readonly willId: string | undefined }
  | { readonly kind: 'share'; readonly message: Uint8Array; readonly clientId: string; readonly shared: string }
  | { readonly kind: 'offline'; readonly clientId: string; readonly connection: ConnectionRecord };

/** A job with its name and its place among the others. */
export interface JobRecord {
  readonly serial: Serial;
  readonly place: number;
  readonly job: Job;
}

/** The last number of a source that changed the slot. */
export interface ProgressRecord {
  readonly number: number;
  readonly at: number;
}

/** The slot began while nodes with its records were away. */
export interface GapRecord {
  readonly nodes: readonly string[];
  readonly since: number;
  /** Until then no client is told that it has no session. */
  readonly waitsUntil: number;
  /** A message was not kept. */
  readonly isFull: boolean;
}

/** A message that waits for the sessions of a gap. */
export interface KeptRecord {
  readonly place: number;
  /** The client id, if it is a message for one client. */
  readonly recipient: string | undefined;
  /** The shared subscriptions that have got it. */
  readonly groups: readonly string[];
}

/** How often a stored session has used its packet identifiers for QoS 2 messages. See `nameMessage`. */
export interface PacketUses {
  /** The id of a connection of this session, and of no other session. */
  readonly session: string;
  /** The releases in each group of identifiers. */
  readonly counts: readonly number[];
}

/** See `ConnectionRecord`. */
export const connectionLayout: Layout<ConnectionRecord> = fields<ConnectionRecord>({
  id: text,
  node: text,
  at: whole,
  user: optional(text),
  remote: text,
  level: whole,
  receiveMax: whole,
});

/** See `WillRecord`. */
export const willLayout: Layout<WillRecord> = fields<WillRecord>({ message: bytes, delayMs: whole });

/** See `PlainSubscription`. */
export const subscriptionLayout: Layout<PlainSubscription> = fields<PlainSubscription>({
  text,
  filter: text,
  group: optional(text),
  qos: qosLayout,
  noLocal: flag,
  retainAsPublished: flag,
  id: optional(whole),
});

const idsLayout = list(whole);

/** See `DeliveryTerms`. */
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

/** See `Serial`. */
export const serialLayout: Layout<Serial> = fields<Serial>({ source: text, number: whole });

const ofClient: FieldLayouts<OfClient> = { clientId: text, account: optional(text) };

/** The value of each kind of record. A message is in `stored-message.ts`. */
export const recordLayouts: FieldLayouts<{
  client: ClientRecord;
  subscription: OfClient & { readonly at: number; readonly subscription: PlainSubscription };
  delivery: DeliveryRecord;
  incoming: { readonly connection: string; readonly packetIds: readonly number[] };
  retained: { readonly at: number; readonly message: Uint8Array };
  job: JobRecord;
  progress: ProgressRecord;
  stamp: number;
  gap: GapRecord;
  kept: KeptRecord;
  known: boolean;
  uses: PacketUses;
}> = {
  client: fields<ClientRecord>({
    connection: connectionLayout,
    state: oneOf('connected', 'away', 'lost'),
    leftAt: whole,
    account: optional(text),
    isStored: flag,
    isPresent: flag,
    expiryMs: whole,
    will: optional(willLayout),
  }),
  subscription: fields({ at: whole, ...ofClient, subscription: subscriptionLayout }),
  delivery: shortLived(deliveryLayout),
  incoming: fields({ connection: text, packetIds: list(whole) }),
  retained: fields({ at: whole, message: view }),
  job: fields<JobRecord>({
    serial: serialLayout,
    place: whole,
    job: kinds<Job>({
      publish: { message: view, willId: optional(text) },
      share: { message: view, clientId: text, shared: text },
      offline: { clientId: text, connection: connectionLayout },
    }),
  }),
  progress: shortLived(progressLayout),
  stamp: shortLived(whole),
  gap: fields<GapRecord>({ nodes: list(text), since: whole, waitsUntil: whole, isFull: flag }),
  kept: fields<KeptRecord>({ place: whole, recipient: optional(text), groups: list(text) }),
  known: flag,
  uses: fields<PacketUses>({ session: text, counts: list(whole) }),
};

/** Both sides of a partition changed a record. Queues need no rule: each message has a record of its own, under its id. */
export function mergeRecords(key: string, sides: readonly RecordSide[], dropped?: () => void): Uint8Array | undefined {
  const values = sides.map(({ value }) => value).toSorted((left, right) => rank(key, right) - rank(key, left));
  // A retained message builds on no earlier one. So the later one stays also if its side is partial, as it would in one broker.
  if (key.startsWith(keyMarks.retained) && !haveSamePayload(values)) dropped?.();
  return (key.startsWith(keyMarks.client) ? findLostClient(values) : undefined) ?? values[0];
}

/**
 * One side has published the will of an earlier connection and has seen nothing of the later one. So the later one counts as lost too, and its client
 * connects and announces itself again. `values` begins with the record that stays.
 */
function findLostClient(values: readonly Uint8Array[]): Uint8Array | undefined {
  const [kept, ...others] = values.map((value) => decode(recordLayouts.client, value));
  if (kept?.state !== 'connected' || kept.will === undefined) return undefined;
  const lost = others.find((other) => other?.state === 'lost' && other.will === undefined);
  // A stored session must not expire by this. It lasts as long as the one on the other side, which is still there.
  if (lost === undefined || (kept.isStored && (!lost.isStored || kept.expiryMs < lost.expiryMs))) return undefined;
  return encode(recordLayouts.client, { ...kept, state: 'lost', leftAt: Math.max(lost.leftAt, kept.connection.at) });
}

function haveSamePayload(values: readonly Uint8Array[]): boolean {
  const [kept, ...others] = values.map((value) => {
    const record = decode(recordLayouts.retained, value);
    return (record && bytesToMessage(record.message, 0)?.payload) ?? value;
  });
  return kept === undefined || others.every((payload) => sameBytes(payload, kept));
}

function rank(key: string, value: Uint8Array): number {
  return findRank[key.charAt(0)]?.(value) ?? 0;
}

const findRank: Readonly<Record<string, (value: Uint8Array) => number | undefined>> = {
  // The later connection stays. If a connection has ended on one side, it has ended.
  [keyMarks.client]: (value) => {
    const record = decode(recordLayouts.client, value);
    return record && record.connection.at * 4 + ['connected', 'lost', 'away'].indexOf(record.state);
  },
  [keyMarks.subscription]: (value) => decode(recordLayouts.subscription, value)?.at,
  [keyMarks.retained]: (value) => decode(recordLayouts.retained, value)?.at,
  [keyMarks.progress]: (value) => decode(recordLayouts.progress, value)?.number,
  [keyMarks.stamp]: (value) => decode(recordLayouts.stamp, value),
};
