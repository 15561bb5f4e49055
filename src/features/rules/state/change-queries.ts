/**
 * A stateful rule keeps one state per *key*, such as a device. Keys are grouped into *slots*, and each slot has one
 * *owner* node. Forwarding an event to the owner costs a replicated write, although many events change nothing, such as
 * a normal temperature for an alarm that is not active. A *change query* is a read-only call that finds this out first.
 * `KeyedRule` sends events through this file on their way to the owner.
 */
import { BytePool } from '../../../base/byte-pool.ts';
import { Pending } from '../../../base/pending.ts';
import type { Codec } from '../../../io/codec/api.ts';
import type { RuleMonitor } from '../rule-monitor.ts';
import type { UnchangedOutcome } from './dry-run.ts';
import { decodeEvent, encodeEvent, type EventForwarder, type ForwardedEvent } from './event-forwarder.ts';

/**
 * The result of a change query: for each event, its outcome if it changes nothing, and otherwise `null`. The owner may
 * omit trailing entries.
 */
export type ChangeQueryResult = readonly (UnchangedOutcome | null)[];

export interface ChangeQueriesDeps {
  readonly codec: Codec;
  readonly monitor: RuleMonitor;
  readonly forwarder: EventForwarder;
  /** Returns the owner of a key, if it supports change queries. */
  readonly findOwner: (key: string) => string | undefined;
  /** Evaluates a query on this node. It modifies the events. */
  readonly evaluate: (events: readonly ForwardedEvent[]) => ChangeQueryResult;
  /** Sends a query to an owner. Never rejects: if there is no response in time, the result is empty. */
  readonly query: (owner: string, events: Uint8Array) => Promise<ChangeQueryResult>;
}

/** Stands for this node as the owner, which needs no RPC. */
const localOwner = Symbol('this node');
type Owner = string | typeof localOwner;

interface QueriedEvent {
  readonly forwarded: ForwardedEvent;
  readonly bytes: Uint8Array;
  /** The pending acknowledgement. Set only for an event with an id. */
  readonly ack: Pending | undefined;
}

/** The events of one key that have no result yet. */
interface KeyQuery {
  readonly key: string;
  readonly slot: number;
  readonly events: QueriedEvent[];
  /**
   * Number of leading events that are in flight. The others wait for that result, so that a slow owner does not get
   * writes on top of its queries.
   */
  sentCount: number;
}

/**
 * Maximum size of all events without a result. Further events are forwarded without a query. The limit also makes a
 * query fit into any frame.
 */
const openBytesMax = 256 * 1024;
/**
 * When queries that found a change outnumber the others by this much, querying is not worth its cost, and only one in
 * `sampleEvery` events is queried.
 */
const changeScoreMax = 32;
const sampleEvery = 16;
/**
 * An event without an id is queried only if it follows another within this time, so that a lone event never needs two
 * round trips.
 */
const burstGapMs = 20;

/**
 * Avoids replicated writes for events that change no state. Before forwarding, it queries the owner of each key whether
 * the events would change it, with one call per owner for all events of a turn. Events that would not are complete; the
 * others go to the `EventForwarder`.
 *
 * A query has no effect on the state, so it may be lost, late or abandoned at any time. If any queried event would
 * change a key, all open events of that key are forwarded, in order.
 */
export class ChangeQueries {
  readonly #deps: ChangeQueriesDeps;
  /** The open query of each key. */
  readonly #open = new Map<string, KeyQuery>();
  /** Queries that the next microtask sends, by owner. */
  #unsent = new Map<Owner, KeyQuery[]>();
  #bytes = 0;
  /**
   * Saturating counter from 0 to `changeScoreMax`. It rises when a query finds a change, and falls when one does not.
   */
  #changeScore = 0;
  #skippedCount = 0;
  #lastMs = -Infinity;

  constructor(deps: ChangeQueriesDeps) {
    this.#deps = deps;
  }

  get isIdle(): boolean {
    return this.#open.size === 0;
  }

  /**
   * Queries an event, or forwards it directly. For an event with an id, whose sender waits for an acknowledgement, it
   * returns a promise that resolves when the event is complete.
   *
   * Use it only if no other node can ever send the event again, because nothing records that it was counted. `isServed`
   * is true if this node owns the slot and currently serves it.
   */
  add(slot: number, forwardedEvent: ForwardedEvent, isServed: boolean): Promise<void> | undefined {
    const { codec, forwarder } = this.#deps;
    const { key, id } = forwardedEvent;
    const bytes = encodeEvent(codec, forwardedEvent);
    const query = this.#isWorthQuerying(forwardedEvent, bytes.length)
      ? this.#findQuery(slot, key, isServed)
      : undefined;
    if (query === undefined) {
      this.abandon(key);
      return forwarder.add(slot, forwardedEvent, bytes);
    }
    const ack = id === undefined ? undefined : new Pending();
    query.events.push({ forwarded: forwardedEvent, bytes, ack });
    this.#bytes += bytes.length;
    return ack?.promise;
  }

  /**
   * Abandons the query of a key, and forwards its events. It MUST be called before any other event of the key proceeds,
   * so that none is overtaken.
   */
  abandon(key: string): void {
    const query = this.#open.size === 0 ? undefined : this.#open.get(key);
    if (query === undefined) return;
    this.#close(query);
    for (const { forwarded: taken, bytes, ack } of query.events) {
      const forwarded = this.#deps.forwarder.add(query.slot, taken, bytes);
      if (ack !== undefined) forwarded?.then(ack.resolve, ack.reject);
    }
  }

  #isWorthQuerying({ id, takenMs }: ForwardedEvent, bytes: number): boolean {
    // `takenMs` is when the rule received the event.
    const isLone = id === undefined && Math.abs(takenMs - this.#lastMs) > burstGapMs;
    this.#lastMs = takenMs;
    if (isLone || this.#bytes + bytes > openBytesMax) return false;
    return this.#changeScore < changeScoreMax || (this.#skippedCount += 1) % sampleEvery === 0;
  }

  /**
   * Finds or opens the query of a key. None is opened while an earlier event of the key is being forwarded, because the
   * owner's state does not include it yet.
   */
  #findQuery(slot: number, key: string, isServed: boolean): KeyQuery | undefined {
    const existing = this.#open.get(key);
    if (existing !== undefined) return existing;
    if (this.#deps.forwarder.hasPendingEvents(slot, key)) return undefined;
    const owner = isServed ? localOwner : this.#deps.findOwner(key);
    if (owner === undefined) return undefined;
    const query = { key, slot, events: [], sentCount: 0 };
    this.#open.set(key, query);
    this.#schedule(owner, query);
    return query;
  }

  #schedule(owner: Owner, query: KeyQuery): void {
    if (this.#unsent.size === 0) void this.#sendAll();
    const others = this.#unsent.get(owner);
    if (others === undefined) this.#unsent.set(owner, [query]);
    else others.push(query);
  }

  async #sendAll(): Promise<void> {
    // Wait a microtask, so that the events of one batch of reports share a query, and the same write as their other
    // calls.
    await Promise.resolve();
    const unsent = this.#unsent;
    this.#unsent = new Map();
    for (const [owner, queries] of unsent) void this.#send(owner, queries.filter(this.#isOpen));
  }

  async #send(owner: Owner, queries: readonly KeyQuery[]): Promise<void> {
    if (queries.length === 0) return;
    for (const query of queries) query.sentCount = query.events.length;
    const events = queries.flatMap((query) => query.events);
    const result =
      owner === localOwner ? this.#evaluateLocally(events) : await this.#deps.query(owner, joinEvents(events));
    let start = 0;
    for (const query of queries) {
      const outcomes = result.slice(start, (start += query.sentCount)).filter((one) => one !== null);
      if (this.#isOpen(query)) this.#applyResult(query, outcomes);
    }
  }

  /**
   * Evaluates events locally. An event without an id is decoded from its bytes, because its publisher may have modified
   * the value since.
   */
  #evaluateLocally(events: readonly QueriedEvent[]): ChangeQueryResult {
    const { codec, evaluate, monitor } = this.#deps;
    try {
      return evaluate(
        events.map(({ forwarded, bytes }) =>
          forwarded.id === undefined ? decodeEvent(codec, bytes) : copyEvent(forwarded),
        ),
      );
    } catch (error) {
      // An empty result makes the caller forward the events.
      monitor.report(error);
      return [];
    }
  }

  #applyResult(query: KeyQuery, outcomes: readonly UnchangedOutcome[]): void {
    const { monitor } = this.#deps;
    const hasChange = outcomes.length < query.sentCount;
    this.#changeScore = Math.max(0, Math.min(changeScoreMax, this.#changeScore + (hasChange ? 1 : -1)));
    if (hasChange) {
      this.abandon(query.key);
      return;
    }
    const unchanged = query.events.splice(0, query.sentCount);
    for (const { bytes } of unchanged) this.#bytes -= bytes.length;
    if (query.events.length === 0) this.#close(query);
    else this.#queryAgain(query);
    // This node updates the counters, because only it knows whether the result is used.
    for (const [at, { forwarded, ack }] of unchanged.entries()) {
      // `held` means that the event matched the rule, but caused no output.
      const outcome = outcomes[at] ?? 'held';
      if (outcome !== 'filtered') monitor.counters.matched += 1;
      monitor.recordOutcome(outcome, forwarded.event);
      ack?.resolve();
    }
  }

  #queryAgain(query: KeyQuery): void {
    const owner = this.#deps.findOwner(query.key);
    if (owner === undefined) this.abandon(query.key);
    else this.#schedule(owner, query);
  }

  readonly #isOpen = (query: KeyQuery): boolean => this.#open.get(query.key) === query;

  #close({ key, events }: KeyQuery): void {
    this.#open.delete(key);
    for (const { bytes } of events) this.#bytes -= bytes.length;
  }
}

const pool = new BytePool();

function joinEvents(events: readonly QueriedEvent[]): Uint8Array {
  const writer = pool.begin(events.reduce((sum, { bytes }) => sum + bytes.length + 8, 0));
  for (const { bytes } of events) writer.block(bytes);
  return pool.end();
}

/** Copies an event, because a rule writes its variables into it. */
function copyEvent({ key, takenMs, id, event }: ForwardedEvent): ForwardedEvent {
  return { key, takenMs, id, event: Object.assign({}, event, { variables: undefined }) };
}
