import { invariant, must } from '../../../../base/assert.js';
import { findVoters, type RaftEntry, type Voter } from './raft-entry.js';

/** Where a log begins: the last entry that a snapshot contains, and the voters at that place. */
export interface LogStart {
  readonly index: number;
  readonly term: number;
  readonly voters: readonly Voter[];
}

/** Who votes from an entry on. */
interface VoterSet {
  readonly index: number;
  readonly voters: readonly Voter[];
}

/** The entries behind the last snapshot, in memory, and the voters that they name. */
export class RaftLog {
  #start: LogStart;
  #entries: RaftEntry[] = [];
  /** In order. The last one is in force, committed or not; it goes when its entry is cut. */
  #sets: VoterSet[];
  #bytes = 0;

  constructor(start: LogStart, entries: readonly RaftEntry[]) {
    this.#start = start;
    this.#sets = [start];
    for (const entry of entries) this.append(entry);
  }

  /** Index of the last entry that is only in the snapshot. */
  get start(): number {
    return this.#start.index;
  }

  get last(): number {
    return this.#start.index + this.#entries.length;
  }

  get lastTerm(): number {
    return this.#entries.at(-1)?.term ?? this.#start.term;
  }

  /** Bytes of the entries' data. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Who votes now. */
  get voters(): readonly Voter[] {
    return must(this.#sets.at(-1), 'voters').voters;
  }

  /** The entry that named the voters of now. */
  get votersIndex(): number {
    return must(this.#sets.at(-1), 'voters').index;
  }

  /** Who voted at an entry: never a set that was named later. */
  votersAt(index: number): readonly Voter[] {
    return must(
      this.#sets.findLast((set) => set.index <= index),
      'an index behind the snapshot',
    ).voters;
  }

  /** Says whether a voter is in a set that no committed one has replaced. */
  mayStillVote(id: string, commit: number): boolean {
    return this.#sets.some(({ voters }, place) => {
      const isReplaced = (this.#sets[place + 1]?.index ?? Number.POSITIVE_INFINITY) <= commit;
      return !isReplaced && voters.some((voter) => voter.id === id);
    });
  }

  /** The term of an entry; `undefined` where the log has none. */
  termAt(index: number): number | undefined {
    if (index === this.#start.index) return this.#start.term;
    return this.#entries[index - this.#start.index - 1]?.term;
  }

  entryAt(index: number): RaftEntry {
    return must(this.#entries[index - this.#start.index - 1], 'an entry of the log');
  }

  /** Entries from an index on, at least one if there is any, up to a number of bytes. */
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
    if (voters !== undefined) this.#sets.push({ index: this.last, voters });
    return this.last;
  }

  /** Takes back the entries from an index on, and the voters that they named. */
  cut(from: number): void {
    invariant(from > this.#start.index, 'a cut behind the snapshot');
    const removed = this.#entries.splice(from - this.#start.index - 1);
    for (const entry of removed) this.#bytes -= entryBytes(entry);
    this.#sets = this.#sets.filter((set) => set.index < from);
  }

  /** Forgets the entries up to an index: a snapshot contains them. */
  forget(index: number): void {
    if (index <= this.#start.index) return;
    const start = { index, term: must(this.termAt(index), 'a term'), voters: this.votersAt(index) };
    const removed = this.#entries.splice(0, index - this.#start.index);
    for (const entry of removed) this.#bytes -= entryBytes(entry);
    this.#sets = [start, ...this.#sets.filter((set) => set.index > index)];
    this.#start = start;
  }

  /** Begins again behind a snapshot of the leader. Nothing of before counts any more, its voters included. */
  restart(start: LogStart): void {
    this.#start = start;
    this.#entries = [];
    this.#sets = [start];
    this.#bytes = 0;
  }
}

/** What an entry counts against the limits of bytes. */
export function entryBytes(entry: RaftEntry | undefined): number {
  return (entry?.data.length ?? 0) + 16;
}
