import { isBytes } from '../../../../core/data.js';
import { readField } from '../../../../core/errors.js';
import {
  checkFlag,
  checkFunction,
  checkInteger,
  checkObject,
  checkOptionNames,
  optionError,
} from '../../../../core/option-checks.js';

/** No frame of a device is larger. */
export const deviceFrameBytesMax = 16_777_216;

const ways: Readonly<Record<string, (option: string, value: unknown) => void>> = {
  size: (option, value) => checkInteger(option, value, 1, deviceFrameBytesMax),
  delimiter: checkDelimiter,
  length: checkLengthField,
  measure: checkFunction,
};

/** Throws `invalid-options` unless a value is a `Framing`. */
export function checkFraming(option: string, framing: unknown): void {
  const todo = 'give exactly one of size, delimiter, length and measure, such as { size: 12 }';
  checkObject(option, todo, framing);
  checkOptionNames(framing, new Set([...Object.keys(ways), 'max']), 'frame');
  const given = Object.entries(ways).filter(([name]) => readField(framing, name) !== undefined);
  if (given.length !== 1) throw optionError(option, todo, framing);
  for (const [name, check] of given) check(`${option}.${name}`, readField(framing, name));
  const least = Number(readField(framing, 'size') ?? 1);
  checkInteger(`${option}.max`, readField(framing, 'max') ?? least, least, deviceFrameBytesMax);
}

function checkDelimiter(option: string, value: unknown): void {
  const hasLength = typeof value === 'string' || Array.isArray(value) || isBytes(value);
  if (!hasLength || value.length === 0 || value.length > 16) {
    throw optionError(option, String.raw`give 1 to 16 characters or bytes, such as "\r\n" or [0x7e]`, value);
  }
  if (typeof value !== 'string') for (const byte of value) checkInteger(option, byte, 0, 255);
  else if (/\\[nrtx0]/.test(value)) throw optionError(option, 'put an escape into double quotes', value);
}

function checkLengthField(option: string, field: unknown): void {
  const todo = 'give either bytes or digits, such as { at: 4, bytes: 2 }';
  checkObject(option, todo, field);
  checkOptionNames(field, new Set(['at', 'bytes', 'digits', 'littleEndian', 'adds']), 'frame.length');
  const [bytes, digits] = [readField(field, 'bytes'), readField(field, 'digits')];
  if ((bytes === undefined) === (digits === undefined)) throw optionError(option, todo, field);
  if (bytes === undefined) checkInteger(`${option}.digits`, digits, 1, 10);
  else checkInteger(`${option}.bytes`, bytes, 1, 4);
  checkInteger(`${option}.at`, readField(field, 'at') ?? 0, 0, 1024);
  checkInteger(`${option}.adds`, readField(field, 'adds') ?? 0, -1034, 65_536);
  checkFlag(`${option}.littleEndian`, readField(field, 'littleEndian') ?? false);
}
