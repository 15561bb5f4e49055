/**
 * Keeps long arrays of numbers cheap. A number list is an ordinary array that is created so that V8 stores it
 * compactly, and that carries a hidden property. The decoder of long values creates them, and code that validates or
 * measures a value recognizes them and skips their items.
 */

/** Minimum length of a number list. For a shorter array, the extra pass is not worth its cost. */
export const numberListMin = 64;

const numberListTag = Symbol('numbers');

/**
 * Creates an array in which V8 stores unboxed doubles. In a generic array, one that can hold any value, each
 * non-integer is a heap object, which takes three times the memory and is visited by every garbage collection.
 *
 * If an optimized function has seen both kinds of array, V8 converts each array of doubles that the function reads to
 * the generic kind, which blocks the event loop for a long array. V8 does that only between arrays with the same
 * properties, so the hidden property `numberListTag` prevents it.
 */
export function createNumberList(count: number): number[] {
  // The 0.5 makes it an array of doubles. The literal is copied because V8 remembers what happens to the arrays that a
  // literal creates: if user code stored a string in one of them, all later ones would start out generic.
  const list = [0.5].slice();
  Object.defineProperty(list, numberListTag, { value: true });
  list.length = count;
  return list;
}

/**
 * Whether an array comes from `createNumberList` and still holds only finite numbers, so that a traversal can skip its
 * items. This check also loops over the items, but its loop only ever gets arrays of doubles, and V8 optimizes it for
 * those. It is many times faster than the loop of a general traversal, which boxes each number.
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
