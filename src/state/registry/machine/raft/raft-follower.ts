import { invariant } from '../../../../base/assert.js';
import type { RaftSnapshot } from './raft-effects.js';
import type { RaftEntry } from './raft-entry.js';
import type { RaftJournal } from './raft-journal.js';
import type { AppendAnswer, AppendRequest, RaftMessage, SnapshotPart } from './raft-message.js';

/** What a follower uses of its voter. */
export interface FollowerContext {
  readonly term: number;
  readonly journal: RaftJournal;
  /** Sends a message to the leader. */
  readonly send: (message: RaftMessage) => void;
  /** A whole snapshot of the leader replaces state and log. */
  readonly install: (snapshot: RaftSnapshot) => void;
}

/** What a voter does while it follows one leader: takes its entries and snapshots, and acknowledges what is stored. */
export class RaftFollower {
  readonly #context: FollowerContext;
  readonly #receiver = new SnapshotReceiver();
  /** The last entry that is known to be equal to the leader's; -1 before anything was compared. */
  #matched = -1;
  #round = 0;

  constructor(context: FollowerContext) {
    this.#context = context;
  }

  /** Returns false for a message that no correct leader sends. */
  onAppend(request: AppendRequest): boolean {
    const { previousIndex, previousTerm, round, commit, entries } = request;
    const { journal } = this.#context;
    const { log } = journal;
    this.#round = Math.max(this.#round, round);
    const isKnown = previousIndex < log.start || log.termAt(previousIndex) === previousTerm;
    if (!isKnown) {
      this.#answer({ isMatch: false, index: this.#findHint(previousIndex), previousIndex, round });
      return true;
    }
    if (!this.#take(request)) return false;
    this.#matched = Math.max(this.#matched, previousIndex + entries.length);
    journal.commitTo(Math.min(commit, this.#matched));
    // New entries are acknowledged when they are stored. A heartbeat never waits for the disk.
    if (entries.length === 0 || journal.stored >= this.#matched) this.acknowledge();
    return true;
  }

  /** Tells the leader what is stored here and equal to its log. */
  acknowledge(): void {
    if (this.#matched < 0) return;
    const index = Math.min(this.#context.journal.stored, this.#matched);
    this.#answer({ isMatch: true, index, previousIndex: 0, round: this.#round });
  }

  onSnapshot(part: SnapshotPart): void {
    const { lastIndex, lastTerm, voters, round } = part;
    const { journal, term, send, install } = this.#context;
    this.#round = Math.max(this.#round, round);
    if (lastIndex <= journal.commit || journal.log.termAt(lastIndex) === lastTerm) {
      // Everything that it contains is here. What follows it may have been acknowledged and must stay.
      this.#matched = Math.max(this.#matched, lastIndex);
      journal.commitTo(lastIndex);
      this.acknowledge();
      return;
    }
    const data = this.#receiver.take(part);
    if (data === undefined) {
      send({ kind: 'snapshot-answer', term, lastIndex, offset: this.#receiver.offset, round });
      return;
    }
    this.#matched = lastIndex;
    install({ index: lastIndex, term: lastTerm, voters, data });
  }

  #answer(answer: Omit<AppendAnswer, 'kind' | 'term'>): void {
    const { term, send, journal } = this.#context;
    invariant(!answer.isMatch || answer.index <= journal.stored, 'that only synced entries are acknowledged');
    send({ kind: 'append-answer', term, ...answer });
  }

  /** Appends what is new. Entries are cut only where the leader has another one. Returns false if that would cut a committed one, or one of this leader. */
  #take({ previousIndex, entries }: AppendRequest): boolean {
    const { journal } = this.#context;
    const { log } = journal;
    const isEqual = (entry: RaftEntry, place: number): boolean => {
      const index = previousIndex + 1 + place;
      return index <= log.start || log.termAt(index) === entry.term;
    };
    const firstNew = entries.findIndex((entry, place) => !isEqual(entry, place));
    if (firstNew < 0) return true;
    const from = previousIndex + 1 + firstNew;
    if (from <= Math.max(journal.commit, this.#matched)) return false;
    if (from <= log.last) journal.cut(from);
    journal.write(entries.slice(firstNew));
    return true;
  }

  /** The last entry that may be equal to the leader's: it skips the term that differs. */
  #findHint(previousIndex: number): number {
    const { log, commit } = this.#context.journal;
    if (previousIndex > log.last) return log.last;
    const term = log.termAt(previousIndex);
    let index = previousIndex - 1;
    while (index > commit && log.termAt(index) === term) index -= 1;
    return index;
  }
}

/** Largest snapshot that a voter accepts. */
const snapshotBytesMax = 0x1000_0000;

/** Puts the parts of a snapshot together. */
class SnapshotReceiver {
  #index = 0;
  #term = 0;
  #bytes: Uint8Array[] = [];
  #received = 0;

  /** Where the next part begins. */
  get offset(): number {
    return this.#received;
  }

  /** Takes a part. Returns the data when it is complete. A part that does not follow is ignored, and `offset` says what is wanted. */
  take(part: SnapshotPart): Uint8Array | undefined {
    const isOther = part.lastIndex !== this.#index || part.term !== this.#term;
    if (isOther || part.offset === 0) this.#restart(part);
    if (part.offset !== this.#received || part.totalBytes > snapshotBytesMax) return undefined;
    this.#bytes.push(part.bytes.slice());
    this.#received += part.bytes.length;
    if (this.#received < part.totalBytes) return undefined;
    const data = new Uint8Array(this.#received);
    let at = 0;
    for (const bytes of this.#bytes) {
      data.set(bytes, at);
      at += bytes.length;
    }
    this.#restart({ lastIndex: 0, term: 0 });
    return data;
  }

  #restart({ lastIndex, term }: Pick<SnapshotPart, 'lastIndex' | 'term'>): void {
    this.#index = lastIndex;
    this.#term = term;
    this.#bytes = [];
    this.#received = 0;
  }
}
