/**
 * The contract between `RaftMachine`, the pure Raft implementation of the embedded registry, and the driver that does
 * its disk and network I/O. A voter is one member of the Raft group.
 */
import type { RaftEntry, Voter } from './raft-entry.ts';
import type { RaftMessage } from './raft-message.ts';

/** Timeouts and limits of Raft. They may differ between voters. */
export interface RaftRules {
  readonly heartbeatMs: number;
  /**
   * Minimum election timeout. A voter starts an election after one to two times this long without a message from a
   * leader.
   */
  readonly electionMs: number;
  /** Limit on the size of uncommitted entries. At the limit the leader refuses proposals. */
  readonly waitingBytesMax: number;
  /** Target size of the entries, or of the snapshot chunk, in one message. */
  readonly messageBytes: number;
  /** Limit on unacknowledged messages with entries, for each follower. */
  readonly messagesMax: number;
}

/** These defaults suit an event loop that may stall for 100 ms, and disks that sync in a few milliseconds. */
export const defaultRaftRules: RaftRules = {
  heartbeatMs: 250,
  electionMs: 1000,
  waitingBytesMax: 0x0200_0000,
  messageBytes: 0x4_0000,
  messagesMax: 16,
};

/** The current term and vote. A voter must never lose them, and stores both in one write. */
export interface StoredVote {
  readonly term: number;
  /** Id of the candidate that got the vote in this term, or empty if none did. */
  readonly vote: string;
}

/** The state after applying all entries up to `index`. */
export interface RaftSnapshot {
  readonly index: number;
  readonly term: number;
  readonly voters: readonly Voter[];
  readonly data: Uint8Array;
}

/**
 * The side effects that the state machine requests from its driver. The methods MUST NOT call back into the state
 * machine.
 *
 * The driver stores data in call order, and reports each completion: `saveVote` with `voteSaved()`, and `write` and
 * `install` with `written()`. After a failed write it stops the voter for good, because it is unknown what was stored.
 */
export interface RaftEffects {
  saveVote(vote: StoredVote): void;
  /** Truncates the log at `from`, then appends and syncs `entries`. */
  write(from: number, entries: readonly RaftEntry[]): void;
  /**
   * Replaces the state and the log with a snapshot: immediately in memory, and in order with the other writes on disk.
   */
  install(snapshot: RaftSnapshot): void;
  /** Sends a message, which may be lost. */
  send(to: string, message: RaftMessage): void;
  /** Applies a committed entry. It is called once for each entry, in order. */
  apply(index: number, entry: RaftEntry): void;
  /**
   * Reports that a read may be served: this voter was leader when `read` was called, and all entries committed by then
   * are applied.
   */
  readReady(id: number): void;
  /**
   * Reports that the role, the term or the leader has changed. Reads and proposals of an earlier leadership get no more
   * notifications.
   */
  changed(): void;
}
