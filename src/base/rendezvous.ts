import { addHash, hashText } from './hash.ts';

/**
 * Rendezvous hashing (Thaler and Ravishankar, 1998): each key goes to the candidate with the largest hash(key,
 * candidate). All nodes compute the same result, and when one of N candidates joins or leaves, only about 1/N of the
 * keys move. Returns the index, or -1 for an empty list. When two hashes are equal, the smaller name wins.
 */
export function findRendezvous(key: string, names: readonly string[]): number {
  const keyHash = hashText(key);
  let best = -1;
  let bestScore = -1;
  for (let index = 0; index < names.length; index += 1) {
    const name = names[index] ?? '';
    const score = addHash(keyHash, hashText(name));
    if (score > bestScore || (score === bestScore && name < (names[best] ?? ''))) {
      best = index;
      bestScore = score;
    }
  }
  return best;
}
