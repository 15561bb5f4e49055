import { hashText } from '../../../base/hash.ts';

/**
 * The slot of a key: the hash bucket with which it is assigned to a node and moves between nodes. Every node must
 * compute the same, so this never changes. `slots` is a power of two.
 */
export function keyToSlot(key: string, slots: number): number {
  return hashText(key) & (slots - 1);
}
