/**
 * The identity of a data directory. A copy of the directory has the same id, so two running nodes with the same id are
 * an original and its *clone*. They would act as the same voter and the same replicas, so only one of them may run.
 * Nodes announce the identity in the handshake of their links. See docs/decisions/0175-clones.md.
 */
import { traitPrefix } from '../cluster/link/api.ts';

/** State table that holds the identity. */
export const identityTable = 'identity-1';

/** What a node announces about its data directory. */
export interface DirectoryIdentity {
  readonly id: string;
  /** Full hours for which nodes have run on this directory. */
  readonly usedHours: number;
  /** How often the directory was opened under another node name than before. */
  readonly renames: number;
}

/** A running node with the identity of its directory. */
export interface DirectoryUser extends DirectoryIdentity {
  readonly name: string;
  readonly epoch: number;
}

const identityTrait = `${traitPrefix}directory:`;

/**
 * True if `own` must stop, and `other` may continue. Both nodes reach the same result.
 *
 * A directory that has been in use for longer has the newer data, even under a new name: its node has moved, and
 * someone has started what it left behind. Between directories of about the same age, the clone is the one that got a
 * new name, although its node may also have moved a moment ago. If both got one, it is the one that started later.
 */
export function isCloneOf(own: DirectoryUser, other: DirectoryUser): boolean {
  if (own.id !== other.id) return false;
  // Hours are counted in whole steps, so a difference of one can mean a few seconds.
  if (Math.abs(own.usedHours - other.usedHours) > 1) return own.usedHours < other.usedHours;
  if (own.renames !== other.renames) return own.renames > other.renames;
  return own.epoch === other.epoch ? own.name > other.name : own.epoch > other.epoch;
}

/** Encodes an identity as a capability for the handshake. */
export function identityToTrait({ id, usedHours, renames }: DirectoryIdentity): string {
  return `${identityTrait}${id}:${usedHours}:${renames}`;
}

/** Returns the identity that a peer has announced. A node without a data directory has none. */
export function findIdentity(capabilities: Iterable<string>): DirectoryIdentity | undefined {
  const trait = [...capabilities].find((one) => one.startsWith(identityTrait)) ?? '';
  const [, id, usedHours, renames] = /^([^:]+):(\d+):(\d+)/.exec(trait.slice(identityTrait.length)) ?? [];
  return id === undefined ? undefined : { id, usedHours: Number(usedHours), renames: Number(renames) };
}
