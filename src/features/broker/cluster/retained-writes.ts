import type { Clock } from '../../../base/clock.js';
import { endsInTime, nextTurn } from '../../../base/time/waiting.js';
import { codes } from '../../../io/mqtt/machine/reason-codes.js';
import { type Answer, done } from '../machine/slot/commands.js';
import type { BrokerPeers } from './broker-peers.js';
import { answerToCode } from './slot-outbox.js';

/**
 * The retained messages that are published and not stored yet. A message goes to the subscribers at once and to its slot later. A new subscriber may be too late
 * for the first way, so it reads a slot only after all brokers have stored what they published before.
 */
export class RetainedWrites {
  readonly #clock: Clock;
  readonly #peers: BrokerPeers;
  /** By slot. A slot takes the commands of a node in order, so the last one stands for all. */
  readonly #last = new Map<number, Promise<unknown>>();
  /** The next question to the other brokers. All readers of a turn share it. */
  #next: { readonly slots: Set<number>; readonly stored: Promise<unknown> } | undefined;

  constructor(clock: Clock, peers: BrokerPeers) {
    this.#clock = clock;
    this.#peers = peers;
  }

  /** This node has sent a retained message to a slot. */
  add(slot: number, stored: Promise<unknown>): void {
    this.#last.set(slot, stored);
  }

  /** Answers another broker: `codes.busy` if a message that this node has sent to these slots so far is still on its way after a while. */
  async serve(slots: readonly number[]): Promise<Answer> {
    const writes = slots.map((slot) => this.#last.get(slot)).filter((write) => write !== undefined);
    const isStored = writes.length === 0 || (await endsInTime(this.#clock, answerMs, Promise.all(writes)));
    return done(isStored ? codes.success : codes.busy);
  }

  /** Resolves when the other brokers have stored what they have sent to these slots so far. The messages of this node are ahead of a read anyway. */
  async whenStored(slots: readonly number[]): Promise<void> {
    if (this.#peers.others.size === 0) return;
    const next = (this.#next ??= { slots: new Set(), stored: nextTurn(this.#clock).then(() => this.#askAll()) });
    for (const slot of slots) next.slots.add(slot);
    await next.stored;
  }

  #askAll(): Promise<unknown> {
    const slots = [...(this.#next?.slots ?? [])];
    this.#next = undefined;
    return Promise.all(Array.from(this.#peers.others.keys(), (node) => this.#ask(node, slots)));
  }

  /** A broker that does not answer is not asked again: it is probably dead, and then its messages were never acknowledged. */
  async #ask(node: string, slots: readonly number[]): Promise<void> {
    const deadlineAt = this.#clock.now() + storedMsMax;
    while (this.#clock.now() < deadlineAt) {
      const answer = (await this.#peers.ask(node, { kind: 'retained', slots }))?.answers[0];
      if (answer === undefined || answerToCode(answer) !== codes.busy) return;
    }
  }
}

/** Shorter than a broker waits for a reply. */
const answerMs = 2000;
/** Longer than the others need to replace a silent node. */
const storedMsMax = 30_000;
