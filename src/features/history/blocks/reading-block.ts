/**
 * The stored form (a block) of the raw readings of one device in the embedded history. A column has the times and
 * values of one property.
 */
import type { ByteReader } from '../../../base/bytes.ts';
import { countBefore } from '../machine/periods.ts';
import { beginBlock, checkEnd, checkRising, endBlock, openBlock, throwCorruptBlock, takePart } from './block-frame.ts';
import { type Column, isSelected, listTimes, mergeColumns } from './columns.ts';
import { readNumbers, writeNumbers } from './number-list.ts';
import { readString, writeString } from './string-list.ts';
import { readValues, writeValues } from './value-list.ts';

/** Encodes the readings of one device. The columns share one list of times. */
export function encodeReadings(columns: readonly Column[]): Uint8Array {
  const writer = beginBlock('readings');
  const allMs = listTimes(columns);
  writer.varint(allMs.length);
  writeNumbers(writer, allMs);
  for (const { property, timesMs, values } of columns) {
    writeString(writer, property);
    const start = writer.beginBlock();
    writer.varint(timesMs.length);
    // A column that does not have all times lists the indexes of its own.
    if (timesMs.length < allMs.length) {
      writeNumbers(
        writer,
        timesMs.map((timeMs) => countBefore(allMs, timeMs)),
      );
    }
    writeValues(writer, values);
    writer.endBlock(start);
  }
  return endBlock(writer);
}

/**
 * Version of a *reference* block. It has no content, and means that the readings are in the hourly summaries of the
 * same device and day.
 */
const referenceVersion = 2;

/**
 * Encodes a reference block. It is stored instead of the readings if they are so few that the hourly summaries from
 * `encodeCompleteHours` contain them all.
 */
export function encodeReference(): Uint8Array {
  return endBlock(beginBlock('readings', referenceVersion));
}

/** Whether a block was written by `encodeReference`. Throws `damaged`. */
export function isReference(block: Uint8Array): boolean {
  if (block[0] !== referenceVersion) return false;
  checkEnd(openBlock(block, 'readings'));
  return true;
}

/** Decodes the columns that `paths` selects, and skips the others. Throws `damaged` or `incompatible`. */
export function decodeReadings(block: Uint8Array, paths?: readonly string[]): Column[] {
  const reader = openBlock(block, 'readings');
  const allMs = readNumbers(reader, reader.varint());
  checkRising(allMs);
  const columns: Column[] = [];
  let previousProperty: string | undefined;
  while (reader.remaining > 0) {
    const property = readString(reader);
    const part = takePart(reader, block);
    if (previousProperty !== undefined && property <= previousProperty) throwCorruptBlock('its columns are not sorted');
    previousProperty = property;
    if (isSelected(property, paths)) columns.push(readColumn(part, property, allMs));
  }
  checkEnd(reader);
  return columns;
}

/** Merges blocks of one device. For the same property and time, the later block wins. */
export function mergeReadings(blocks: readonly Uint8Array[]): Uint8Array {
  return encodeReadings(mergeColumns(blocks.map((block) => decodeReadings(block))));
}

function readColumn(part: ByteReader, property: string, allMs: readonly number[]): Column {
  const count = part.varint();
  if (count === 0 || count > allMs.length) throwCorruptBlock('a column has a wrong length');
  const timesMs = count === allMs.length ? allMs : readNumbers(part, count).map((at) => allMs[at] ?? Number.NaN);
  if (timesMs !== allMs) checkRising(timesMs);
  const values = readValues(part, count);
  checkEnd(part);
  return { property, timesMs, values };
}
