import type { StoredVote } from '../../../state/registry/machine/raft/raft-effects.js';
import type { RaftEntry } from '../../../state/registry/machine/raft/raft-entry.js';

/** What the checker reads of the log of a leader. */
export interface CheckedLog {
  /** Entries up to this index are in the snapshot. */
  readonly start: number;
  termAt(index: number): number | undefined;
}

/** Checks what must always hold: one leader in each term, one entry at each index, no vote before its sync, and no leader without a committed entry. */
export class RaftChecker {
  readonly faults: string[] = [];
  readonly committed: Map<number, string> = new Map();
  readonly leaders: Map<number, string> = new Map();
  /** The term in which each entry was first seen as committed. */
  readonly #committedIn = new Map<number, number>();

  /** A voter applies an entry while it is in `term`. */
  applied(voter: string, term: number, index: number, entry: RaftEntry): void {
    const text = entryToText(entry);
    const known = this.committed.get(index);
    if (known === undefined) {
      this.committed.set(index, text);
      this.#committedIn.set(index, term);
    } else if (known !== text) this.faults.push(`${voter} committed another entry ${index}`);
  }

  /** A voter sends its vote, while its disk has `stored`. */
  votes(voter: string, sent: StoredVote, stored: StoredVote): void {
    const isStored = stored.term > sent.term || (stored.term === sent.term && stored.vote === sent.vote);
    if (!isStored) this.faults.push(`${voter} sent its vote of term ${sent.term} before it was synced`);
  }

  leads(voter: string, term: number, log: CheckedLog): void {
    const known = this.leaders.get(term);
    if (known === undefined) this.leaders.set(term, voter);
    else if (known !== voter) this.faults.push(`${known} and ${voter} both led in term ${term}`);
    for (const [index, text] of this.committed) {
      // A leader that won with late votes of an old term need not know what was committed since; nobody follows it.
      if ((this.#committedIn.get(index) ?? 0) >= term) continue;
      const isHere = index <= log.start || text.startsWith(`${log.termAt(index)} `);
      if (!isHere) this.faults.push(`${voter} leads in term ${term} without the committed entry ${index}`);
    }
  }
}

/** An entry in the form of `RaftChecker.committed`. */
export function entryToText({ term, kind, data }: RaftEntry): string {
  return `${term} ${kind} ${data.join(',')}`;
}
