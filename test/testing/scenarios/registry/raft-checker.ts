import type { StoredVote } from '../../../../src/state/registry/machine/raft/raft-effects.ts';
import type { RaftEntry } from '../../../../src/state/registry/machine/raft/raft-entry.ts';

/** The part of a leader's log that the checker reads. */
export interface CheckedLog {
  /** Entries up to this index are in the snapshot. */
  readonly start: number;
  termAt(index: number): number | undefined;
}

/**
 * Checks the safety properties of Raft:
 * - A term has at most one leader.
 * - All voters commit the same entry at each index.
 * - A vote is synced to disk before it is sent.
 * - A leader has every entry that was committed in an earlier term.
 */
export class RaftChecker {
  readonly faults: string[] = [];
  readonly committed: Map<number, string> = new Map();
  readonly leaders: Map<number, string> = new Map();
  /** The term in which each entry was first seen as committed. */
  readonly #committedIn = new Map<number, number>();

  /** Checks an entry that a voter applies while it is in `term`. */
  applied(voter: string, term: number, index: number, entry: RaftEntry): void {
    const formatted = entryToString(entry);
    const committedEntry = this.committed.get(index);
    if (committedEntry === undefined) {
      this.committed.set(index, formatted);
      this.#committedIn.set(index, term);
    } else if (committedEntry !== formatted) this.faults.push(`${voter} committed another entry ${index}`);
  }

  /** Checks a vote that a voter sends, against the vote that is `stored` on its disk. */
  votes(voter: string, sent: StoredVote, stored: StoredVote): void {
    const isStored = stored.term > sent.term || (stored.term === sent.term && stored.vote === sent.vote);
    if (!isStored) this.faults.push(`${voter} sent its vote of term ${sent.term} before it was synced`);
  }

  leads(voter: string, term: number, log: CheckedLog): void {
    const earlierLeader = this.leaders.get(term);
    if (earlierLeader === undefined) this.leaders.set(term, voter);
    else if (earlierLeader !== voter) this.faults.push(`${earlierLeader} and ${voter} both led in term ${term}`);
    for (const [index, formatted] of this.committed) {
      // A leader that won with delayed votes of an old term may miss entries committed since then. No voter follows
      // such a leader.
      if ((this.#committedIn.get(index) ?? 0) >= term) continue;
      const isInLog = index <= log.start || formatted.startsWith(`${log.termAt(index)} `);
      if (!isInLog) this.faults.push(`${voter} leads in term ${term} without the committed entry ${index}`);
    }
  }
}

/** Formats an entry as it is stored in `RaftChecker.committed`. */
export function entryToString({ term, kind, data }: RaftEntry): string {
  return `${term} ${kind} ${data.join(',')}`;
}
