import type { RoleContext } from './role-context.js';
import type { Follower, Ownership, SlotState, StrictOwnership } from './slot-state.js';

/** Decides which changes of an owned slot are confirmed, and calls those who wait for them. */
export function confirmChanges(context: RoleContext, ownership: Ownership): void {
  const { strict } = ownership;
  const isSingle = isAlone(context, ownership);
  let number = ownership.stored;
  if (strict !== undefined) number = Math.min(number, heldByAll(context, ownership, strict));
  else if (!isSingle) number = Math.min(number, heldByOne(ownership));
  else if (context.settings.copies > 1 && !context.view.isReady) return;
  if (number <= ownership.confirmed || context.isStale) return;
  ownership.confirmed = number;
  ownership.progressAt = context.now;
  answerWaiting(ownership, isSingle ? 1 : 2);
}

function answerWaiting({ waiting, confirmed }: Ownership, copies: number): void {
  let count = 0;
  while (count < waiting.length && (waiting[count]?.number ?? 0) <= confirmed) count += 1;
  if (count === 1 && waiting.length === 1) waiting.pop()?.done(copies);
  else for (const { done } of waiting.splice(0, count)) done(copies);
}

/** Confirms the changes so far when the owner's own disk has them. */
export function confirmWhenStored(context: RoleContext, slot: SlotState, ownership: Ownership): void {
  const { number } = slot.contents;
  context.effects.whenStored(() => {
    if (slot.ownership !== ownership) return;
    ownership.stored = Math.max(ownership.stored, number);
    confirmChanges(context, ownership);
  });
}

/** True if the slot has as many copies of its confirmed changes as it can have. */
export function isComplete(context: RoleContext, ownership: Ownership): boolean {
  if (isAlone(context, ownership)) return true;
  const { strict, followers } = ownership;
  if (strict === undefined) return findCopy(ownership) !== undefined;
  const isThere = (node: string): boolean => node === context.self || hasAll(ownership, followers.get(node));
  return isListed(strict) && strict.entry.holders.every(isThere);
}

/** A node that has all confirmed changes of an owned slot. */
export function findCopy(ownership: Ownership): Follower | undefined {
  for (const follower of ownership.followers.values()) if (hasAll(ownership, follower)) return follower;
  return undefined;
}

/** True if a follower answers, and has all confirmed changes. */
export function hasAll({ confirmed }: Ownership, follower: Follower | undefined): boolean {
  return follower?.phase === 'live' && !follower.isSilent && follower.held >= confirmed;
}

/** True if this owner has listed the holders, and no other list is on its way. */
export function isListed({ entry, proposed }: StrictOwnership): boolean {
  return proposed === undefined && entry.listedIn === entry.term.counter;
}

/** Nobody else can keep a copy, or the role wants none. */
function isAlone({ settings, ranking, self }: RoleContext, { followers }: Ownership): boolean {
  return settings.copies === 1 || (followers.size === 0 && settings.confirmAlone && !ranking.hasOther(self));
}

function heldByOne({ followers }: Ownership): number {
  if (followers.only?.isRetiring === false) return followers.only.held;
  let number = -1;
  for (const { held, isRetiring } of followers.values()) if (!isRetiring && held > number) number = held;
  return number;
}

function heldByAll({ ledger, self }: RoleContext, { followers }: Ownership, strict: StrictOwnership): number {
  const { entry, proposed } = strict;
  if (entry.listedIn !== entry.term.counter || ledger?.session !== entry.session) return -1;
  let number = Number.POSITIVE_INFINITY;
  // While a new list is on its way, the registry may have either of them.
  for (const node of proposed === undefined ? entry.holders : [...entry.holders, ...proposed]) {
    if (node !== self) number = Math.min(number, followers.get(node)?.held ?? -1);
  }
  // Without this, a slower node would never have all confirmed changes, and could never be listed.
  for (const { phase, isSilent, held } of followers.values()) {
    if (phase === 'live' && !isSilent) number = Math.min(number, held);
  }
  return number;
}
