/**
 * The protocol by which nodes agree on the owner of each *slot* (a group of keys), and replicate its records to
 * *followers*. A *term* is one period of ownership, whose changes are numbered. A *history* summarizes which changes of
 * which terms a node has. A *lease* assures an owner for a short time that nobody has replaced it.
 */
import type { History } from './history.ts';
import type { StoredRecord } from './record-memory.ts';
import type { Term } from './term.ts';

/**
 * Messages between nodes about one slot. `attempt` numbers the transfers of a node, so that late chunks of an old one
 * have no effect.
 */
export type SlotMessage =
  /** Requests the receiver's promise that the sender may own the slot in `term`. */
  | { readonly kind: 'ask'; readonly slot: number; readonly term: Term }
  /** Grants an `ask`: the sender refuses older terms from now on. `history` describes the records that it has. */
  | { readonly kind: 'promise'; readonly slot: number; readonly term: Term; readonly history: History }
  /** Denies an `ask`, because the sender owns the slot in `term`. */
  | { readonly kind: 'mine'; readonly slot: number; readonly term: Term }
  /** Defers an `ask`, which should be repeated soon. */
  | { readonly kind: 'wait'; readonly slot: number; readonly term: Term }
  /** Denies a request, because the sender has promised the newer `term`. */
  | { readonly kind: 'refused'; readonly slot: number; readonly term: Term }
  /**
   * Queries, for the takeover in `term`, whether the owner of the earlier term `owner` has lost the receiver's lease.
   */
  | { readonly kind: 'oust'; readonly slot: number; readonly term: Term; readonly owner: Term }
  /** Confirms an `oust`: the old owner has lost the sender's lease. */
  | { readonly kind: 'ousted'; readonly slot: number; readonly term: Term }
  /** Prompts the receiver to take the slot over. */
  | { readonly kind: 'take'; readonly slot: number }
  /**
   * A call is waiting for the slot, which has no owner. If the receiver is next in rank, it takes this slot over before
   * the others.
   */
  | { readonly kind: 'want'; readonly slot: number }
  /** Requests all records that the receiver has of the slot. */
  | { readonly kind: 'collect'; readonly slot: number; readonly attempt: number }
  /** Makes the receiver a follower of the sender. */
  | { readonly kind: 'follow'; readonly slot: number; readonly term: Term; readonly attempt: number }
  /** Reports the sender's history to the owner. With attempt 0, the sender is neither owner nor follower. */
  | { readonly kind: 'holding'; readonly slot: number; readonly attempt: number; readonly history: History }
  | RecordsMessage
  /** The next changes of the owner, from number `from` on. */
  | {
      readonly kind: 'change';
      readonly slot: number;
      readonly attempt: number;
      readonly from: number;
      readonly changes: readonly KeyChange[];
    }
  /** Acknowledges that the follower has stored all changes up to `number`. */
  | { readonly kind: 'held'; readonly slot: number; readonly attempt: number; readonly number: number }
  /** Acknowledges a chunk of records. */
  | { readonly kind: 'got'; readonly slot: number; readonly attempt: number; readonly index: number }
  | ForgetMessage;

/**
 * Allows the receiver to delete the records that `history` covers. Term and attempt show whether a later `follow` has
 * superseded this message.
 */
export interface ForgetMessage {
  readonly kind: 'forget';
  readonly slot: number;
  readonly term: Term;
  readonly attempt: number;
  readonly history: History;
}

/** A chunk of the records of a slot. */
export interface RecordsMessage {
  readonly kind: 'records';
  readonly slot: number;
  readonly attempt: number;
  readonly index: number;
  /** The number of the owner's last change before this chunk. It reveals a change that was lost between two chunks. */
  readonly number: number;
  readonly records: readonly (readonly [key: string, record: StoredRecord])[];
  /** Keys of records that the receiver has already. */
  readonly unchanged: readonly string[];
  /** Set only in the last chunk: the history of all chunks together. */
  readonly history: History | undefined;
  /** True if the receiver already has all records, and should keep them. */
  readonly keep: boolean;
}

/** One change; without a value the record is deleted. */
export interface KeyChange {
  readonly key: string;
  readonly value: Uint8Array | undefined;
}

/** Messages between nodes that do not belong to a slot. */
export type NodeMessage =
  /** Requests a lease. `question` is the number of the request. */
  | { readonly kind: 'lease'; readonly question: number }
  /** Grants a lease. `seenMs` is how long the sender has seen the receiver without interruption. */
  | { readonly kind: 'leased'; readonly question: number; readonly seenMs: number }
  /**
   * The nodes that are present for the sender. Sent before the response to `ask`, and again if they change soon
   * afterwards.
   */
  | { readonly kind: 'members'; readonly names: readonly string[] };
