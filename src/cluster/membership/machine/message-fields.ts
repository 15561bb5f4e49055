import type { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { isNodeName } from '../../../base/ids.ts';
import { memberMetadataBytesMax, nodeNameBytesMax } from '../../../base/limits.ts';
import type { MemberStatus } from '../api.ts';
import type { MemberGeneration } from './catalogue.ts';
import { leafBitsMax } from './member-table.ts';
import type { Accusation, KnownGeneration, NumberedDigest, SyncMessage } from './messages.ts';

/**
 * Encoding of the fields that several SWIM gossip messages share. A value out of range makes the reader fail, so that
 * the message counts as malformed.
 *
 * An epoch identifies one run (generation) of a node, and an incarnation is that node's update counter within the run.
 */

/** Highest incarnation. A member that reaches it starts a new epoch. Only forged messages get there. */
export const incarnationMax = 0x7fff_ffff;

/** Maximum number of attached tables: replicated tables, such as that of services, whose digests an ack carries. */
export const attachedTablesMax = 16;

/** Longest `host:port`: a DNS name of 253 bytes, brackets and a port. */
const addressBytesMax = 261;

export function writeId(writer: ByteWriter, name: string, epoch: number): void {
  writer.text(name);
  writeEpoch(writer, epoch);
}

/** Writes an epoch in seven bytes, which hold any safe integer. A varint would not be shorter. */
export function writeEpoch(writer: ByteWriter, epoch: number): void {
  writer.u24(Math.floor(epoch / 0x1_0000_0000));
  writer.u32(epoch >>> 0);
}

/** Reads what `writeEpoch` wrote. A larger number makes the reader fail. */
export function readEpoch(reader: ByteReader): number {
  const epoch = reader.u24() * 0x1_0000_0000 + reader.u32();
  if (epoch > Number.MAX_SAFE_INTEGER) failReader(reader);
  return epoch;
}

/** Reads a node name. Anything else makes the reader fail. */
export function readName(reader: ByteReader): string {
  const name = reader.text(nodeNameBytesMax);
  if (!isNodeName(name)) failReader(reader);
  return name;
}

/** Reads `host:port`. Anything else makes the reader fail. */
export function readAddress(reader: ByteReader): string {
  const address = reader.text(addressBytesMax);
  if (!/^[\x21-\x7e]+:\d{1,5}$/.test(address)) failReader(reader);
  return address;
}

/** Reads an incarnation. A value above `incarnationMax` makes the reader fail. */
export function readIncarnation(reader: ByteReader): number {
  const incarnation = reader.varint();
  if (incarnation > incarnationMax) failReader(reader);
  return incarnation;
}

/** Reads the fields that `failed` and `suspect` share. */
export function readAccusation(reader: ByteReader): Accusation {
  return {
    name: readName(reader),
    epoch: readEpoch(reader),
    incarnation: readIncarnation(reader),
    from: readName(reader),
  };
}

/** Writes the fields that `failed` and `suspect` share. */
export function writeAccusation(writer: ByteWriter, accusation: Accusation): void {
  writeId(writer, accusation.name, accusation.epoch);
  writer.varint(accusation.incarnation);
  writer.text(accusation.from);
}

/**
 * Writes a member's generation with its incarnation. `wireMin` and `wireMax` are the range of protocol versions that
 * the member reads.
 */
export function writeRecord(writer: ByteWriter, generation: MemberGeneration, incarnation: number): void {
  writeId(writer, generation.name, generation.epoch);
  writer.varint(incarnation);
  writer.text(generation.address);
  writer.u8(generation.wireMin);
  writer.u8(generation.wireMax);
  writer.varint(generation.metadataVersion);
  // Version 0 means that the member has no metadata, so the hash and length are omitted.
  if (generation.metadataVersion === 0) return;
  writer.u32(generation.metadataHash);
  writer.varint(generation.metadataBytes);
}

/** Reads what `writeRecord` wrote. The generation is returned as `life`. */
export function readRecord(reader: ByteReader): { life: MemberGeneration; incarnation: number } {
  const name = readName(reader);
  const epoch = readEpoch(reader);
  const incarnation = readIncarnation(reader);
  const address = readAddress(reader);
  const wireMin = reader.u8();
  const wireMax = reader.u8();
  const metadataVersion = readIncarnation(reader);
  const metadataHash = metadataVersion === 0 ? 0 : reader.u32();
  const metadataBytes = metadataVersion === 0 ? 0 : reader.varint();
  if (metadataBytes > memberMetadataBytesMax || metadataVersion > incarnation || wireMin > wireMax) failReader(reader);
  return {
    life: { name, epoch, address, wireMin, wireMax, metadataVersion, metadataHash, metadataBytes },
    incarnation,
  };
}

/** Writes the digests of attached tables. */
export function writeTables(writer: ByteWriter, tables: readonly NumberedDigest[]): void {
  writer.u8(tables.length);
  for (const digest of tables) {
    writer.u16(digest.table);
    writer.varint(digest.revision);
    writer.u32(digest.hash);
  }
}

/** Reads what `writeTables` wrote. */
export function readTables(reader: ByteReader): readonly NumberedDigest[] {
  const count = reader.u8();
  if (count === 0) return noTables;
  if (count > attachedTablesMax) failReader(reader);
  const tables: NumberedDigest[] = [];
  for (let remaining = count; remaining > 0 && reader.ok; remaining -= 1) {
    tables.push({ table: reader.u16(), revision: reader.varint(), hash: reader.u32() });
  }
  return tables;
}

const noTables: readonly NumberedDigest[] = [];
const statuses: readonly MemberStatus[] = ['alive', 'suspect', 'failed', 'left'];

/**
 * Writes the `known` field of a `welcome`: the responder's entry for the name of a joining node. A status byte of 0
 * means that it has no entry.
 */
export function writeKnown(writer: ByteWriter, known: KnownGeneration | undefined): void {
  writer.u8(known === undefined ? 0 : 1 + statuses.indexOf(known.status));
  if (known === undefined) return;
  writeEpoch(writer, known.epoch);
  writer.varint(known.incarnation);
  writer.text(known.address);
}

/** Reads what `writeKnown` wrote. */
export function readKnown(reader: ByteReader): KnownGeneration | undefined {
  const code = reader.u8();
  if (code === 0) return undefined;
  const status = statuses[code - 1];
  if (status === undefined) {
    failReader(reader);
    return undefined;
  }
  return {
    status,
    epoch: readEpoch(reader),
    incarnation: readIncarnation(reader),
    address: readAddress(reader),
  };
}

/**
 * Reads a `sync` request, which has 2^`bits` hashes of four bytes, one for each group of members (leaf). Returns
 * `undefined` if it is malformed.
 */
export function readSync(reader: ByteReader): SyncMessage | undefined {
  const bits = reader.u8();
  if (bits > leafBitsMax || reader.remaining < 4 << bits) return undefined;
  const leaves: number[] = [];
  for (let remaining = 1 << bits; remaining > 0; remaining -= 1) leaves.push(reader.u32());
  return { kind: 'sync', bits, leaves };
}

/** Puts the reader into its failed state by reading past the end. */
function failReader(reader: ByteReader): void {
  reader.bytes(reader.remaining + 1);
}
