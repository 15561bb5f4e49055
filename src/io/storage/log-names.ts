import { ClusterError } from '../../base/errors.ts';
import { bytesToText, isWellFormed, textToBytes } from '../../base/text.ts';

/**
 * Encodes a log name as a directory name. Users name streams, so any string must work on any file system, including a
 * case-insensitive one. Every byte except lower-case letters, digits, `.`, `_` and `-` is percent-encoded, and so is a
 * leading dot.
 */
export function logDirectoryName(name: string): string {
  const directory = Array.from(textToBytes(name), (byte, index) => {
    const isPlain = plainBytes.has(byte) && !(index === 0 && byte === dot);
    return isPlain ? String.fromCharCode(byte) : `%${byte.toString(16).padStart(2, '0')}`;
  }).join('');
  if (directory === '' || directory.length > nameLengthMax || !isWellFormed(name)) {
    throw new ClusterError(
      'invalid-options',
      `a log's name has 1 to ${nameLengthMax} characters, not '${name.slice(0, 60)}'`,
    );
  }
  return directory;
}

/** Decodes a directory name to its log name. Returns `undefined` if it is not a valid encoding. */
export function logNameOf(directory: string): string | undefined {
  if (!/^(?:[a-z0-9._-]|%[0-9a-f]{2})+$/.test(directory)) return undefined;
  const bytes: number[] = [];
  for (let index = 0; index < directory.length; index += 1) {
    if (directory[index] !== '%') {
      bytes.push(directory.charCodeAt(index));
      continue;
    }
    bytes.push(Number.parseInt(directory.slice(index + 1, index + 3), 16));
    index += 2;
  }
  const name = bytesToText(Uint8Array.from(bytes));
  return name.includes('\u{fffd}') || logDirectoryName(name) !== directory ? undefined : name;
}

const nameLengthMax = 200;
const dot = 0x2e;
const plainBytes = new Set(textToBytes('abcdefghijklmnopqrstuvwxyz0123456789._-'));
