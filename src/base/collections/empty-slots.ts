/**
 * An array of this length whose slots hold `undefined`. `Array.from` looks up each index in its source, which is much
 * slower.
 */
export function emptySlots<T>(length: number): (T | undefined)[] {
  const slots: (T | undefined)[] = [];
  slots.length = length;
  return slots.fill(undefined);
}
