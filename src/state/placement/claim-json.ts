/**
 * The format in which claims are stored in the registry. A strict role is a kind of keys that must never have two
 * owners. For each of its slots (groups of keys), a *claim* records the owner with its registry session, the fencing
 * token, and the in-sync replicas (`holders`). `listedIn` is the token under which that list was written.
 *
 * An *epoch* identifies one start of a node: `epoch` is the owner's, and `epochs` are those of the replicas when they
 * were listed, or 0 for one without a data directory. `leased` means that the owner serves only while it
 * has a lease from each replica.
 */
import type { SlotClaim } from './machine/strict-ledger.ts';

/** The registry path below which all strict roles have their keys. */
export const claimsPath = '/placement';

/** Encodes a claim as the value of its slot's registry key. */
export function claimToJson({ term, session, holders: replicas, epochs, listedIn, isLeased }: SlotClaim): string {
  return JSON.stringify({
    version: 1,
    token: term.counter,
    owner: term.node,
    epoch: term.epoch,
    session,
    holders: replicas,
    listedIn,
    leased: isLeased ? true : undefined,
    epochs,
  });
}

/** Decodes a claim. Returns `undefined` if the JSON is malformed or of a later version. */
export function jsonToClaim(json: string): SlotClaim | undefined {
  const { version, token, owner, epoch, session, holders: replicas, listedIn, leased, epochs } = parseObject(json);
  if (version !== 1 || !isCount(token) || !isCount(epoch) || !isCount(listedIn)) return undefined;
  if (!isString(owner) || !isString(session) || !Array.isArray(replicas) || !replicas.every(isString)) return undefined;
  const claim = {
    term: { counter: token, node: owner, epoch },
    session,
    holders: replicas,
    listedIn,
    isLeased: leased === true,
  };
  // Claims that an earlier release stored have no epochs.
  if (epochs === undefined) return claim;
  return Array.isArray(epochs) && epochs.every(isCount) ? { ...claim, epochs } : undefined;
}

function parseObject(json: string): Readonly<Record<string, unknown>> {
  try {
    const value: unknown = JSON.parse(json);
    return typeof value === 'object' ? { ...value } : {};
  } catch {
    // The caller logs the unreadable key.
    return {};
  }
}

function isCount(value: unknown): value is number {
  return typeof value === 'number' && Number.isSafeInteger(value) && value >= 0;
}

function isString(value: unknown): value is string {
  return typeof value === 'string';
}
