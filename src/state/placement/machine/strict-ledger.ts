import type { MonotonicMs } from '../../../base/clock.js';
import type { History } from './history.js';
import type { Term } from './term.js';

/** What the registry says about a slot of a strict role. */
export interface SlotClaim {
  /** The term of the owner. Its counter is the fencing token. */
  readonly term: Term;
  /** The owner serves as long as this session lasts. */
  readonly session: string;
  /** The in-sync replicas: the nodes that have every confirmed change. Empty before the first one. */
  readonly holders: readonly string[];
  /** The epoch of each replica when it was listed. Earlier releases leave it out. */
  readonly epochs?: readonly number[] | undefined;
  /** The counter of the term that listed the replicas. No later term has confirmed anything. */
  readonly listedIn: number;
  /** The owner serves only when it has listed the replicas, and has a lease from each of them. */
  readonly isLeased: boolean;
}

/** A claim with its revision in the registry. */
export interface LedgerEntry extends SlotClaim {
  readonly revision: number;
}

/** Gets the new entry, or `undefined` if the write was refused or its result is unknown. */
export type LedgerWritten = (entry: LedgerEntry | undefined, now: MonotonicMs) => void;

/** The registry, as the state machine of a strict role sees it. What it reads may be old; a write then is refused. */
export interface StrictLedger {
  /** The session of this node while it is valid. */
  readonly session: string | undefined;
  /** True if slots without listed replicas may have records from a time when the role was not strict. */
  readonly followsPlain: boolean;
  entryOf(slot: number): LedgerEntry | undefined;
  /** True if the registry lists replicas for the slot, or an operator has deleted its claim. A new registry knows no slot. */
  knows(slot: number): boolean;
  /** True if an operator has given up the records of a node. */
  isLost(node: string): boolean;
  /** False only if the session of an entry has ended for good. */
  isAlive(session: string): boolean;
  /** Compare-and-set. `done` is called once, and never inside this call. */
  write(slot: number, claim: SlotClaim, ifRevision: number, done: LedgerWritten): void;
}

/** True if a node has every confirmed change. A listed node that started again without its records does not count. */
export function isReplica({ holders: replicas, listedIn }: SlotClaim, node: string, history: History): boolean {
  return replicas.includes(node) && (history.newest?.term.counter ?? 0) >= listedIn;
}
