import type { RaftEntry, Voter } from './raft-entry.js';
import type { RaftMessage } from './raft-message.js';

/** Times and limits. They may differ between voters. */
export interface RaftRules {
  readonly heartbeatMs: number;
  /** A voter that hears no leader for this long, and up to twice as long, starts an election. */
  readonly electionMs: number;
  /** Bytes of entries that wait for a majority. At the limit the leader refuses more. */
  readonly waitingBytesMax: number;
  /** Entries of one message. */
  readonly messageBytes: number;
  /** Messages with entries that one voter has not answered. */
  readonly messagesMax: number;
}

/** Suits an event loop that may stand still for 100 ms, and disks that need some milliseconds. */
export const defaultRaftRules: RaftRules = {
  heartbeatMs: 250,
  electionMs: 1000,
  waitingBytesMax: 0x0200_0000,
  messageBytes: 0x4_0000,
  messagesMax: 16,
};

/** What a voter must never forget, and stores in one write. */
export interface StoredVote {
  readonly term: number;
  /** The voter that got the vote in this term; empty if none did. */
  readonly vote: string;
}

/** The state up to an entry. */
export interface RaftSnapshot {
  readonly index: number;
  readonly term: number;
  readonly voters: readonly Voter[];
  readonly data: Uint8Array;
}

/**
 * What the state machine has its driver do. The methods MUST NOT call the state machine.
 *
 * The driver stores in the order of these calls, and reports each end: `saveVote` with `voteSaved()`; `write` and `install` with `written()`.
 * After a failure it stops the voter for good: whether the data is stored is not known, so nothing more may be said about it.
 */
export interface RaftEffects {
  saveVote(vote: StoredVote): void;
  /** Removes all entries from `from` on, then stores these, so that they survive a power failure. */
  write(from: number, entries: readonly RaftEntry[]): void;
  /** Replaces state and log by a snapshot: at once in memory, and in the order of the writes on the disk. */
  install(snapshot: RaftSnapshot): void;
  /** Sends a message, which may get lost. */
  send(to: string, message: RaftMessage): void;
  /** An entry is committed. Each comes once, in order. */
  apply(index: number, entry: RaftEntry): void;
  /** This voter led when `read` was called, and all entries that were committed then are applied. */
  readReady(id: number): void;
  /** The role, the term or the leader changed. Reads and proposals of an earlier leadership get no more notifications. */
  changed(): void;
}
