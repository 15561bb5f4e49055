/**
 * Reads Kafka's record batches, version 2. The client library is not used for this, because it cannot read Java's
 * snappy framing, checks no CRC, and does not limit the decoded size.
 */
import { ByteReader } from '../../../../base/bytes.ts';
import { ClusterError } from '../../../../base/errors.ts';
import { codecNames, decompress } from './codecs.ts';
import type { Kafka } from './kafka-client.ts';
import { batchHeadBytes } from './record-batch.ts';

/** A batch whose records are not decoded yet. */
export interface FetchedBatch {
  readonly firstOffset: bigint;
  /** The offset after the batch. It can be beyond its last record, because compaction may have removed records. */
  readonly nextOffset: bigint;
  readonly producerId: bigint;
  readonly isTransactional: boolean;
  /** True for a control batch, which marks the end of a transaction. */
  readonly isControl: boolean;
  /** The compression codec, or `undefined` for a number that Kafka 4 does not define. */
  readonly codec: (typeof codecNames)[number] | undefined;
  readonly bytes: Buffer;
}

export interface FetchedRecord {
  readonly offset: bigint;
  /** Size of the record in the decoded batch, in bytes. */
  readonly size: number;
  readonly key: Uint8Array | undefined;
  readonly value: Uint8Array | undefined;
  readonly headers: readonly (readonly [name: Uint8Array | undefined, value: Uint8Array | undefined])[];
}

/** Size of the offset and the length at the start of a batch. */
const prefixBytes = 12;
const versionAt = 16;
/**
 * Maximum number of headers of a record. An empty header has two bytes on the wire, but needs about a hundred in
 * memory.
 */
const headersMax = 100_000;

/** Yields the complete batches in the response for one partition, which may end with a partial batch. */
export function* splitBatches(kafka: Kafka, all: Buffer): Generator<FetchedBatch> {
  for (let at = 0; at + prefixBytes <= all.length;) {
    const end = at + prefixBytes + all.readUInt32BE(at + 8);
    if (end > all.length) break;
    yield readHead(kafka, all.subarray(at, end));
    at = end;
  }
}

/**
 * Validates a batch and reads its header. The CRC is at byte 17, the attributes at 21, the offset delta of the last
 * record at 23, the producer id at 43, and the record count at 57.
 */
function readHead(kafka: Kafka, bytes: Buffer): FetchedBatch {
  const firstOffset = bytes.readBigInt64BE(0);
  if ((bytes[versionAt] ?? 2) < 2) {
    throw new ClusterError('protocol', `offset ${firstOffset} has the format of Kafka 0.10 or earlier`);
  }
  const isIntact =
    bytes.length >= batchHeadBytes &&
    bytes[versionAt] === 2 &&
    bytes.readUInt32BE(17) === kafka.crc32c(bytes.subarray(21)) >>> 0;
  if (!isIntact) throw new ClusterError('protocol', `the batch at offset ${firstOffset} is damaged`);
  const attributes = bytes.readUInt16BE(21);
  return {
    firstOffset,
    nextOffset: firstOffset + BigInt(bytes.readUInt32BE(23) + 1),
    producerId: bytes.readBigInt64BE(43),
    isTransactional: (attributes & 0x10) !== 0,
    isControl: (attributes & 0x20) !== 0,
    codec: codecNames[attributes & 0x07],
    bytes,
  };
}

/** Decompresses a batch. Its records are parsed lazily, and a corrupt one throws when the iteration reaches it. */
export async function readRecords(
  kafka: Kafka,
  { bytes, codec, firstOffset }: FetchedBatch,
  bytesMax: number,
): Promise<Iterable<FetchedRecord>> {
  const count = bytes.readUInt32BE(57);
  if (count === 0) return [];
  if (codec === undefined) throw new ClusterError('protocol', 'its codec is unknown');
  return eachRecord(await decompress(kafka, codec, bytes.subarray(batchHeadBytes), bytesMax), count, firstOffset);
}

function* eachRecord(plain: Buffer, count: number, firstOffset: bigint): Generator<FetchedRecord> {
  const reader = new ByteReader(plain);
  for (let index = 0; index < count; index += 1) {
    const size = readCount(reader);
    const end = reader.offset + size;
    reader.skip(1);
    // Skip the timestamp delta, which may have 64 bits and is not needed.
    for (let byte = 0x80; byte >= 0x80;) byte = reader.u8();
    const offset = firstOffset + BigInt(readCount(reader));
    const key = readBytes(reader);
    const value = readBytes(reader);
    const length = readCount(reader);
    if (length > headersMax) throw new ClusterError('protocol', `offset ${offset} has ${length} headers`);
    const headers = Array.from({ length }, () => [readBytes(reader), readBytes(reader)] as const);
    if (!reader.ok || reader.offset !== end) throw new ClusterError('protocol', `its record ${index} is damaged`);
    yield { offset, size, key, value, headers };
  }
}

/** Reads a non-negative zigzag varint, which is encoded as twice its value. */
function readCount(reader: ByteReader): number {
  const zigzag = reader.varint();
  if (zigzag % 2 === 0) return zigzag / 2;
  reader.fail();
  return 0;
}

/** Reads length-prefixed bytes. A length of -1, encoded as 1, means null. */
function readBytes(reader: ByteReader): Uint8Array | undefined {
  const zigzag = reader.varint();
  if (zigzag % 2 === 0) return reader.bytes(zigzag / 2);
  if (zigzag !== 1) reader.fail();
  return undefined;
}
