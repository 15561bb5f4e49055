/** A shorter list is not worth a second reading. */
export const numberListMin = 64;

const mark = Symbol('numbers');

/**
 * A list in which V8 stores the numbers themselves. In other lists each fraction is an object, which takes three times the memory and which every
 * collection of garbage visits. Optimized code that has read both kinds of lists converts this kind to the other one, in one step. The hidden
 * property prevents that, because no list of the other kind has it.
 */
export function createNumberList(count: number): number[] {
  // If a program puts a text into a list from a literal, V8 gives all later lists of that literal the other kind.
  const list = [0.5].slice();
  Object.defineProperty(list, mark, { value: true });
  list.length = count;
  return list;
}

/**
 * Says whether a list comes from `createNumberList` and still has finite numbers alone, so that a walk can leave out its items. This loop sees only that
 * kind of list, and is many times faster than one that sees all kinds and makes an object of each fraction.
 */
export function isNumberList(list: readonly unknown[]): boolean {
  return list.length >= numberListMin && mark in list && areFinite(list);
}

function areFinite(list: readonly unknown[]): boolean {
  for (let at = 0; at < list.length; at += 1) {
    const item = list[at];
    // `Number.isFinite` takes three times as long.
    if (typeof item !== 'number' || !(Math.abs(item) < Infinity)) return false;
  }
  return true;
}
