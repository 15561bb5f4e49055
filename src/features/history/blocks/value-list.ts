import type { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import type { HistoryValue } from '../api/history-data.ts';
import { integerMax } from './integer-list.ts';
import { readNumbers, writeNumbers } from './number-list.ts';
import { readStrings, writeStrings } from './string-list.ts';

/** Values of the first byte of a list: it has only numbers, or values of mixed types. */
const onlyNumbersForm = 0;
const mixedForm = 1;

/** Stored type codes. `text` is a string, and `long` a bigint. */
const types = { false: 0, true: 1, number: 2, text: 3, long: 4 } as const;

/**
 * Writes values of any type losslessly. Unless all are numbers, it writes the type of each value, and then one list per
 * type.
 */
export function writeValues(writer: ByteWriter, values: readonly HistoryValue[]): void {
  if (values.every((value) => typeof value === 'number')) {
    writer.u8(onlyNumbersForm);
    writeNumbers(writer, values);
    return;
  }
  writer.u8(mixedForm);
  writeNumbers(writer, values.map(typeOf));
  writeNumbers(
    writer,
    values.filter((value) => typeof value === 'number'),
  );
  writeStrings(
    writer,
    values.filter((value) => typeof value === 'string'),
  );
  writeLongs(
    writer,
    values.filter((value) => typeof value === 'bigint'),
  );
}

/** Reads `count` values. Malformed input marks the reader as failed. */
export function readValues(reader: ByteReader, count: number): HistoryValue[] {
  const form = reader.u8();
  if (form === onlyNumbersForm) return readNumbers(reader, count);
  if (form !== mixedForm) reader.fail();
  const typeOfEach = readNumbers(reader, count);
  const countOf = (expected: number): number =>
    typeOfEach.reduce((sum, type) => (type === expected ? sum + 1 : sum), 0);
  const numbers = readNumbers(reader, countOf(types.number)).values();
  const strings = readStrings(reader, countOf(types.text)).values();
  const longs = readLongs(reader, countOf(types.long)).values();
  return typeOfEach.map((type) => {
    if (type === types.number) return numbers.next().value ?? 0;
    if (type === types.text) return strings.next().value ?? '';
    if (type === types.long) return longs.next().value ?? 0n;
    if (type !== types.true && type !== types.false) reader.fail();
    return type === types.true;
  });
}

function typeOf(value: HistoryValue): number {
  if (typeof value === 'boolean') return value ? types.true : types.false;
  if (typeof value === 'number') return types.number;
  return typeof value === 'string' ? types.text : types.long;
}

/**
 * Writes bigints as differences, which are small because most bigints are counters. A difference that is too large is
 * written as infinity, and the value itself follows in decimal digits.
 */
function writeLongs(writer: ByteWriter, longs: readonly bigint[]): void {
  const steps = longs.map((long, at) => {
    const step = Number(long - (longs[at - 1] ?? 0n));
    return Math.abs(step) <= integerMax ? step : Infinity;
  });
  writeNumbers(writer, steps);
  for (const [at, long] of longs.entries()) if (steps[at] === Infinity) writer.text(String(long));
}

function readLongs(reader: ByteReader, count: number): bigint[] {
  let long = 0n;
  return readNumbers(reader, count).map((step) => {
    const digits = step === Infinity ? reader.text(reader.remaining) : '';
    if (Number.isInteger(step)) long += BigInt(step);
    else if (/^-?\d+$/.test(digits)) long = BigInt(digits);
    else reader.fail();
    return long;
  });
}
