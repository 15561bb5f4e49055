import { invariant } from '../../../base/assert.ts';
import type { ForgetMessage, KeyChange, RecordsMessage } from './placement-messages.ts';
import type { RoleContext } from './role-context.ts';
import { SlotContents } from './slot-contents.ts';
import type { Following, IncomingTransfer, SlotState } from './slot-state.ts';
import { compareTerms, type Term } from './term.ts';

/**
 * The follower's side of replication for *slots*, the groups of keys that placement assigns to an owner node.
 * `RoleMachine` passes it the messages, and `Replicator` is the owner's side.
 *
 * The owner sends `follow` with its *term* (period of ownership) and a number for this *attempt*. The follower responds
 * with `holding`, which carries its *history*: a summary of the changes that it has. It then receives the records in
 * chunks, and from then on each change, and acknowledges them with `held` once they are stored.
 *
 * A follower keeps its old records until it has all of the new ones, because the owner can die during the transfer.
 */
export class Followings {
  readonly #context: RoleContext;

  constructor(context: RoleContext) {
    this.#context = context;
  }

  /**
   * Handles `follow`, with which an owner makes this node a follower. The caller has checked that the term is not too
   * old.
   */
  begin(slot: SlotState, owner: string, { term, attempt }: { readonly term: Term; readonly attempt: number }): void {
    const { effects, now, limits } = this.#context;
    invariant(slot.ownership === undefined && slot.takeover === undefined, 'a follower that neither owns nor asks');
    invariant(compareTerms(slot.promised ?? term, term) <= 0, 'no owner of an older term than the promised one');
    const current = slot.following;
    const currentAttempt = current !== undefined && compareTerms(current.term, term) === 0 ? current.attempt : 0;
    // Ignore an outdated attempt. A repeated one keeps its state, and only gets the response again.
    if (currentAttempt > attempt) return;
    if (currentAttempt < attempt) {
      slot.following = { owner, term, attempt, incoming: undefined, isLive: false, mayBeDismissed: false };
    }
    // Refuse older terms from now on, and postpone this node's own takeover and its next report to the owner.
    slot.promised = term;
    slot.takeoverAt = now + limits.backOffMs;
    slot.nextReportAt = now + limits.followerReportMs;
    effects.send(owner, { kind: 'holding', slot: slot.index, attempt, history: slot.contents.history });
  }

  /**
   * Handles one chunk of a transfer. The last chunk replaces the slot's records, and makes this node a live follower.
   * With `keep`, the owner says that this node already has all records.
   */
  onRecords(slot: SlotState, following: Following, message: RecordsMessage): void {
    const { attempt, index, history, number, keep } = message;
    if (index === 0) following.incoming = { attempt, records: new Map(), nextIndex: 0, number };
    const { incoming } = following;
    // A lost chunk or change is detected here. The owner restarts the transfer, because no `held` arrives.
    if (incoming?.number !== number || !addChunk(this.#context, slot, incoming, message)) return;
    // Only the last chunk has a history. A history without a term is malformed, because no change could follow it.
    if (history?.newest === undefined || (keep && !history.equals(slot.contents.history))) return;
    this.#context.replace(
      slot,
      keep
        ? new SlotContents(slot.contents.records, history, slot.contents.bytes)
        : new SlotContents(incoming.records, history),
    );
    following.incoming = undefined;
    following.isLive = true;
    this.#acknowledge(slot, following);
  }

  /**
   * Handles changes that are numbered from `firstNumber` on. A live follower applies and acknowledges them. During a
   * transfer, they are applied to the incoming records. Changes that are out of sequence are ignored.
   */
  onChange(slot: SlotState, following: Following, firstNumber: number, changes: readonly KeyChange[]): void {
    const { incoming } = following;
    const { memory, effects } = this.#context;
    if (following.isLive) {
      if (firstNumber !== slot.contents.number + 1) return;
      for (const { key, value } of changes) {
        slot.contents.change(key, value, memory);
        effects.changed(slot, key);
      }
      this.#acknowledge(slot, following);
      return;
    }
    // The changes must directly follow the last one that the transfer contains.
    if (incoming?.number !== firstNumber - 1) return;
    for (const { key, value } of changes) {
      incoming.number += 1;
      if (value === undefined) incoming.records.delete(key);
      else incoming.records.set(key, memory.createRecord(key, following.term, incoming.number, value));
    }
  }

  /**
   * Handles `forget`: an owner does not need this node's records. They are deleted if the owner has all of their
   * changes. Otherwise this node reports them to the owner again at the next opportunity.
   */
  onForget(slot: SlotState, { term, attempt, history }: ForgetMessage): void {
    const { following, contents } = slot;
    if (slot.ownership !== undefined || slot.takeover !== undefined) return;
    // Ignore a `forget` that a later term or attempt has superseded.
    if (following !== undefined && (compareTerms(following.term, term) || following.attempt - attempt) > 0) return;
    slot.following = undefined;
    if (compareTerms(contents.history.newest?.term ?? term, term) > 0) {
      // This node has records of a later term than the sender's. The owner of that term may rely on them, so keep them.
      // If that owner no longer exists, the refusal makes the sender begin an even later term.
      this.#context.effects.send(term.node, { kind: 'refused', slot: slot.index, term: slot.promised ?? term });
    } else if (history.covers(contents.history)) this.#context.replace(slot, new SlotContents());
    else slot.nextReportAt = 0;
  }

  /**
   * Sends this node's history to the owner in a `holding` message, if a report is due. The owner can then fetch the
   * records, or let this node delete them. Attempt 0 says that this node is not a follower of that owner. A follower
   * reports too, at a long interval, in case the owner has replaced it and the `forget` was lost. For a slot without
   * records it does so only after a new link, because a role can have thousands of such slots.
   */
  reportRecords(slot: SlotState, owner: string): void {
    const { now, limits, effects } = this.#context;
    const attempt = slot.following?.owner === owner ? slot.following.attempt : 0;
    const intervalMs = attempt === 0 ? this.#nonFollowerReportIntervalMs(slot) : limits.followerReportMs;
    // Return if the report is not due yet. But a due time more than one interval away was set with the long interval of
    // a follower, under an earlier owner. Then report now, because the new owner may be missing these records.
    if (now < slot.nextReportAt && slot.nextReportAt <= now + intervalMs) return;
    slot.nextReportAt = now + intervalMs;
    if (attempt !== 0 && slot.contents.records.size === 0 && slot.following?.mayBeDismissed === false) return;
    effects.send(owner, { kind: 'holding', slot: slot.index, attempt, history: slot.contents.history });
  }

  /**
   * The interval between the reports of a node that is not a follower. It is longer for background slots (empty ones
   * that no call waits for), because a node that has returned has thousands of them to report. A node that is leaving,
   * and so is no longer in `ranking`, always uses the short interval, because its shutdown waits for the responses.
   */
  #nonFollowerReportIntervalMs(slot: SlotState): number {
    const { limits, ranking, self } = this.#context;
    return ranking.has(self) && this.#context.isBackground(slot) ? limits.slowRetryMs : limits.nonFollowerReportMs;
  }

  #acknowledge(slot: SlotState, following: Following): void {
    const { effects } = this.#context;
    invariant(following.isLive && slot.ownership === undefined, 'that only a complete follower acknowledges changes');
    const { attempt, owner } = following;
    const { number } = slot.contents;
    effects.whenStored(() => {
      if (slot.following === following) effects.send(owner, { kind: 'held', slot: slot.index, attempt, number });
    });
  }
}

/**
 * Adds a chunk to those that arrived before. Returns false if it is out of order, or names an unchanged record that
 * this node does not have.
 */
export function addChunk(
  { memory }: RoleContext,
  slot: SlotState,
  incoming: IncomingTransfer,
  chunk: RecordsMessage,
): boolean {
  if (incoming.attempt !== chunk.attempt || incoming.nextIndex !== chunk.index) return false;
  for (const key of chunk.unchanged) {
    const record = slot.contents.records.get(key);
    if (record === undefined) return false;
    incoming.records.set(key, record);
  }
  for (const [key, { term, number, value }] of chunk.records) {
    incoming.records.set(key, memory.createRecord(key, term, number, value));
  }
  incoming.nextIndex += 1;
  return true;
}
