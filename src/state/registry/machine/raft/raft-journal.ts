import { invariant } from '../../../../base/assert.ts';
import type { RaftEffects, RaftSnapshot } from './raft-effects.ts';
import type { RaftEntry } from './raft-entry.ts';
import { entryBytes, RaftLog } from './raft-log.ts';

/**
 * The Raft log of one voter, together with how much of it is synced to disk and how much is committed. The leader and
 * follower roles both append and commit through it. It requests the disk writes, and applies committed entries, through
 * `RaftEffects`.
 */
export class RaftJournal {
  readonly log: RaftLog;
  readonly #effects: RaftEffects;
  /** The last index of each pending write, oldest first. */
  readonly #pendingWriteEnds: number[] = [];
  #stored: number;
  #commit: number;
  #uncommittedBytes: number;

  constructor(effects: RaftEffects, snapshot: RaftSnapshot | undefined, entries: readonly RaftEntry[]) {
    this.#effects = effects;
    this.log = new RaftLog(snapshot ?? { index: 0, term: 0, voters: [] }, entries);
    this.#commit = this.log.start;
    this.#stored = this.log.last;
    this.#uncommittedBytes = this.log.bytes;
  }

  /** Index of the last synced entry. */
  get stored(): number {
    return this.#stored;
  }

  /** The highest index that this voter knows to be committed. */
  get commit(): number {
    return this.#commit;
  }

  /** Size of the uncommitted entries. */
  get waitingBytes(): number {
    return this.#uncommittedBytes;
  }

  /** Appends entries, and starts writing them to disk. */
  write(entries: readonly RaftEntry[]): void {
    const from = this.log.last + 1;
    for (const entry of entries) {
      this.log.append(entry);
      this.#uncommittedBytes += entryBytes(entry);
    }
    this.#pendingWriteEnds.push(this.log.last);
    this.#effects.write(from, entries);
  }

  /** Records that the oldest pending write or snapshot is synced. */
  written(): void {
    this.#stored = Math.max(this.#stored, this.#pendingWriteEnds.shift() ?? 0);
    invariant(this.#stored <= this.log.last, 'that only entries of the log count as stored');
  }

  /** Truncates the log at `from`. The next write also removes those entries from the disk. */
  truncate(from: number): void {
    invariant(from > this.#commit, 'no cut of a committed entry');
    const { bytes } = this.log;
    this.log.truncate(from);
    this.#uncommittedBytes -= bytes - this.log.bytes;
    this.#stored = Math.min(this.#stored, from - 1);
    // Pending writes must not count the removed entries as stored when they complete.
    this.#pendingWriteEnds.forEach((last, position) => {
      this.#pendingWriteEnds[position] = Math.min(last, from - 1);
    });
  }

  commitTo(index: number): void {
    invariant(index <= this.log.last, 'a commit within the log');
    while (this.#commit < index) {
      this.#commit += 1;
      const entry = this.log.entryAt(this.#commit);
      this.#uncommittedBytes -= entryBytes(entry);
      this.#effects.apply(this.#commit, entry);
    }
  }

  /** Replaces the whole log with a snapshot from the leader. */
  install(snapshot: RaftSnapshot): void {
    invariant(snapshot.index > this.#commit, 'a snapshot that takes no commit back');
    this.log.restart(snapshot);
    // Nothing counts as stored until the snapshot is synced. Earlier pending writes belong to the old log, so they
    // complete with index 0.
    this.#stored = 0;
    this.#uncommittedBytes = 0;
    this.#pendingWriteEnds.fill(0);
    this.#pendingWriteEnds.push(snapshot.index);
    this.#commit = snapshot.index;
    this.#effects.install(snapshot);
  }
}
