import type { History } from './history.js';
import type { StoredRecord } from './record-memory.js';
import type { Term } from './term.js';

/** What nodes tell each other about one slot. `attempt` numbers the transfers of a node, so that late pieces of an old one have no effect. */
export type SlotMessage =
  /** May I own the slot in this term? */
  | { readonly kind: 'ask'; readonly slot: number; readonly term: Term }
  /** Yes, and I refuse older terms from now on. This is what I have. */
  | { readonly kind: 'promise'; readonly slot: number; readonly term: Term; readonly history: History }
  /** No: I own it. */
  | { readonly kind: 'mine'; readonly slot: number; readonly term: Term }
  /** Ask again soon. */
  | { readonly kind: 'wait'; readonly slot: number; readonly term: Term }
  /** No: I have promised a newer term. */
  | { readonly kind: 'refused'; readonly slot: number; readonly term: Term }
  /** I ask in `term`. Has the owner of this earlier term lost your lease? */
  | { readonly kind: 'oust'; readonly slot: number; readonly term: Term; readonly owner: Term }
  /** Yes. */
  | { readonly kind: 'ousted'; readonly slot: number; readonly term: Term }
  /** You should own the slot: ask everybody. */
  | { readonly kind: 'take'; readonly slot: number }
  /** A call waits for the slot, which has no owner. If you are the next one, take it before the others. */
  | { readonly kind: 'want'; readonly slot: number }
  /** Send me all that you have. */
  | { readonly kind: 'collect'; readonly slot: number; readonly attempt: number }
  /** Keep the replica. */
  | { readonly kind: 'follow'; readonly slot: number; readonly term: Term; readonly attempt: number }
  /** This is what I have. Attempt 0: and I am neither owner nor follower. */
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
  /** I have everything up to this number. */
  | { readonly kind: 'held'; readonly slot: number; readonly attempt: number; readonly number: number }
  /** I have this piece. */
  | { readonly kind: 'got'; readonly slot: number; readonly attempt: number; readonly index: number }
  | ForgetMessage;

/** You need not keep the records of this history. Term and attempt show whether a later `follow` has overtaken it. */
export interface ForgetMessage {
  readonly kind: 'forget';
  readonly slot: number;
  readonly term: Term;
  readonly attempt: number;
  readonly history: History;
}

/** A piece of the records of a slot. */
export interface RecordsMessage {
  readonly kind: 'records';
  readonly slot: number;
  readonly attempt: number;
  readonly index: number;
  /** The last change of the owner before this piece: shows whether one was lost between two pieces. */
  readonly number: number;
  readonly records: readonly (readonly [key: string, record: StoredRecord])[];
  /** Keys of records that the receiver has already. */
  readonly unchanged: readonly string[];
  /** Set in the last piece: what all pieces together contain. */
  readonly history: History | undefined;
  /** The receiver has all of it already and keeps what it has. */
  readonly keep: boolean;
}

/** One change; without a value the record is deleted. */
export interface KeyChange {
  readonly key: string;
  readonly value: Uint8Array | undefined;
}

/** What nodes tell each other about themselves. */
export type NodeMessage =
  /** Do you see me? */
  | { readonly kind: 'lease'; readonly question: number }
  /** Yes, and for this long without a break. */
  | { readonly kind: 'leased'; readonly question: number; readonly seenMs: number }
  /** These nodes are present for me. Sent before the answer to `ask`, and when it changes soon afterwards. */
  | { readonly kind: 'members'; readonly names: readonly string[] };
