import { errorText } from '../../../base/errors.ts';
import { createMsgpackCodec } from '../../../io/codec/msgpack-codec.ts';
import type { HistoryEntry, HistoryEntryKind } from '../api/history-data.ts';
import { beginBlock, checkEnd, endBlock, openBlock, throwCorruptBlock } from './block-frame.ts';
import { readNumbers, writeNumbers } from './number-list.ts';
import { readStrings, writeStrings } from './string-list.ts';

/** A kind is stored as its index in this list, so the order must not change. */
const kinds: readonly HistoryEntryKind[] = ['event', 'command', 'connection', 'alarm'];

const codec = createMsgpackCodec({ codeGeneration: false });

/**
 * Encodes timeline entries of any devices, preserving their order. A value that cannot be encoded is stored as
 * `{ notStored: REASON }`.
 */
export function encodeEntries(entries: readonly HistoryEntry[]): Uint8Array {
  const writer = beginBlock('entries');
  writer.varint(entries.length);
  writeNumbers(
    writer,
    entries.map(({ timeMs }) => timeMs),
  );
  writeNumbers(
    writer,
    entries.map(({ kind }) => kinds.indexOf(kind)),
  );
  writeStrings(
    writer,
    entries.map(({ device }) => device),
  );
  writeStrings(
    writer,
    entries.map(({ name }) => name),
  );
  for (const { value } of entries) writer.block(encodeValue(value));
  return endBlock(writer);
}

/** Throws `damaged` or `incompatible`. */
export function decodeEntries(block: Uint8Array): HistoryEntry[] {
  const reader = openBlock(block, 'entries');
  const count = reader.varint();
  const timesMs = readNumbers(reader, count);
  const kindOfEach = readNumbers(reader, count);
  const devices = readStrings(reader, count);
  const names = readStrings(reader, count);
  const entries = timesMs.map((timeMs, at) => ({
    device: devices[at] ?? '',
    timeMs,
    kind: kinds[kindOfEach[at] ?? -1] ?? throwCorruptBlock('an entry has an unknown kind'),
    name: names[at] ?? '',
    value: decodeValue(reader.block(reader.remaining)),
  }));
  checkEnd(reader);
  return entries;
}

function encodeValue(value: unknown): Uint8Array {
  try {
    return codec.encode(value);
  } catch (error) {
    // One value that is nested too deeply must not stop the compaction of all others.
    return codec.encode({ notStored: errorText(error) });
  }
}

function decodeValue(bytes: Uint8Array): unknown {
  try {
    return codec.decode(bytes);
  } catch (error) {
    return throwCorruptBlock(errorText(error));
  }
}
