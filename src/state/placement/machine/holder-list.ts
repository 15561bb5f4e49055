import { hasAll, isListed } from './confirmations.js';
import type { RoleContext } from './role-context.js';
import type { Ownership, SlotState } from './slot-state.js';

/**
 * In a strict role, writes to the registry which nodes have every confirmed change. The list always has two nodes, so a node leaves it only
 * together with its replacement. `written` gets false if another node may have taken the slot.
 */
export function listHolders(
  context: RoleContext,
  slot: SlotState,
  ownership: Ownership,
  written: (isDone: boolean) => void,
): void {
  const { strict, followers, term } = ownership;
  if (strict === undefined || strict.proposed !== undefined || ownership.stored < 0) return;
  const copies = followers.values().filter((one) => !one.isRetiring && hasAll(ownership, one));
  const holders = [context.self, ...copies.map(({ node }) => node)];
  const { entry } = strict;
  const isSame = holders.length === entry.holders.length && holders.every((node) => entry.holders.includes(node));
  if (copies.length === 0 || (isSame && isListed(strict))) return;
  strict.proposed = holders;
  const claim = { term, session: entry.session, holders, listedIn: term.counter };
  context.ledger?.write(slot.index, claim, entry.revision, (next, now) => {
    if (slot.ownership !== ownership) return;
    context.wake(now);
    if (next !== undefined) {
      strict.entry = next;
      strict.proposed = undefined;
    }
    written(next !== undefined);
  });
}
