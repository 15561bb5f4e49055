/** Compresses and decompresses the records of a Kafka record batch. */
import { promisify } from 'node:util';
import zlib from 'node:zlib';
import type { CompressionAlgorithmValue } from '@platformatic/kafka';
import { ByteReader } from '../../../../base/bytes.ts';
import { ClusterError, errorText, readField } from '../../../../base/errors.ts';
import { toBuffer } from '../clients.ts';
import { readLz4Frame } from '../lz4-frame.ts';
import type { Kafka } from './kafka-client.ts';

/** The codecs, indexed by their number in the attributes of a batch. */
export const codecNames: readonly CompressionAlgorithmValue[] = ['none', 'gzip', 'snappy', 'lz4', 'zstd'];

/**
 * The magic bytes of snappy-java's framing. They are followed by its version, and the oldest version that can read the
 * blocks.
 */
const snappyMagic = Buffer.from('\x82SNAPPY\0', 'latin1');
const snappyHeadBytes = 16;

/** Compresses records. Snappy is written as one raw block, as librdkafka does. Java can read that too. */
export function compress(kafka: Kafka, codec: CompressionAlgorithmValue, plain: Buffer): Buffer {
  return kafka.compressionsAlgorithms[codec].compressSync(plain);
}

/** Decompresses records. Rejects with `too-large` before it has used much more memory than `bytesMax`. */
export async function decompress(
  kafka: Kafka,
  codec: CompressionAlgorithmValue,
  packed: Buffer,
  bytesMax: number,
): Promise<Buffer> {
  if (codec === 'none') return packed;
  if (codec === 'snappy') return decodeSnappy(kafka, packed, bytesMax);
  if (codec === 'lz4') return decodeLz4(packed, bytesMax);
  const decode = codec === 'gzip' ? promisify(zlib.gunzip) : promisify(zlib.zstdDecompress);
  return decode(packed, { maxOutputLength: bytesMax }).catch((error: unknown) => {
    throw readField(error, 'code') === 'ERR_BUFFER_TOO_LARGE' ? tooLarge(bytesMax) : error;
  });
}

function decodeLz4(packed: Buffer, bytesMax: number): Buffer {
  try {
    return toBuffer(readLz4Frame(packed, bytesMax));
  } catch (error) {
    throw errorText(error).includes('larger than') ? tooLarge(bytesMax) : error;
  }
}

function decodeSnappy(kafka: Kafka, packed: Buffer, bytesMax: number): Buffer {
  const blocks = hasSnappyMagic(packed, 0) ? findSnappyBlocks(packed) : [packed];
  // A block begins with its decoded size, which the decoder enforces.
  const size = blocks.reduce((sum, block) => sum + new ByteReader(block).varint(), 0);
  if (size > bytesMax) throw tooLarge(bytesMax);
  try {
    return Buffer.concat(blocks.map((block) => kafka.compressionsAlgorithms.snappy.decompressSync(block)));
  } catch (cause) {
    // The decoder's own message is only "unreachable", from WebAssembly.
    throw new ClusterError('protocol', 'a block is damaged', { cause });
  }
}

function findSnappyBlocks(packed: Buffer): Buffer[] {
  const blocks: Buffer[] = [];
  const reader = new ByteReader(packed);
  while (reader.ok && reader.remaining > 0) {
    // Several streams may be concatenated, each with its own header.
    if (hasSnappyMagic(packed, reader.offset)) reader.skip(snappyHeadBytes);
    else blocks.push(toBuffer(reader.bytes(reader.u32())));
  }
  if (!reader.ok) throw new ClusterError('protocol', 'a block is cut off');
  return blocks;
}

function hasSnappyMagic(packed: Buffer, at: number): boolean {
  return snappyMagic.equals(packed.subarray(at, at + snappyMagic.length));
}

function tooLarge(bytesMax: number): ClusterError {
  return new ClusterError('too-large', `it has more than ${bytesMax} bytes`);
}
