import { handledCode } from '../machine/bus-frame.js';
import type { ConfirmOutcome, ConfirmListener, EventCopy } from '../outlet.js';
import { PendingConfirms } from './pending-confirms.js';

/**
 * The open confirmations of one lane. Each is settled exactly once, or forgotten when nobody waits for it any more.
 * Numbers only grow, so the confirmations of each level are sorted.
 */
export class LaneConfirms {
  readonly #node: string;
  readonly #written = new PendingConfirms();
  readonly #delivered = new PendingConfirms();
  readonly #handled = new PendingConfirms();
  readonly #plainCopy: EventCopy;
  /** The last number reported as refused. */
  #refusedTo = 0;

  constructor(node: string) {
    this.#node = node;
    this.#plainCopy = { node, won: [] };
  }

  get size(): number {
    return this.#written.size + this.#delivered.size + this.#handled.size;
  }

  /** True when no more events with a confirmation can be accepted. */
  get isFull(): boolean {
    return this.size >= confirmsMax;
  }

  /** An event was accepted as `number`. */
  add(number: number, confirming: ConfirmListener, won: readonly string[] | undefined): void {
    const pending = this.#levelOf(confirming);
    const owed = { number, copy: this.#copy(won), confirming };
    pending.push(owed);
    confirming.whenOver(() => void pending.end(owed));
  }

  /** An event was refused after all. */
  refuse(confirming: ConfirmListener, won: readonly string[] | undefined): void {
    confirming.settle(this.#copy(won), 'unsent');
  }

  /** The peer has received everything up to `number`. */
  delivered(number: number): void {
    settle(this.#written, number, 'confirmed');
    settle(this.#delivered, number, 'confirmed');
  }

  /** The operating system has accepted everything up to `number`. */
  written(number: number): void {
    settle(this.#written, number, 'confirmed');
  }

  /** True when somebody waits until events up to `number` are written. */
  awaitsWritten(number: number): boolean {
    const first = this.#written.first();
    return first !== undefined && first.number <= number;
  }

  /**
   * The peer reported the result of one event. Returns true when a group lost the event and nobody here waits for it.
   */
  handled(number: number, code: number): boolean {
    // A refused event counts as not delivered either. Its report comes before the acknowledgement.
    const pending = code === handledCode.refused ? this.#levels().find((level) => level.find(number)) : this.#handled;
    const owed = pending?.find(number);
    if (owed !== undefined) {
      pending?.end(owed)?.settle(owed.copy, handledOutcome(code));
      return false;
    }
    if (code !== handledCode.refused && code !== handledCode.partial) return false;
    // Refusals arrive in order of their numbers, and again after a reconnect.
    const isNew = number > this.#refusedTo;
    if (isNew) this.#refusedTo = number;
    return isNew;
  }

  /** Everything sent up to `number` is given up. */
  lost(number: number): void {
    for (const pending of this.#levels()) settle(pending, number, 'link-lost');
  }

  /** The window has ended. With `isKept`, events that were never sent are accepted again, with their confirmations. */
  end(neverSent: ReadonlySet<ConfirmListener | undefined>, isKept: boolean): void {
    const all = this.#levels().flatMap((pending) => pending.takeAll());
    this.#refusedTo = 0;
    for (const [confirming, copy] of all) {
      const isUnsent = neverSent.has(confirming);
      if (!isUnsent || !isKept) confirming.settle(copy, isUnsent ? 'unsent' : 'link-lost');
    }
  }

  #levels(): readonly PendingConfirms[] {
    return [this.#written, this.#delivered, this.#handled];
  }

  #levelOf({ level }: ConfirmListener): PendingConfirms {
    if (level === 'handled') return this.#handled;
    return level === 'written' ? this.#written : this.#delivered;
  }

  #copy(won: readonly string[] | undefined): EventCopy {
    return won === undefined ? this.#plainCopy : { node: this.#node, won };
  }
}

/** Most open confirmations of one lane; each ends by its deadline at the latest. */
const confirmsMax = 65_536;

/** Settles all up to `number`. Confirmations added meanwhile have larger numbers. */
function settle(pending: PendingConfirms, number: number, outcome: ConfirmOutcome): void {
  for (let owed = pending.first(); owed !== undefined && owed.number <= number; owed = pending.first()) {
    pending.end(owed)?.settle(owed.copy, outcome);
  }
}

function handledOutcome(code: number): ConfirmOutcome {
  if (code === handledCode.refused) return 'refused';
  if (code === handledCode.invalid) return 'invalid';
  if (code === handledCode.dropped) return 'handler-dropped';
  return code === handledCode.done ? 'confirmed' : 'handler-failed';
}
