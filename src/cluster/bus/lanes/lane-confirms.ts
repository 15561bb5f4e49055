import { handledCode } from '../machine/bus-frame.ts';
import type { ConfirmOutcome, ConfirmListener, EventCopy } from '../outlet.ts';
import { PendingConfirms } from './pending-confirms.ts';

/**
 * Matches the responses of a peer to the `publishConfirmed` calls that wait for them, for one outgoing *lane*: the
 * channel on which this node sends numbered events to that peer. A confirmation waits for one of three levels:
 * `written` to the operating system, `delivered` to the peer, or `handled` by its handlers.
 *
 * Each is settled exactly once, or dropped when its publisher stops waiting. Sequence numbers only grow, so each level
 * stays sorted. They restart only when the lane begins a new *window*, its buffer of unacknowledged events.
 */
export class LaneConfirms {
  readonly #node: string;
  readonly #awaitingWritten = new PendingConfirms();
  readonly #awaitingDelivered = new PendingConfirms();
  readonly #awaitingHandled = new PendingConfirms();
  /** The recipient shared by all events that are not addressed to a group. */
  readonly #ungroupedRecipient: EventCopy;
  /** Highest sequence number already reported as refused. Prevents duplicate reports after a reconnect. */
  #lastRefusedNumber = 0;

  constructor(node: string) {
    this.#node = node;
    this.#ungroupedRecipient = { node, won: [] };
  }

  get size(): number {
    return this.#awaitingWritten.size + this.#awaitingDelivered.size + this.#awaitingHandled.size;
  }

  /** True when no more events with a confirmation can be accepted. */
  get isFull(): boolean {
    return this.size >= confirmsMax;
  }

  /**
   * Registers the confirmation of an event that was accepted with sequence number `number`. A *group* is a set of
   * subscriptions of which only one gets each event, and `chosenGroups` lists those for which the publisher chose this
   * peer.
   */
  add(number: number, listener: ConfirmListener, chosenGroups: readonly string[] | undefined): void {
    const pending = this.#levelOf(listener);
    const entry = { number, copy: this.#recipientOf(chosenGroups), confirming: listener };
    pending.push(entry);
    // Remove the entry when the publisher stops waiting.
    listener.whenOver(() => void pending.close(entry));
  }

  /** Settles as `unsent` the confirmation of an event that a new window did not accept. */
  refuse(listener: ConfirmListener, chosenGroups: readonly string[] | undefined): void {
    listener.settle(this.#recipientOf(chosenGroups), 'unsent');
  }

  /** Handles the peer's acknowledgement of all events up to `number`. */
  delivered(number: number): void {
    settleUpTo(this.#awaitingWritten, number, 'confirmed');
    settleUpTo(this.#awaitingDelivered, number, 'confirmed');
  }

  /** Confirms the level `written` for all events up to `number`, which the operating system has accepted. */
  written(number: number): void {
    settleUpTo(this.#awaitingWritten, number, 'confirmed');
  }

  /** True if a confirmation of level `written` is pending for an event up to `number`. */
  awaitsWritten(number: number): boolean {
    const first = this.#awaitingWritten.first();
    return first !== undefined && first.number <= number;
  }

  /**
   * Handles the peer's result for one event, a `handledCode`.
   *
   * The result may say that a group for which the peer was chosen has no member there any more, so that the group never
   * got the event. A waiting confirmation passes that on to its publisher. If none is waiting, this method returns
   * true, and the caller must report the loss.
   */
  handled(number: number, code: number): boolean {
    // `refused` means that nobody on the peer got the event. It fails a confirmation of any level, and arrives before
    // the acknowledgement that would confirm it. Other results matter only at the level `handled`.
    const pending =
      code === handledCode.refused ? this.#levels().find((level) => level.find(number)) : this.#awaitingHandled;
    const entry = pending?.find(number);
    if (entry !== undefined) {
      pending?.close(entry)?.settle(entry.copy, handledOutcome(code));
      return false;
    }
    // `partial` means that other subscriptions got the event, but one of its groups did not.
    if (code !== handledCode.refused && code !== handledCode.partial) return false;
    // Refusals arrive in sequence order, and are repeated after a reconnect.
    const isNew = number > this.#lastRefusedNumber;
    if (isNew) this.#lastRefusedNumber = number;
    return isNew;
  }

  /** Settles all confirmations up to `number` as `link-lost`. */
  lost(number: number): void {
    for (const pending of this.#levels()) settleUpTo(pending, number, 'link-lost');
  }

  /**
   * Settles all confirmations because the window has ended. With `retainsUnsent`, those of never-sent events are only
   * removed, because the next window registers them again.
   */
  end(neverSent: ReadonlySet<ConfirmListener | undefined>, retainsUnsent: boolean): void {
    const all = this.#levels().flatMap((pending) => pending.takeAll());
    this.#lastRefusedNumber = 0;
    for (const [listener, recipient] of all) {
      const isUnsent = neverSent.has(listener);
      if (!isUnsent || !retainsUnsent) listener.settle(recipient, isUnsent ? 'unsent' : 'link-lost');
    }
  }

  #levels(): readonly PendingConfirms[] {
    return [this.#awaitingWritten, this.#awaitingDelivered, this.#awaitingHandled];
  }

  #levelOf({ level }: ConfirmListener): PendingConfirms {
    if (level === 'handled') return this.#awaitingHandled;
    return level === 'written' ? this.#awaitingWritten : this.#awaitingDelivered;
  }

  #recipientOf(chosenGroups: readonly string[] | undefined): EventCopy {
    return chosenGroups === undefined ? this.#ungroupedRecipient : { node: this.#node, won: chosenGroups };
  }
}

/** Maximum pending confirmations per lane. Each ends by its deadline at the latest. */
const confirmsMax = 65_536;

/** Settles all confirmations up to `number`. Any that listeners add meanwhile have larger numbers. */
function settleUpTo(pending: PendingConfirms, number: number, outcome: ConfirmOutcome): void {
  for (let entry = pending.first(); entry !== undefined && entry.number <= number; entry = pending.first()) {
    pending.close(entry)?.settle(entry.copy, outcome);
  }
}

function handledOutcome(code: number): ConfirmOutcome {
  if (code === handledCode.refused) return 'refused';
  if (code === handledCode.invalid) return 'invalid';
  if (code === handledCode.dropped) return 'handler-dropped';
  if (code === handledCode.unwanted) return 'unwanted';
  return code === handledCode.done ? 'confirmed' : 'handler-failed';
}
