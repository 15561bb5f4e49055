import type { MonotonicMs } from '../../../../base/clock.ts';

/** A Raft leader's view of one follower's replication progress. */
export class FollowerProgress {
  readonly id: string;
  /** Highest index that is known to match the leader's log and to be synced on the follower (Raft's matchIndex). */
  match = 0;
  /** Index of the next entry to send (Raft's nextIndex). */
  next: number;
  /**
   * The latest round to which the follower has responded. The leader numbers its heartbeats as rounds, and followers
   * echo the number.
   */
  round = 0;
  /** When the follower last responded, or when the leader began to track it. */
  heardAt: MonotonicMs;
  /**
   * How the leader replicates to this follower:
   * - `probe`: the match index is unknown, so one message is in flight at a time.
   * - `stream`: entries are pipelined.
   * - `snapshot`: a snapshot is sent in chunks.
   */
  mode: 'probe' | 'stream' | 'snapshot' = 'probe';
  /** In `probe` mode: whether a message is awaiting its response. */
  isWaiting = false;
  /** In `snapshot` mode: byte offset of the next chunk. */
  offset = 0;
  /** In `snapshot` mode: index of the snapshot being sent. */
  snapshotIndex = 0;
  /** In `snapshot` mode: the round in which the last chunk was sent. */
  chunkRound = 0;
  /** Index of the last entry of each unacknowledged message, oldest first. */
  readonly inFlight: number[] = [];

  constructor(id: string, next: number, now: MonotonicMs) {
    this.id = id;
    this.next = next;
    this.heardAt = now;
  }

  /** Whether more entries may be sent without waiting for a response. */
  canSend(messagesMax: number): boolean {
    return this.mode !== 'snapshot' && !this.isWaiting && this.inFlight.length < messagesMax;
  }

  /** Records that the logs match up to `index`. Returns false for a stale response. */
  recordMatch(index: number): boolean {
    while ((this.inFlight[0] ?? Infinity) <= index) this.inFlight.shift();
    const isNew = index > this.match;
    this.match = Math.max(this.match, index);
    this.isWaiting = false;
    if (this.mode === 'probe' || (this.mode === 'snapshot' && index >= this.snapshotIndex)) {
      this.mode = 'stream';
      this.next = this.match + 1;
    }
    this.next = Math.max(this.next, this.match + 1);
    return isNew;
  }

  /**
   * Records that the logs differ at `previous`. `hint` is the last index that may match. Returns false for a stale
   * response.
   */
  recordMismatch(previous: number, hint: number): boolean {
    const isStale = previous <= this.match || (this.mode === 'probe' && previous !== this.next - 1);
    if (isStale || this.mode === 'snapshot') return false;
    this.probe(Math.max(this.match, Math.min(hint, previous - 1)) + 1);
    return true;
  }

  /** Switches to `probe` mode, to search for the last matching entry. */
  probe(next: number): void {
    this.mode = 'probe';
    this.next = next;
    this.isWaiting = false;
    this.inFlight.length = 0;
  }
}
