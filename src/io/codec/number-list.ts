/** A shorter list is not worth a second reading. */
export const numberListMin = 64;

/** The bytes of the numbers that `SlicedReader` reads itself, by their first byte; 0 for all other values. */
const numberBytes = new Uint8Array(256).fill(1, 0, 0x80).fill(1, 0xe0);
numberBytes.set([9, 2, 3, 5, 0, 2, 3, 5], 0xcb);

/** Like `numberBytes`. Where records are allowed, the bytes from 0x40 on name them. */
export function findNumberBytes(token: number, hasRecords: boolean): number {
  return hasRecords && token >= 0x40 && token < 0x80 ? 0 : (numberBytes[token] ?? 0);
}

const mark = Symbol('numbers');

/**
 * A list in which V8 stores the numbers themselves. In other lists each fraction is an object, which takes three times the memory and which every
 * collection of garbage visits. Optimized code that has read both kinds of lists converts this kind to the other one, in one step. The hidden
 * property prevents that, because no list of the other kind has it.
 */
export function createNumberList(count: number): number[] {
  const list = [0.5];
  Object.defineProperty(list, mark, { value: true });
  list.length = count;
  return list;
}
