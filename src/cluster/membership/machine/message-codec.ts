import { unreachable } from '../../../base/assert.ts';
import { type ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { hashText } from '../../../base/hash.ts';
import { memberMetadataBytesMax, spreadBytesMax, spreadTopicBytesMax } from '../../../base/limits.ts';
import {
  readAddress,
  readAccusation,
  readEpoch,
  readIncarnation,
  readKnown,
  readName,
  readRecord,
  readSync,
  readTables,
  writeAccusation,
  writeId,
  writeKnown,
  writeRecord,
  writeTables,
} from './message-fields.ts';
import type { SwimMessage } from './messages.ts';

/**
 * Encodes and decodes the messages of the SWIM gossip protocol (`SwimMessage`). A datagram carries several, and each is
 * called a part.
 *
 * A part is `kind: u8, length: varint, body`. The length lets a reader skip unknown kinds, and unknown bytes after the
 * fields that it knows. Names are UTF-8 with a length, epochs take 7 bytes, other integers are LEB128, hashes take 4
 * bytes.
 *
 * An epoch identifies one run of a node, and an incarnation is the node's update counter within that run. `life` is the
 * description of one run: its name, epoch, address and versions. `messages.ts` documents each message.
 */

/** Appends one part. */
export function encodePart(writer: ByteWriter, message: SwimMessage): void {
  scratch.reset();
  encodeBody(scratch, message);
  writer.u8(kindNumbers[message.kind] ?? 0);
  writer.block(scratch.view());
}

/** Encodes one part into a buffer of its own, so that it can be queued and added to later datagrams. */
export function partToBytes(message: SwimMessage): Uint8Array {
  const writer = new ByteWriter(96);
  encodePart(writer, message);
  return writer.take();
}

/**
 * The 16-bit hash that identifies an attached table on the wire. That is a replicated table, such as that of services,
 * whose digest travels in acks.
 */
export function tableNumber(name: string): number {
  return hashText(name) & 0xffff;
}

/**
 * Reads the body of a part. Returns `'unknown'` for a kind of a later release, `'malformed'` if fields are missing or
 * out of range. Byte fields are views of the datagram.
 */
export function decodePart(kindNumber: number, reader: ByteReader): SwimMessage | 'unknown' | 'malformed' {
  // The four lists of kinds are numbered consecutively, so at most one of these lookups finds an entry.
  const probe = probeKinds[kindNumber - 1];
  const update = updateKinds[kindNumber - 1 - probeKinds.length];
  const table = tableKinds[kindNumber - 1 - probeKinds.length - updateKinds.length];
  const user = userKinds[kindNumber - 1 - probeKinds.length - updateKinds.length - tableKinds.length];
  let message: SwimMessage | undefined;
  if (probe !== undefined) message = decodeProbe(probe, reader);
  else if (update !== undefined) message = decodeUpdate(update, reader);
  else if (table !== undefined) message = decodeTable(table, reader);
  else if (user !== undefined) message = decodeUser(user, reader);
  else if (kindNumber === kindNumbers['project']) message = decodeProject(reader);
  else return 'unknown';
  return reader.ok && message !== undefined ? message : 'malformed';
}

// Parts are encoded one at a time and fit into a datagram, so all state machines can share one buffer.
const scratch = new ByteWriter(1500);

/**
 * The order of these four lists defines the wire format: the number of a kind is its position in their concatenation,
 * counted from 1, and `project` follows them. `ask` is SWIM's ping-req, and `gone` says that another node is now at
 * the pinged address.
 */
const probeKinds = ['ping', 'ack', 'ask', 'nack', 'gone'] as const;
/** Changes in the status of one member. */
const updateKinds = ['alive', 'record', 'suspect', 'failed', 'left'] as const;
/** Messages for joining, synchronising the member table and fetching metadata, and padding. */
const tableKinds = ['join', 'welcome', 'sync', 'sync-end', 'metadata-wanted', 'metadata', 'pad'] as const;
/** Application messages: `spread` is for all members, `direct` for the receiver only. */
const userKinds = ['spread', 'direct'] as const;

type ProbeKind = (typeof probeKinds)[number];
type UpdateKind = (typeof updateKinds)[number];
type TableKind = (typeof tableKinds)[number];
type UserKind = (typeof userKinds)[number];
type OfKind<Kind extends SwimMessage['kind']> = Extract<SwimMessage, { kind: Kind }>;

const kindNumbers: Readonly<Record<string, number>> = Object.fromEntries(
  [...probeKinds, ...updateKinds, ...tableKinds, ...userKinds, 'project'].map((kind, index) => [kind, index + 1]),
);

function encodeBody(writer: ByteWriter, message: SwimMessage): void {
  if (isProbe(message)) {
    encodeProbe(writer, message);
    return;
  }
  if (isUpdate(message)) {
    encodeUpdate(writer, message);
    return;
  }
  if (message.kind === 'project') {
    writer.u8(message.project.length);
    for (const id of message.project) writer.u32(id);
    return;
  }
  if (message.kind !== 'spread' && message.kind !== 'direct') {
    encodeTable(writer, message);
    return;
  }
  if (message.kind === 'spread') {
    writeId(writer, message.name, message.epoch);
    writer.varint(message.number);
  }
  writer.text(message.topic);
  writer.block(message.bytes);
}

function isProbe(message: SwimMessage): message is OfKind<ProbeKind> {
  return (kindNumbers[message.kind] ?? 0) <= probeKinds.length;
}

/** Valid only after `isProbe` has returned false, because probe kinds also pass this comparison. */
function isUpdate(message: SwimMessage): message is OfKind<UpdateKind> {
  return (kindNumbers[message.kind] ?? 0) <= probeKinds.length + updateKinds.length;
}

function encodeProbe(writer: ByteWriter, message: OfKind<ProbeKind>): void {
  writer.varint(message.seq);
  switch (message.kind) {
    case 'ping':
    case 'gone':
      writeId(writer, message.name, message.epoch);
      return;
    case 'ack':
      writer.varint(message.count);
      writer.u32(message.hash);
      writer.varint(message.lagMs);
      writeTables(writer, message.tables);
      return;
    case 'ask':
      writeId(writer, message.name, message.epoch);
      writer.text(message.address);
      writer.varint(message.nackMs);
      return;
    case 'nack':
  }
}

function encodeUpdate(writer: ByteWriter, message: OfKind<UpdateKind>): void {
  switch (message.kind) {
    case 'alive':
    case 'record':
      writeRecord(writer, message.life, message.incarnation);
      return;
    case 'suspect':
    case 'failed':
      writeAccusation(writer, message);
      if (message.kind === 'suspect') writer.u8(message.refused ? 1 : 0);
      return;
    case 'left':
      writeId(writer, message.name, message.epoch);
      writer.varint(message.incarnation);
  }
}

function encodeTable(writer: ByteWriter, message: OfKind<TableKind>): void {
  switch (message.kind) {
    case 'join':
      writer.u32(message.nonce);
      writeRecord(writer, message.life, message.incarnation);
      return;
    case 'welcome':
      writer.u32(message.nonce);
      writer.varint(message.count);
      writer.u32(message.hash);
      writeKnown(writer, message.known);
      return;
    case 'sync':
      writer.u8(message.bits);
      for (const hash of message.leaves) writer.u32(hash);
      return;
    case 'sync-end':
      writer.varint(message.count);
      writer.u32(message.hash);
      writer.u8(message.truncated ? 1 : 0);
      return;
    case 'metadata-wanted':
    case 'metadata':
      writeId(writer, message.name, message.epoch);
      writer.varint(message.version);
      writer.varint(message.offset);
      if (message.kind === 'metadata') writer.block(message.bytes);
      return;
    case 'pad':
      for (let index = 0; index < message.bytes; index += 1) writer.u8(0);
  }
}

function decodeProbe(kind: ProbeKind, reader: ByteReader): SwimMessage {
  const seq = reader.varint();
  switch (kind) {
    case 'ping':
    case 'gone':
      return { kind, seq, name: readName(reader), epoch: readEpoch(reader) };
    case 'ack': {
      const head = { count: reader.varint(), hash: reader.u32(), lagMs: reader.varint() };
      return { kind, seq, ...head, tables: readTables(reader) };
    }
    case 'ask': {
      const target = {
        name: readName(reader),
        epoch: readEpoch(reader),
        address: readAddress(reader),
      };
      return { kind, seq, ...target, nackMs: reader.varint() };
    }
    case 'nack':
      return { kind, seq };
    default:
      return unreachable(kind);
  }
}

function decodeUpdate(kind: UpdateKind, reader: ByteReader): SwimMessage {
  switch (kind) {
    case 'alive':
    case 'record': {
      const { life, incarnation } = readRecord(reader);
      return { kind, life, incarnation };
    }
    case 'suspect': {
      const { name, epoch, incarnation, from } = readAccusation(reader);
      return { kind, name, epoch, incarnation, from, refused: (reader.u8() & 1) === 1 };
    }
    case 'failed': {
      const { name, epoch, incarnation, from } = readAccusation(reader);
      return { kind, name, epoch, incarnation, from };
    }
    case 'left':
      return {
        kind,
        name: readName(reader),
        epoch: readEpoch(reader),
        incarnation: readIncarnation(reader),
      };
    default:
      return unreachable(kind);
  }
}

function decodeUser(kind: UserKind, reader: ByteReader): SwimMessage {
  const origin =
    kind === 'spread'
      ? { kind, name: readName(reader), epoch: readEpoch(reader), number: reader.varint() }
      : ({ kind } as const);
  return { ...origin, topic: reader.text(spreadTopicBytesMax), bytes: reader.block(spreadBytesMax) };
}

function decodeProject(reader: ByteReader): SwimMessage {
  return { kind: 'project', project: Array.from({ length: reader.u8() }, () => reader.u32()) };
}

function decodeTable(kind: TableKind, reader: ByteReader): SwimMessage | undefined {
  switch (kind) {
    case 'join':
      return { kind, nonce: reader.u32(), ...readRecord(reader) };
    case 'welcome':
      return {
        kind,
        nonce: reader.u32(),
        count: reader.varint(),
        hash: reader.u32(),
        known: readKnown(reader),
      };
    case 'sync':
      return readSync(reader);
    case 'sync-end':
      return {
        kind,
        count: reader.varint(),
        hash: reader.u32(),
        truncated: (reader.u8() & 1) === 1,
      };
    case 'metadata-wanted':
    case 'metadata': {
      const id = { name: readName(reader), epoch: readEpoch(reader) };
      const range = { version: readIncarnation(reader), offset: reader.varint() };
      if (kind === 'metadata-wanted') return { kind, ...id, ...range };
      return { kind, ...id, ...range, bytes: reader.block(memberMetadataBytesMax) };
    }
    case 'pad':
      return { kind, bytes: reader.remaining };
    default:
      return unreachable(kind);
  }
}
