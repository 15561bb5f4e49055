import { invariant, must } from '../../../../base/assert.ts';
import { findVoters, type RaftEntry, type Voter } from './raft-entry.ts';

/** The start of a log: the last entry that a snapshot covers, and the voters at that index. */
export interface LogStart {
  readonly index: number;
  readonly term: number;
  readonly voters: readonly Voter[];
}

/** A voter list, and the index from which it applies. */
interface VoterSet {
  readonly index: number;
  readonly voters: readonly Voter[];
}

/**
 * The Raft log of one voter in memory: the entries after the last compaction, and the voter lists (the members of the
 * Raft group) that they define. Indexes begin at 1. This class does no I/O; `RaftJournal` tracks what is on disk.
 */
export class RaftLog {
  #start: LogStart;
  #entries: RaftEntry[] = [];
  /**
   * The voter lists in log order. The last one is in effect even if uncommitted, and is dropped if its entry is
   * truncated.
   */
  #voterSets: VoterSet[];
  #bytes = 0;

  constructor(start: LogStart, entries: readonly RaftEntry[]) {
    this.#start = start;
    this.#voterSets = [start];
    for (const entry of entries) this.append(entry);
  }

  /** Index of the last compacted entry. */
  get start(): number {
    return this.#start.index;
  }

  get last(): number {
    return this.#start.index + this.#entries.length;
  }

  get lastTerm(): number {
    return this.#entries.at(-1)?.term ?? this.#start.term;
  }

  /** Total size of the entries, as counted by `entryBytes`. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The current voters. */
  get voters(): readonly Voter[] {
    return must(this.#voterSets.at(-1), 'voters').voters;
  }

  /** Index from which the current voter list applies. */
  get votersIndex(): number {
    return must(this.#voterSets.at(-1), 'voters').index;
  }

  /** Returns the voters that were in effect at `index`, which must not be before `start`. */
  votersAt(index: number): readonly Voter[] {
    return must(
      this.#voterSets.findLast((set) => set.index <= index),
      'an index behind the snapshot',
    ).voters;
  }

  /** Whether `id` is in any voter list that a committed one has not yet replaced. */
  mayStillVote(id: string, commit: number): boolean {
    return this.#voterSets.some(({ voters }, position) => {
      const isReplaced = (this.#voterSets[position + 1]?.index ?? Number.POSITIVE_INFINITY) <= commit;
      return !isReplaced && voters.some((voter) => voter.id === id);
    });
  }

  /** Returns the term of an entry, or `undefined` if the index is outside the log. */
  termAt(index: number): number | undefined {
    if (index === this.#start.index) return this.#start.term;
    return this.#entries[index - this.#start.index - 1]?.term;
  }

  entryAt(index: number): RaftEntry {
    return must(this.#entries[index - this.#start.index - 1], 'an entry of the log');
  }

  /** Returns entries from `from` on, up to `bytesMax`, but at least one if there is any. */
  slice(from: number, bytesMax: number): readonly RaftEntry[] {
    const begin = from - this.#start.index - 1;
    let end = begin;
    for (let bytes = 0; end < this.#entries.length; end += 1) {
      bytes += entryBytes(this.#entries[end]);
      if (bytes > bytesMax && end > begin) break;
    }
    return this.#entries.slice(begin, end);
  }

  /** Returns the index of the new entry. */
  append(entry: RaftEntry): number {
    this.#entries.push(entry);
    this.#bytes += entryBytes(entry);
    const voters = entry.kind === 'voters' ? findVoters(entry.data) : undefined;
    if (voters !== undefined) this.#voterSets.push({ index: this.last, voters });
    return this.last;
  }

  /** Removes the entries from `from` on, and any voter lists that they define. */
  truncate(from: number): void {
    invariant(from > this.#start.index, 'a cut behind the snapshot');
    const removed = this.#entries.splice(from - this.#start.index - 1);
    for (const entry of removed) this.#bytes -= entryBytes(entry);
    this.#voterSets = this.#voterSets.filter((set) => set.index < from);
  }

  /** Drops the entries up to `index`, which a snapshot covers. */
  compact(index: number): void {
    if (index <= this.#start.index) return;
    const start = { index, term: must(this.termAt(index), 'a term'), voters: this.votersAt(index) };
    const removed = this.#entries.splice(0, index - this.#start.index);
    for (const entry of removed) this.#bytes -= entryBytes(entry);
    this.#voterSets = [start, ...this.#voterSets.filter((set) => set.index > index)];
    this.#start = start;
  }

  /** Discards all entries and voter lists, and restarts after a snapshot from the leader. */
  restart(start: LogStart): void {
    this.#start = start;
    this.#entries = [];
    this.#voterSets = [start];
    this.#bytes = 0;
  }
}

/** The size with which an entry counts towards byte limits. */
export function entryBytes(entry: RaftEntry | undefined): number {
  return (entry?.data.length ?? 0) + 16;
}
