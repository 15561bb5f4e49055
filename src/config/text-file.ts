import { bytesToText, createTextDecoder, utf8Length } from '../base/text.ts';

/** The text of a file, or the position of the first byte that is not text. Lines and columns begin at 1. */
export type FileText =
  | { readonly kind: 'text'; readonly text: string }
  | {
      readonly kind: 'unreadable';
      readonly line: number;
      readonly column: number;
      readonly expected: string;
      readonly found: string;
    };

/**
 * Reads a file that a person saved with any editor: UTF-8 and UTF-16, with or without a byte order mark. Older
 * encodings look alike, so a file in one of them is refused instead of guessed.
 */
export function decodeTextFile(bytes: Uint8Array): FileText {
  const { encoding, mark } = detectEncoding(bytes);
  if (encoding === 'utf-32') return { kind: 'unreadable', line: 1, column: 1, expected: expectedUtf8, found: 'UTF-32' };
  const content = bytes.subarray(mark.length);
  const text = tryDecode(encoding, content);
  if (text !== undefined) return { kind: 'text', text };
  if (encoding === 'utf-8') return locateInvalidByte(content);
  return { kind: 'unreadable', line: 1, column: 1, expected: expectedUtf8, found: 'a corrupt file in UTF-16' };
}

/** Detects the encoding from the first bytes, for a file that is read in chunks. */
export function findEncoding(start: Uint8Array): MarkedEncoding['encoding'] {
  return detectEncoding(start).encoding;
}

function detectEncoding(bytes: Uint8Array): MarkedEncoding {
  return encodings.find(({ mark }) => startsWith(bytes, mark)) ?? guessWithoutBom(bytes);
}

type Encoding = 'utf-8' | 'utf-16le' | 'utf-16be';

interface MarkedEncoding {
  readonly encoding: Encoding | 'utf-32';
  readonly mark: readonly number[];
}

/** Byte order marks; the longer one first where one begins with another. */
const encodings: readonly MarkedEncoding[] = [
  { encoding: 'utf-32', mark: [0xff, 0xfe, 0, 0] },
  { encoding: 'utf-32', mark: [0, 0, 0xfe, 0xff] },
  { encoding: 'utf-8', mark: [0xef, 0xbb, 0xbf] },
  { encoding: 'utf-16le', mark: [0xff, 0xfe] },
  { encoding: 'utf-16be', mark: [0xfe, 0xff] },
];

/**
 * Guesses the encoding of a file without a byte order mark. Handwritten files begin with an ASCII character, which in
 * UTF-16 is one non-zero byte and one zero byte.
 */
function guessWithoutBom([first, second]: Uint8Array): MarkedEncoding {
  if (first === undefined || second === undefined || (first === 0) === (second === 0)) return plain;
  return { encoding: first === 0 ? 'utf-16be' : 'utf-16le', mark: [] };
}

const plain: MarkedEncoding = { encoding: 'utf-8', mark: [] };

function startsWith(bytes: Uint8Array, mark: readonly number[]): boolean {
  return bytes.length >= mark.length && mark.every((byte, index) => bytes[index] === byte);
}

const expectedUtf8 = 'a file in UTF-8; save it in that encoding';

function tryDecode(encoding: Encoding, bytes: Uint8Array): string | undefined {
  try {
    return createTextDecoder(encoding).decode(bytes);
  } catch {
    // The bytes are not text in this encoding; the caller reports that.
    return undefined;
  }
}

/** Finds the first byte that is not valid UTF-8, by decoding the lines again one at a time. */
function locateInvalidByte(bytes: Uint8Array): FileText {
  let line = 1;
  let start = 0;
  let end = bytes.indexOf(lineEnd);
  while (end >= 0 && tryDecode('utf-8', bytes.subarray(start, end)) !== undefined) {
    line += 1;
    start = end + 1;
    end = bytes.indexOf(lineEnd, start);
  }
  const lineText = bytesToText(end < 0 ? bytes.subarray(start) : bytes.subarray(start, end));
  const before = lineText.slice(0, Math.max(0, lineText.indexOf('\ufffd')));
  const invalidByte = bytes[start + utf8Length(before)] ?? 0;
  const found = `the byte 0x${invalidByte.toString(16).padStart(2, '0')} of another encoding`;
  return { kind: 'unreadable', line, column: before.length + 1, expected: expectedUtf8, found };
}

const lineEnd = 0x0a;
