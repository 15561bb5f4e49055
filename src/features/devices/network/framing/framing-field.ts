import { isBytes } from '../../../../base/data.ts';
import { optionError } from '../../../../base/option-checks.ts';
import {
  boolean,
  bytes,
  callback,
  converted,
  count,
  either,
  fields,
  list,
  size,
  text,
} from '../../../../config/kinds.ts';
import type { Framing } from '../../api/device.ts';

/** Upper limit on the size of any frame of a device. */
export const deviceFrameBytesMax = 16_777_216;

/** A string, or bytes. */
export const textOrBytes = either([text(), list(count({ min: 0, max: 255 })), bytes()], {
  expected: String.raw`a string or bytes, such as "\r\n" or [0x7e]`,
});

const delimiter = converted(textOrBytes, (parsed, { value }) => {
  // Reject a bare number: in a file, `0x7e` would be read as a string of four characters.
  const isStringOrBytes = typeof value === 'string' || Array.isArray(value) || isBytes(value);
  if (!isStringOrBytes || parsed.length === 0 || parsed.length > 16) {
    throw new Error(String.raw`give 1 to 16 characters or bytes, such as "\r\n" or [0x7e]`);
  }
  // A literal backslash means that an escape was written without the double quotes that YAML needs for it.
  if (typeof parsed === 'string' && /\\[nrtx0]/.test(parsed)) throw new Error('put an escape into double quotes');
  return parsed;
});

const lengthFields = fields({
  /** The offset of the length field, in bytes. @defaultValue 0 */
  at: count({ min: 0, max: 1024, takesNull: true }),
  /** The size of a binary field. */
  bytes: count({ max: 4 }),
  /** The size of a field that is decimal text. */
  digits: count({ max: 10 }),
  /** The lowest byte comes first. @defaultValue false */
  littleEndian: boolean({ takesNull: true }),
  /**
   * A correction added to the length: positive for a checksum that the length leaves out; negative if the length counts
   * the header.
   * @defaultValue 0
   */
  adds: count({ min: -1034, max: 65_536, takesNull: true }),
});

const length = converted(lengthFields, (parsed) => {
  if ((parsed.bytes === undefined) !== (parsed.digits === undefined)) return parsed;
  throw new Error('give either bytes or digits, such as { at: 4, bytes: 2 }');
});

const framingFields = fields({
  /** Each frame has this size. */
  size: size({ max: deviceFrameBytesMax }),
  /** Ends each frame, and is not part of it. Frames to the device get it too. Empty frames are skipped. */
  delimiter,
  /** A field of each frame has its length. The frame has `at + bytes + length + adds` bytes. */
  length,
  /**
   * Returns the size of the frame that the bytes begin with, or `undefined` if it needs more of them. It throws to end
   * the connection.
   */
  measure: callback<NonNullable<Framing['measure']>>(),
  /** Each frame begins with these bytes. Others between frames, such as the heartbeat of a modem, are skipped. */
  start: delimiter,
  /** Maximum frame size. A larger frame closes the connection. @defaultValue `messageMax` of the listener */
  max: size({ max: deviceFrameBytesMax, takesNull: true }),
});

/** How a stream of bytes is cut into frames. */
export const framingField = converted(framingFields, (parsed): Framing => {
  const { max, ...methods } = parsed;
  if (Object.keys(methods).filter((method) => method !== 'start').length !== 1) {
    throw new Error('give exactly one of size, delimiter, length and measure, such as { size: 12 }');
  }
  if (max === undefined || max >= (parsed.size ?? 1)) return parsed;
  throw optionError('frame.max', 'give at least the size', max);
});
