/**
 * A *strict* role is a kind of keys that must never have two owners, even in a partition. Its keys are grouped into
 * *slots*, and a node serves a slot only after it has written a *claim* for it to the registry, by compare-and-set. A
 * *term* is one such period of ownership. `RegistryLedger` implements the interface below.
 */
import type { MonotonicMs } from '../../../base/clock.ts';
import type { History } from './history.ts';
import type { Term } from './term.ts';

/** The registry's entry for a slot of a strict role: its owner and its in-sync replicas. */
export interface SlotClaim {
  /** The term of the owner. Its counter is the fencing token. */
  readonly term: Term;
  /** The owner's registry session. The owner serves only as long as it lasts. */
  readonly session: string;
  /** The in-sync replicas: the nodes that have every confirmed change. Empty until an owner has listed them. */
  readonly holders: readonly string[];
  /** The epoch of each replica when it was listed, if that is known; `volatileEpoch` for one without a disk. */
  readonly epochs?: readonly number[] | undefined;
  /** The counter of the term that listed the replicas. No later term has confirmed anything. */
  readonly listedIn: number;
  /** True if the owner serves only when it has listed the replicas, and has a lease from each of them. */
  readonly isLeased: boolean;
}

/** A claim with its revision in the registry. */
export interface LedgerEntry extends SlotClaim {
  readonly revision: number;
}

/** Gets the new entry, or `undefined` if the write was refused or its result is unknown. */
export type LedgerWritten = (entry: LedgerEntry | undefined, now: MonotonicMs) => void;

/**
 * The registry, as the state machine of a strict role sees it. Reads may be stale; a write that is based on one is
 * refused.
 */
export interface StrictLedger {
  /** The session of this node while it is valid. */
  readonly session: string | undefined;
  /** True if slots without listed replicas may have records from a time when the role was not strict. */
  readonly mayHaveNonStrictRecords: boolean;
  claimOf(slot: number): LedgerEntry | undefined;
  /**
   * True if the registry lists replicas for the slot, or an operator has deleted its claim. A new registry knows no
   * slot.
   */
  knows(slot: number): boolean;
  /** True if an operator has declared a node lost, which discards its records. */
  isLost(node: string): boolean;
  /** False only if the session of an entry has ended for good. */
  isAlive(session: string): boolean;
  /** Writes a claim by compare-and-set. `done` is called once, and never synchronously. */
  write(slot: number, claim: SlotClaim, ifRevision: number, done: LedgerWritten): void;
}

/** Stands in a claim for the epoch of a replica without a data directory. No running node has this epoch. */
export const volatileEpoch = 0;

/** The listed replicas that can return with their records after a restart, so that it is worth waiting for them. */
export function listAwaitable(claim: Pick<SlotClaim, 'holders' | 'epochs'> | undefined): readonly string[] {
  return claim?.holders.filter((_, index) => claim.epochs?.[index] !== volatileEpoch) ?? [];
}

/** True if a node has every confirmed change. A listed node that started again without its records does not count. */
export function isReplica({ holders: replicas, listedIn }: SlotClaim, node: string, history: History): boolean {
  return replicas.includes(node) && (history.newest?.term.counter ?? 0) >= listedIn;
}
