import { textToBytes } from '../../base/text.ts';
import type { Sliced } from '../../base/time/slices.ts';

/** Encoding this many characters, or copying this many bytes into new memory, takes one or two milliseconds. */
const [chunkLength, copiedBytesPerSlice] = [262_144, 1_048_576];

/**
 * Encodes a long string as UTF-8 while it is being built, so that it never has to be joined and encoded in one blocking
 * step.
 */
export class Utf8Builder {
  readonly #chunks: Uint8Array[] = [];
  #pendingText = '';

  /** Appends a part, which MUST NOT end inside a surrogate pair. */
  readonly add = (part: string): void => {
    this.#pendingText += part;
    if (this.#pendingText.length < chunkLength) return;
    this.#chunks.push(textToBytes(this.#pendingText));
    this.#pendingText = '';
  };

  /** The bytes of all parts. */
  finish(): Sliced<Uint8Array> {
    return joinInSlices([...this.#chunks, textToBytes(this.#pendingText)]);
  }
}

/** `textToBytes` that yields regularly. A short string is encoded without yielding. */
export function* textToBytesInSlices(text: string): Sliced<Uint8Array> {
  if (text.length <= chunkLength) return textToBytes(text);
  // V8 flattens a concatenated string when it is first read, so that gets its own slice.
  yield;
  const bytes = new Utf8Builder();
  for (const chunk of eachChunk(text, chunkLength)) {
    bytes.add(chunk);
    yield;
  }
  return yield* bytes.finish();
}

/** Splits a string into chunks of about `length`, without splitting a surrogate pair. */
export function* eachChunk(text: string, length: number): Iterable<string> {
  for (let from = 0, to = 0; from < text.length; from = to) {
    to = from + length;
    if ((text.codePointAt(to - 1) ?? 0) > 0xffff) to += 1;
    yield text.slice(from, to);
  }
}

/**
 * Concatenates byte arrays, and yields regularly. The first write to new memory takes several times as long as the copy
 * itself.
 */
export function* joinInSlices(parts: readonly Uint8Array[]): Sliced<Uint8Array> {
  const whole = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let [at, pauseAt] = [0, copiedBytesPerSlice];
  for (const part of parts) {
    for (let from = 0; from < part.length;) {
      if (at === pauseAt) {
        pauseAt += copiedBytesPerSlice;
        yield;
      }
      const chunk = part.subarray(from, from + pauseAt - at);
      whole.set(chunk, at);
      at += chunk.length;
      from += chunk.length;
    }
  }
  return whole;
}
