/**
 * Keeps long arrays of numbers cheap. A number list is an ordinary array that is created so that V8 stores it
 * compactly, and that carries a hidden property. The decoder of long values creates them, and code that validates or
 * measures a value recognizes them and skips their items.
 */

/** Minimum length of a number list. For a shorter array, the extra pass is not worth its cost. */
export const numberListMin = 64;

const numberListTag = Symbol('numbers');

/**
 * Creates an array in which V8 stores unboxed doubles. In a generic array each non-integer is a heap object, which
 * takes three times the memory and is visited by every garbage collection.
 *
 * Optimized code that has read both kinds of array converts an array of doubles to the generic kind, in one blocking
 * step. The hidden property prevents that, because no generic array has it.
 */
export function createNumberList(count: number): number[] {
  // Use a copy: if user code stores a string in an array from a literal, V8 makes all later arrays of that literal
  // generic.
  const list = [0.5].slice();
  Object.defineProperty(list, numberListTag, { value: true });
  list.length = count;
  return list;
}

/**
 * Whether an array comes from `createNumberList` and still holds only finite numbers, so that a traversal can skip its
 * items. The check sees only arrays of doubles, so it is many times faster than a loop that sees all kinds of array and
 * boxes each number.
 */
export function isNumberList(list: readonly unknown[]): boolean {
  return list.length >= numberListMin && numberListTag in list && areFinite(list);
}

function areFinite(list: readonly unknown[]): boolean {
  for (let at = 0; at < list.length; at += 1) {
    const item = list[at];
    // `Number.isFinite` takes three times as long.
    if (typeof item !== 'number' || !(Math.abs(item) < Infinity)) return false;
  }
  return true;
}
