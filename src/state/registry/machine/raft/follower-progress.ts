import type { MonotonicMs } from '../../../../base/clock.js';

/** What the leader knows about one other voter. */
export class FollowerProgress {
  readonly id: string;
  /** The last entry that is equal on both sides, and stored there. */
  match = 0;
  /** The next entry to send. */
  next: number;
  /** The last round that this voter answered. */
  round = 0;
  heardAt: MonotonicMs;
  /**
   * `probe`: it is not known where the logs are equal, so one message at a time. `stream`: entries follow without waiting. `snapshot`: it
   * gets parts of a snapshot.
   */
  mode: 'probe' | 'stream' | 'snapshot' = 'probe';
  /** In mode `probe`: a message waits for its answer. */
  isWaiting = false;
  /** In mode `snapshot`: where the next part begins. */
  offset = 0;
  /** In mode `snapshot`: which one. */
  snapshotIndex = 0;
  /** In mode `snapshot`: the round in which the last part was sent. */
  partRound = 0;
  /** The last entry of each message without an answer. */
  readonly flights: number[] = [];

  constructor(id: string, next: number, now: MonotonicMs) {
    this.id = id;
    this.next = next;
    this.heardAt = now;
  }

  /** Says whether entries may be sent before another answer comes. */
  canSend(messagesMax: number): boolean {
    return this.mode !== 'snapshot' && !this.isWaiting && this.flights.length < messagesMax;
  }

  /** Notes that the logs are equal up to an entry. Returns false for an outdated answer. */
  matched(index: number): boolean {
    while ((this.flights[0] ?? Infinity) <= index) this.flights.shift();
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

  /** Notes that the logs differ at `previous`. `hint` is the last entry that may be equal. Returns false for an outdated answer. */
  differed(previous: number, hint: number): boolean {
    const isOld = previous <= this.match || (this.mode === 'probe' && previous !== this.next - 1);
    if (isOld || this.mode === 'snapshot') return false;
    this.probe(Math.max(this.match, Math.min(hint, previous - 1)) + 1);
    return true;
  }

  /** Begins to search for the last equal entry. */
  probe(next: number): void {
    this.mode = 'probe';
    this.next = next;
    this.isWaiting = false;
    this.flights.length = 0;
  }
}
