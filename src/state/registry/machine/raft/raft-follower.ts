import { invariant } from '../../../../base/assert.ts';
import type { RaftSnapshot } from './raft-effects.ts';
import type { RaftEntry } from './raft-entry.ts';
import type { RaftJournal } from './raft-journal.ts';
import type { AppendResponse, AppendRequest, RaftMessage, SnapshotChunk } from './raft-message.ts';

/** The parts of its `RaftMachine` that a follower uses. */
export interface FollowerContext {
  readonly term: number;
  readonly journal: RaftJournal;
  /** Sends a message to the leader. */
  readonly send: (message: RaftMessage) => void;
  /** Replaces the state and the log with a complete snapshot from the leader. */
  readonly install: (snapshot: RaftSnapshot) => void;
}

/**
 * The Raft follower role, for one leader in one term. `RaftMachine` creates it when it learns of a leader. It accepts
 * the leader's entries and snapshots, and acknowledges them once they are synced to disk.
 */
export class RaftFollower {
  readonly #context: FollowerContext;
  readonly #receiver = new SnapshotReceiver();
  /** Highest index that is known to match the leader's log, or -1 before the first match. */
  #matched = -1;
  /**
   * The highest round (heartbeat number) received from the leader. Acknowledgements echo it, so that the leader can
   * confirm that it still leads.
   */
  #round = 0;

  constructor(context: FollowerContext) {
    this.#context = context;
  }

  /** Handles AppendEntries. Returns false for a message that no correct leader sends. */
  onAppend(request: AppendRequest): boolean {
    const { previousIndex, previousTerm, round, commit, entries } = request;
    const { journal } = this.#context;
    const { log } = journal;
    this.#round = Math.max(this.#round, round);
    // Entries before `log.start` are compacted, so they are committed and match any leader's log.
    const isMatch = previousIndex < log.start || log.termAt(previousIndex) === previousTerm;
    if (!isMatch) {
      this.#respond({ isMatch: false, index: this.#findHint(previousIndex), previousIndex, round });
      return true;
    }
    if (!this.#appendNew(request)) return false;
    this.#matched = Math.max(this.#matched, previousIndex + entries.length);
    journal.commitTo(Math.min(commit, this.#matched));
    // New entries are acknowledged once they are synced. A heartbeat never waits for the disk.
    if (entries.length === 0 || journal.stored >= this.#matched) this.acknowledge();
    return true;
  }

  /** Reports to the leader the highest index that is both synced here and matches its log. */
  acknowledge(): void {
    if (this.#matched < 0) return;
    const index = Math.min(this.#context.journal.stored, this.#matched);
    this.#respond({ isMatch: true, index, previousIndex: 0, round: this.#round });
  }

  onSnapshot(chunk: SnapshotChunk): void {
    const { lastIndex, lastTerm, voters, round } = chunk;
    const { journal, term, send, install } = this.#context;
    this.#round = Math.max(this.#round, round);
    if (lastIndex <= journal.commit || journal.log.termAt(lastIndex) === lastTerm) {
      // The log already covers the snapshot. Later entries may have been acknowledged, so they must stay.
      this.#matched = Math.max(this.#matched, lastIndex);
      journal.commitTo(lastIndex);
      this.acknowledge();
      return;
    }
    const data = this.#receiver.add(chunk);
    if (data === undefined) {
      send({ kind: 'snapshot-answer', term, lastIndex, offset: this.#receiver.offset, round });
      return;
    }
    this.#matched = lastIndex;
    install({ index: lastIndex, term: lastTerm, voters, data });
  }

  #respond(response: Omit<AppendResponse, 'kind' | 'term'>): void {
    const { term, send, journal } = this.#context;
    invariant(!response.isMatch || response.index <= journal.stored, 'that only synced entries are acknowledged');
    send({ kind: 'append-answer', term, ...response });
  }

  /**
   * Appends the new entries, and truncates the log only at a conflict. Returns false if that would remove a committed
   * entry, or one that is known to match this leader's log.
   */
  #appendNew({ previousIndex, entries }: AppendRequest): boolean {
    const { journal } = this.#context;
    const { log } = journal;
    const isAlreadyInLog = (entry: RaftEntry, offset: number): boolean => {
      const index = previousIndex + 1 + offset;
      return index <= log.start || log.termAt(index) === entry.term;
    };
    const firstNew = entries.findIndex((entry, offset) => !isAlreadyInLog(entry, offset));
    if (firstNew < 0) return true;
    const from = previousIndex + 1 + firstNew;
    if (from <= Math.max(journal.commit, this.#matched)) return false;
    if (from <= log.last) journal.truncate(from);
    journal.write(entries.slice(firstNew));
    return true;
  }

  /** Returns the last index that may match the leader's log, skipping the whole conflicting term. */
  #findHint(previousIndex: number): number {
    const { log, commit } = this.#context.journal;
    if (previousIndex > log.last) return log.last;
    const term = log.termAt(previousIndex);
    let index = previousIndex - 1;
    while (index > commit && log.termAt(index) === term) index -= 1;
    return index;
  }
}

/** Maximum size of a snapshot that a voter accepts. */
const snapshotBytesMax = 0x1000_0000;

/** Reassembles a snapshot from its chunks. */
class SnapshotReceiver {
  #index = 0;
  #term = 0;
  #bytes: Uint8Array[] = [];
  #received = 0;

  /** Byte offset of the next expected chunk. */
  get offset(): number {
    return this.#received;
  }

  /** Adds a chunk, and returns the data once it is complete. An out-of-order chunk is ignored. */
  add(chunk: SnapshotChunk): Uint8Array | undefined {
    const isOtherSnapshot = chunk.lastIndex !== this.#index || chunk.term !== this.#term;
    if (isOtherSnapshot || chunk.offset === 0) this.#restart(chunk);
    if (chunk.offset !== this.#received || chunk.totalBytes > snapshotBytesMax) return undefined;
    this.#bytes.push(chunk.bytes.slice());
    this.#received += chunk.bytes.length;
    if (this.#received < chunk.totalBytes) return undefined;
    const data = new Uint8Array(this.#received);
    let at = 0;
    for (const bytes of this.#bytes) {
      data.set(bytes, at);
      at += bytes.length;
    }
    this.#restart({ lastIndex: 0, term: 0 });
    return data;
  }

  #restart({ lastIndex, term }: Pick<SnapshotChunk, 'lastIndex' | 'term'>): void {
    this.#index = lastIndex;
    this.#term = term;
    this.#bytes = [];
    this.#received = 0;
  }
}
