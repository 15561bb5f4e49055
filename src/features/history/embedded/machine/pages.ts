/**
 * The binary format of the tables of an embedded history, as specified in docs/reference/formats.md. A *block* is
 * encoded data of one key: a day and a device. A *page* is a stream record with several blocks. A table is a series of
 * pages in key order, and its *index* lists them.
 */
import { ByteReader, ByteWriter } from '../../../../base/bytes.ts';
import { ClusterError } from '../../../../base/errors.ts';
import { type BlockKey, compareKeys, dayMs } from './manifest.ts';

/** Encoded data of one key. Consecutive blocks with the same key are in time order. */
export interface Block extends BlockKey {
  readonly firstMs: number;
  readonly lastMs: number;
  readonly bytes: Uint8Array;
}

/** The index entry of a page. All blocks of a page have the same day, and `device` is that of its last block. */
export interface PageRef extends BlockKey {
  readonly firstDevice: string;
  readonly firstMs: number;
  readonly lastMs: number;
  readonly sequence: number;
  readonly bytes: number;
}

/** Maximum size of a block. It must fit into a stream record together with a nearly full page. */
export const blockBytesMax: number = 15 * 1024 * 1024;
const nameBytesMax = 65_536;
const pageFormat = 1;
const indexFormat = 2;

/** Encodes sorted blocks of one day as a page. */
export function blocksToPage(blocks: readonly Block[]): Uint8Array {
  const writer = new ByteWriter(blocks.reduce((sum, { bytes, device }) => sum + bytes.length + device.length + 16, 1));
  writer.u8(pageFormat);
  let previousDevice = '';
  for (const block of blocks) {
    writeName(writer, block.device, previousDevice);
    writeTimes(writer, block);
    writer.block(block.bytes);
    previousDevice = block.device;
  }
  return writer.view();
}

/** Decodes a page. The blocks are views into `bytes`. Throws `damaged`. */
export function pageToBlocks(bytes: Uint8Array, day: number): readonly Block[] {
  const reader = new ByteReader(bytes);
  if (reader.u8() !== pageFormat) reader.fail();
  const blocks: Block[] = [];
  let device = '';
  while (reader.ok && reader.remaining > 0) {
    device = readName(reader, device);
    const firstMs = day * dayMs + reader.varint();
    blocks.push({ day, device, firstMs, lastMs: firstMs + reader.varint(), bytes: reader.block(blockBytesMax) });
  }
  if (!reader.ok) throw new ClusterError('damaged', 'a page of a history is malformed');
  return blocks;
}

/** Writes the index of a table. */
export function refsToIndex(refs: readonly PageRef[]): Uint8Array {
  const writer = new ByteWriter();
  writer.u8(indexFormat);
  let previousDevice = '';
  for (const ref of refs) {
    // The day is zigzag-encoded, because it can be negative.
    writer.varint(ref.day < 0 ? -2 * ref.day - 1 : 2 * ref.day);
    writeName(writer, ref.firstDevice, previousDevice);
    writeName(writer, ref.device, ref.firstDevice);
    writeTimes(writer, ref);
    writer.varint(ref.sequence);
    writer.varint(ref.bytes);
    previousDevice = ref.device;
  }
  return writer.view();
}

/** Reads the index of a table. Throws `damaged`. */
export function indexToRefs(bytes: Uint8Array): readonly PageRef[] {
  const reader = new ByteReader(bytes);
  if (reader.u8() !== indexFormat) reader.fail();
  const refs: PageRef[] = [];
  let device = '';
  while (reader.ok && reader.remaining > 0) {
    const zigzag = reader.varint();
    const day = zigzag % 2 === 0 ? zigzag / 2 : -(zigzag + 1) / 2;
    const firstDevice = readName(reader, device);
    device = readName(reader, firstDevice);
    const firstMs = day * dayMs + reader.varint();
    const lastMs = firstMs + reader.varint();
    refs.push({ day, device, firstDevice, firstMs, lastMs, sequence: reader.varint(), bytes: reader.varint() });
  }
  if (!reader.ok) throw new ClusterError('damaged', 'an index of a history is malformed');
  return refs;
}

/** Returns the index of the first item that is not before `key`, or the length if there is none. */
export function findKey(items: readonly BlockKey[], key: BlockKey): number {
  return findFirst(items, (item) => compareKeys(item, key) >= 0);
}

/** Binary search for the index of the first item for which `isReached` holds. It must hold for all later items too. */
export function findFirst<Item>(items: readonly Item[], isReached: (item: Item) => boolean): number {
  let [low, high] = [0, items.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    const item = items[middle];
    if (item === undefined || isReached(item)) high = middle;
    else low = middle + 1;
  }
  return low;
}

function writeTimes(writer: ByteWriter, { day, firstMs, lastMs }: Omit<Block, 'bytes'>): void {
  writer.varint(firstMs - day * dayMs);
  writer.varint(lastMs - firstMs);
}

/**
 * Writes a name with prefix compression against the previous one. Only ASCII is shared, so that no surrogate pair is
 * split.
 */
function writeName(writer: ByteWriter, name: string, previousName: string): void {
  let shared = 0;
  while (name.charCodeAt(shared) < 0x80 && name.charCodeAt(shared) === previousName.charCodeAt(shared)) shared += 1;
  writer.varint(shared);
  writer.text(name.slice(shared));
}

function readName(reader: ByteReader, previousName: string): string {
  return previousName.slice(0, reader.varint()) + reader.text(nameBytesMax);
}
