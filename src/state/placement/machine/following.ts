import { invariant } from '../../../base/assert.js';
import type { ForgetMessage, KeyChange, RecordsMessage } from './placement-messages.js';
import type { RoleContext } from './role-context.js';
import { SlotContents } from './slot-contents.js';
import type { Following, Incoming, SlotState } from './slot-state.js';
import { compareTerms, type Term } from './term.js';

/** What a node does as the follower of another one. It keeps what it has until it has all of the new records, because the owner can die during the transfer. */
export class Followings {
  readonly #context: RoleContext;

  constructor(context: RoleContext) {
    this.#context = context;
  }

  /** An owner asks this node to keep the replica. The caller has made sure that the term is not too old. */
  begin(slot: SlotState, owner: string, { term, attempt }: { readonly term: Term; readonly attempt: number }): void {
    const { effects, now, limits } = this.#context;
    invariant(slot.ownership === undefined && slot.question === undefined, 'a follower that neither owns nor asks');
    invariant(compareTerms(slot.promised ?? term, term) <= 0, 'no owner of an older term than the promised one');
    const known = slot.following;
    const knownAttempt = known !== undefined && compareTerms(known.term, term) === 0 ? known.attempt : 0;
    if (knownAttempt > attempt) return;
    if (knownAttempt < attempt) slot.following = { owner, term, attempt, incoming: undefined, isLive: false };
    slot.promised = term;
    slot.askAt = now + limits.backOffMs;
    slot.offerAt = now + limits.copyOfferMs;
    effects.send(owner, { kind: 'holding', slot: slot.index, attempt, history: slot.contents.history });
  }

  onRecords(slot: SlotState, following: Following, message: RecordsMessage): void {
    const { attempt, index, history, number, keep } = message;
    if (index === 0) following.incoming = { attempt, records: new Map(), nextIndex: 0, number };
    const { incoming } = following;
    // What was lost on the way is noticed here. The owner starts again, because no `held` comes.
    if (incoming?.number !== number || !addPiece(this.#context, slot, incoming, message)) return;
    // Only the last piece has a history. One without a term is malformed, because no change could follow it.
    if (history?.newest === undefined || (keep && !history.equals(slot.contents.history))) return;
    this.#context.replace(
      slot,
      keep
        ? new SlotContents(slot.contents.records, history, slot.contents.bytes)
        : new SlotContents(incoming.records, history),
    );
    following.incoming = undefined;
    following.isLive = true;
    this.#sayHeld(slot, following);
  }

  onChange(slot: SlotState, following: Following, from: number, changes: readonly KeyChange[]): void {
    const { incoming } = following;
    const { memory, effects } = this.#context;
    if (following.isLive) {
      if (from !== slot.contents.number + 1) return;
      for (const { key, value } of changes) {
        slot.contents.change(key, value, memory);
        effects.changed(slot, key);
      }
      this.#sayHeld(slot, following);
      return;
    }
    if (incoming?.number !== from - 1) return;
    for (const { key, value } of changes) {
      incoming.number += 1;
      if (value === undefined) incoming.records.delete(key);
      else incoming.records.set(key, memory.keep(key, following.term, incoming.number, value));
    }
  }

  /** An owner does not need the records of this node. */
  onForget(slot: SlotState, { term, attempt, history }: ForgetMessage): void {
    const { following, contents } = slot;
    if (slot.ownership !== undefined || slot.question !== undefined) return;
    if (following !== undefined && (compareTerms(following.term, term) || following.attempt - attempt) > 0) return;
    slot.following = undefined;
    if (compareTerms(contents.history.newest?.term ?? term, term) > 0) {
      // A later owner may count on these records. If there is none, the sender begins a later term.
      this.#context.effects.send(term.node, { kind: 'refused', slot: slot.index, term: slot.promised ?? term });
    } else if (history.covers(contents.history)) this.#context.replace(slot, new SlotContents());
    else slot.offerAt = 0;
  }

  /** Tells the owner what this node has. A replica does it rarely, in case the owner has chosen another node and the message was lost. */
  offer(slot: SlotState, owner: string): void {
    const { now, limits, effects } = this.#context;
    const attempt = slot.following?.owner === owner ? slot.following.attempt : 0;
    const pauseMs = attempt === 0 ? this.#offerPauseMs(slot) : limits.copyOfferMs;
    // The long pause of a replica ends when the tables name another owner, which may lack these records.
    if (now < slot.offerAt && slot.offerAt <= now + pauseMs) return;
    slot.offerAt = now + pauseMs;
    effects.send(owner, { kind: 'holding', slot: slot.index, attempt, history: slot.contents.history });
  }

  /** A node that has returned has thousands of empty slots to offer. Only one that leaves waits for the answers. */
  #offerPauseMs(slot: SlotState): number {
    const { limits, ranking, self } = this.#context;
    return ranking.has(self) && this.#context.isBackground(slot) ? limits.askBehindMs : limits.offerMs;
  }

  #sayHeld(slot: SlotState, following: Following): void {
    const { effects } = this.#context;
    invariant(following.isLive && slot.ownership === undefined, 'that only a complete follower acknowledges changes');
    const { attempt, owner } = following;
    const { number } = slot.contents;
    effects.whenStored(() => {
      if (slot.following === following) effects.send(owner, { kind: 'held', slot: slot.index, attempt, number });
    });
  }
}

/** Adds a piece to those that arrived before. Returns false if something is missing. */
export function addPiece({ memory }: RoleContext, slot: SlotState, incoming: Incoming, piece: RecordsMessage): boolean {
  if (incoming.attempt !== piece.attempt || incoming.nextIndex !== piece.index) return false;
  for (const key of piece.unchanged) {
    const record = slot.contents.records.get(key);
    if (record === undefined) return false;
    incoming.records.set(key, record);
  }
  for (const [key, { term, number, value }] of piece.records) {
    incoming.records.set(key, memory.keep(key, term, number, value));
  }
  incoming.nextIndex += 1;
  return true;
}
