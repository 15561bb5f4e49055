/**
 * The layout of a placement role in the state store. A *role* is one kind of keys, which are grouped into *slots*. A
 * role has one table of heads, one of values that are the same in every slot, and two record tables for each slot: its
 * *sides* 0 and 1, so that it can be rewritten atomically. `docs/reference/formats.md` describes the bytes.
 */
import { BytePool } from '../../../base/byte-pool.ts';
import { ByteReader, ByteWriter, emptyBytes } from '../../../base/bytes.ts';
import { ClusterError } from '../../../base/errors.ts';
import { nodeNameBytesMax } from '../../../base/limits.ts';
import { headTableOf } from '../api/stored-roles.ts';
import type { History } from '../machine/history.ts';
import { readHistory, readTerm, writeHistory, writeTerm } from '../machine/placement-wire.ts';
import type { StoredRecord } from '../machine/record-memory.ts';

/** The stored metadata of a role as a whole. */
export interface RoleMetadata {
  readonly slots: number;
  /** The version of the record format, as declared by the code that defines the role. */
  readonly format: number;
  /** The other nodes that may have records. */
  readonly members: readonly string[];
}

/**
 * The head of a slot: which of its two record tables is in use, and its *history*, a summary of the changes that its
 * records contain.
 */
export interface SlotHead {
  readonly side: number;
  readonly history: History;
}

/** A head as it was read. It has no checksum if its history is empty, or if an earlier release stored it. */
export interface StoredHead extends SlotHead {
  readonly checksum: number | undefined;
}

/** The key of `RoleMetadata`. */
export const metadataKey = 'role';

/** A key that is present while the role is *strict*, the mode in which the registry records the owners of its slots. */
export const strictKey = 'strict';

/** Names the tables of one role, and encodes and decodes their values. Decoding throws `incompatible`. */
export class StoredFormat {
  /**
   * The table with the role's metadata, and for each slot the keys `hSLOT` (head) and `nSLOT` (last number and
   * checksum).
   */
  readonly headTable: string;
  readonly sharedTable: string;
  readonly #role: string;
  readonly #writer = new ByteWriter(256);

  constructor(role: string) {
    this.#role = role;
    this.headTable = headTableOf(role);
    this.sharedTable = `placement/shared/${role}`;
  }

  recordTable(slot: number, side: number): string {
    return `placement/${slot}.${side}/${this.#role}`;
  }

  /** False for a table that certainly does not belong to this role. */
  isOwnTable(table: string): boolean {
    return table.endsWith(`/${this.#role}`);
  }

  writeMetadata({ slots, format, members }: RoleMetadata): Uint8Array {
    const writer = this.#begin();
    writer.u8(storedVersion);
    writer.varint(slots);
    writer.varint(format);
    for (const member of members) writer.text(member);
    return writer.take();
  }

  readMetadata(bytes: Uint8Array): RoleMetadata {
    const reader = new ByteReader(bytes);
    if (reader.u8() !== storedVersion) reader.fail();
    const metadata = { slots: reader.varint(), format: reader.varint(), members: [] as string[] };
    while (reader.ok && reader.remaining > 0) metadata.members.push(reader.text(nodeNameBytesMax));
    return this.#checked(reader, metadata);
  }

  writeHead({ side, history }: SlotHead): Uint8Array {
    const writer = this.#begin();
    writer.u8(side);
    writeHistory(writer, history);
    return writer.take();
  }

  /** Encodes the value of `nSLOT`. It changes with every write, so it is stored apart from the larger head. */
  writeNumber(number: number, checksum: number): Uint8Array {
    const writer = this.#begin();
    writer.varint(number);
    writer.varint(checksum);
    return writer.take();
  }

  readHead(bytes: Uint8Array, numberBytes: Uint8Array | undefined): StoredHead {
    const reader = new ByteReader(bytes);
    const { side, history } = this.#checked(reader, { side: reader.u8(), history: readHistory(reader) });
    if (numberBytes === undefined || history.newest === undefined) return { side, history, checksum: undefined };
    const numberReader = new ByteReader(numberBytes);
    const number = numberReader.varint();
    const checksum = numberReader.remaining > 0 ? numberReader.varint() : undefined;
    return this.#checked(numberReader, { side, history: history.with(history.newest.term, number), checksum });
  }

  /** Encodes a record. The value of a shared record is omitted, because it is stored in `sharedTable`. */
  writeRecord(record: StoredRecord, isShared: boolean): Uint8Array {
    const value = isShared ? emptyBytes : record.value;
    const writer = recordPool.begin(recordHeadBytesMax + value.length);
    writer.u8(isShared ? 1 : 0);
    writeTerm(writer, record.term);
    writer.varint(record.number);
    writer.bytes(value);
    return recordPool.end();
  }

  isShared(record: Uint8Array | undefined): boolean {
    return record?.[0] === 1;
  }

  /**
   * Decodes a record. `shared` is its value from `sharedTable`, and must be given exactly if the record is marked as
   * shared.
   */
  readRecord(bytes: Uint8Array, shared: Uint8Array | undefined): StoredRecord {
    const reader = new ByteReader(bytes);
    if (reader.u8() !== (shared === undefined ? 0 : 1)) reader.fail();
    return this.#checked(reader, { term: readTerm(reader), number: reader.varint(), value: shared ?? reader.rest() });
  }

  #begin(): ByteWriter {
    this.#writer.reset();
    return this.#writer;
  }

  #checked<T>(reader: ByteReader, value: T): T {
    if (reader.ok) return value;
    const message = `this release cannot read role ${this.#role} in the data directory: use the release that wrote it, or an empty directory`;
    throw new ClusterError('incompatible', message);
  }
}

const storedVersion = 1;

/**
 * Pooled buffers for encoded records, which the state store copies anyway. While V8 is collecting garbage, each new
 * buffer would cost milliseconds.
 */
const recordPool = new BytePool();
const recordHeadBytesMax = 3 * nodeNameBytesMax + 64;
