import type { Clock } from '../../../base/clock.ts';
import { endsInTime, nextTurn } from '../../../base/time/waiting.ts';
import { codes } from '../../../io/mqtt/machine/reason-codes.ts';
import { type SlotResponse, done, type PeerReply, type PeerRequest } from '../machine/slot/commands.ts';
import type { BrokerPeers } from './broker-peers.ts';
import { responseToCode } from './slot-outbox.ts';

type WritesRequest = Extract<PeerRequest, { kind: 'retained' | 'allRetained' }>;

/**
 * Ensures that a new subscriber does not miss a retained message that is published but not yet stored. Such a message
 * reaches the current subscribers immediately, and only later its _slot_, the partition of the retained messages that
 * stores its topic. A client that subscribes in between would get it on neither path. So `RetainedReader` reads a slot
 * only after all brokers have stored their earlier messages (`whenStored`, `whenAllStored`).
 */
export class RetainedWrites {
  readonly #clock: Clock;
  readonly #peers: BrokerPeers;
  /**
   * The last write to each slot, until it has ended. A slot applies the commands of a node in order, so the last write
   * implies all earlier ones.
   */
  readonly #lastWrites = new Map<number, Promise<unknown>>();
  /** The same for the writes of a client's _presence_, which is a message on the topic of its will. */
  readonly #lastPresenceWrites = new Map<number, Promise<unknown>>();
  /** The next query to the other brokers. All readers of one turn of the event loop share it. */
  #nextQuery: { readonly slots: Set<number>; readonly stored: Promise<unknown> } | undefined;

  /** The time at which a write last ended. */
  #endedAt = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, peers: BrokerPeers) {
    this.#clock = clock;
    this.#peers = peers;
  }

  /** True if this node has had no retained message on its way to a slot during the last `quietMs`. */
  get isQuiet(): boolean {
    return this.#lastWrites.size === 0 && this.#clock.now() - this.#endedAt > quietMs;
  }

  /** Records that this node has sent a retained message to a slot. */
  add(slot: number, stored: Promise<unknown>): void {
    void stored.then(() => (this.#endedAt = this.#clock.now()));
    setUntilEnded(this.#lastWrites, slot, stored);
  }

  /** Marks the last write to a slot as a client's presence. Resolves when it is stored, or has timed out. */
  markAsPresence(slot: number): Promise<unknown> {
    const stored = this.#lastWrites.get(slot) ?? Promise.resolve();
    setUntilEnded(this.#lastPresenceWrites, slot, stored);
    return stored;
  }

  /** Resolves when the presence messages that this node has sent so far are stored, or have timed out. */
  whenPresenceStored(): Promise<unknown> {
    return Promise.all(this.#lastPresenceWrites.values());
  }

  /**
   * Handles the query of a broker: waits until the messages that this node has sent to the requested slots so far are
   * stored. Responds with `codes.busy` after `serveTimeoutMs`.
   */
  async serve(request: WritesRequest): Promise<SlotResponse> {
    const writes =
      request.kind === 'retained'
        ? request.slots.flatMap((slot) => this.#lastWrites.get(slot) ?? [])
        : [...this.#lastWrites.values()];
    const isStored = writes.length === 0 || (await endsInTime(this.#clock, serveTimeoutMs, Promise.all(writes)));
    return done(isStored ? codes.success : codes.busy);
  }

  /**
   * Resolves when the retained messages that the other brokers have sent to this slot so far are stored. This node's
   * own messages need no wait, because a slot applies them before this node's later read.
   */
  async whenStored(slot: number): Promise<void> {
    if (this.#peers.others.size === 0) return;
    const next = (this.#nextQuery ??= { slots: new Set(), stored: nextTurn(this.#clock).then(() => this.#queryAll()) });
    next.slots.add(slot);
    await next.stored;
  }

  /**
   * Like `whenStored`, for all slots, and also for the messages of this node. Returns the response of each broker, which
   * is its search result for the filters if it is quiet. The response is missing if the broker is silent or stays busy.
   */
  whenAllStored(filters: readonly string[]): Promise<(SlotResponse | undefined)[]> {
    const queries = [this.#peers.self, ...this.#peers.others.keys()].map(async (node) => {
      const reply = await this.#query(node, { kind: 'allRetained', filters });
      return reply?.answers[0];
    });
    return Promise.all(queries);
  }

  #queryAll(): Promise<unknown> {
    const slots = [...(this.#nextQuery?.slots ?? [])];
    this.#nextQuery = undefined;
    return Promise.all(Array.from(this.#peers.others.keys(), (node) => this.#query(node, { kind: 'retained', slots })));
  }

  /**
   * Queries one broker until it is no longer busy. If it does not respond, there is no retry: it is probably dead, and
   * then its messages were never acknowledged. Returns the last reply, or `undefined` if there is none in time.
   */
  async #query(node: string, request: WritesRequest): Promise<PeerReply | undefined> {
    const deadlineAt = this.#clock.now() + storedMsMax;
    while (this.#clock.now() < deadlineAt) {
      const reply = await this.#peers.request(node, request);
      const response = reply?.answers[0];
      if (response === undefined || responseToCode(response) !== codes.busy) return reply;
    }
    return undefined;
  }
}

function setUntilEnded(writes: Map<number, Promise<unknown>>, slot: number, write: Promise<unknown>): void {
  writes.set(slot, write);
  void write.then(() => writes.get(slot) === write && writes.delete(slot));
}

/**
 * Time without retained writes after which a broker counts as quiet. With a longer one, brokers are quiet less often.
 * With a shorter one, their responses more often take too long to prove anything.
 */
export const quietMs = 200;
/** Maximum time that `serve` waits. It is shorter than the request timeout between brokers. */
const serveTimeoutMs = 2000;
/** Maximum total wait for a busy broker. It is longer than the failover of an unresponsive node takes. */
const storedMsMax = 30_000;
