import type { Accused } from './blame.js';

/**
 * Chooses the message that can best speak for the server after one of `route` has failed alone. Bad messages often come in a run, so it takes the
 * key that has sent last. It takes the first message of that key, which overtakes none of its own. `waiting` is in the order of the queue.
 */
export function chooseWitness<Item extends Accused>(
  waiting: readonly Item[],
  route: number | undefined,
  isBusy: (key: string) => boolean,
): Item | undefined {
  const firsts = new Map<string, Item>();
  let witness: Item | undefined;
  for (const item of waiting) {
    const first = firsts.get(item.key) ?? item;
    firsts.set(item.key, first);
    if (first.route === route && first.suspicion === undefined && !isBusy(item.key)) witness = first;
  }
  return witness;
}
