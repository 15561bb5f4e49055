import { textToBytes } from '../../base/text.js';
import type { Sliced } from '../../base/time/slices.js';

/** Encoding this many characters, or copying this many bytes into new memory, takes one or two milliseconds. */
const [pieceLength, copiedBytesPerSlice] = [262_144, 1_048_576];

/** Encodes a long text as UTF-8 while it is being written. So nobody has to join and encode the whole text in one step. */
export class TextBytes {
  readonly #pieces: Uint8Array[] = [];
  #rest = '';

  /** A part MUST NOT end between the two halves of a character. */
  readonly add = (part: string): void => {
    this.#rest += part;
    if (this.#rest.length < pieceLength) return;
    this.#pieces.push(textToBytes(this.#rest));
    this.#rest = '';
  };

  /** The bytes of all parts. */
  finish(): Sliced<Uint8Array> {
    return joinInSlices([...this.#pieces, textToBytes(this.#rest)]);
  }
}

/** `textToBytes` with pauses. A short text needs none. */
export function* textToBytesInSlices(text: string): Sliced<Uint8Array> {
  if (text.length <= pieceLength) return textToBytes(text);
  // V8 joins the parts of a text when it is first read, so that gets a slice of its own.
  yield;
  const bytes = new TextBytes();
  for (const piece of eachPiece(text, pieceLength)) {
    bytes.add(piece);
    yield;
  }
  return yield* bytes.finish();
}

/** Cuts a text into pieces of about this length. The two halves of a character stay together. */
export function* eachPiece(text: string, length: number): Iterable<string> {
  for (let from = 0, to = 0; from < text.length; from = to) {
    to = from + length;
    if ((text.codePointAt(to - 1) ?? 0) > 0xffff) to += 1;
    yield text.slice(from, to);
  }
}

/** Copies the parts into one array, with pauses. The first write to new memory takes several times as long as the copy itself. */
export function* joinInSlices(parts: readonly Uint8Array[]): Sliced<Uint8Array> {
  const whole = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let [at, pauseAt] = [0, copiedBytesPerSlice];
  for (const part of parts) {
    for (let from = 0; from < part.length;) {
      if (at === pauseAt) {
        pauseAt += copiedBytesPerSlice;
        yield;
      }
      const piece = part.subarray(from, from + pauseAt - at);
      whole.set(piece, at);
      at += piece.length;
      from += piece.length;
    }
  }
  return whole;
}
