/** Makes a value of about `length` bytes. Its content follows from `index`. */
export type MakeValue = (length: number, index: number) => unknown;

const bytesOf = (length: number, index: number): Uint8Array => new Uint8Array(length).fill(index);
const textOf = (length: number, index: number): string => `${index} `.padEnd(length, String(index % 10));

/** A value for each way through the codec. */
export const mediumValues: Readonly<Record<string, MakeValue>> = {
  bytes: bytesOf,
  texts: textOf,
  'objects with bytes': (length, index) => ({ index, bytes: bytesOf(length, index) }),
  'objects with a text': (length, index) => ({ index, text: textOf(length, index) }),
  'objects with a list': (length, index) => ({ index, list: Array.from({ length: length / 9 }, () => index + 0.5) }),
};
