import { BytePool } from '../../../base/byte-pool.js';
import { Pending } from '../../../base/pending.js';
import type { Codec } from '../../../io/codec/api.js';
import type { RuleMonitor } from '../rule-monitor.js';
import type { QuietOutcome } from './dry-run.js';
import { decodeEvent, encodeEvent, type EventForwarder, type ForwardedEvent } from './event-forwarder.js';

/** For each event of a question its outcome if it changes nothing, and else `null`. An owner may leave out the end. */
export type ChangeAnswer = readonly (QuietOutcome | null)[];

/** What the questions need. */
export interface ChangeQuestionsDeps {
  readonly codec: Codec;
  readonly monitor: RuleMonitor;
  readonly forwarder: EventForwarder;
  /** The owner of a key, if it answers such questions. */
  readonly findOwner: (key: string) => string | undefined;
  /** The answer of this node. It uses the events up. */
  readonly judge: (events: readonly ForwardedEvent[]) => ChangeAnswer;
  /** It never rejects: without an answer in time it gives an empty one. */
  readonly ask: (owner: string, events: Uint8Array) => Promise<ChangeAnswer>;
}

/** This node as the owner. It needs no call. */
const here = Symbol('this node');
type Owner = string | typeof here;

interface Asked {
  readonly taken: ForwardedEvent;
  readonly bytes: Uint8Array;
  /** Only for an event with an id. */
  readonly kept: Pending | undefined;
}

/** The events of one key that have no answer yet. */
interface KeyQuestion {
  readonly key: string;
  readonly slot: number;
  readonly events: Asked[];
  /** The first events are on their way. The others wait for that answer, so a slow owner gets no writes on top of its questions. */
  sentCount: number;
}

/** Further events are forwarded without a question. A question also fits into any frame. */
const openBytesMax = 256 * 1024;
/** When changes lead by this number, only some events are asked about. */
const leadMax = 32;
const sampleEvery = 16;
/** An event that nobody waits for is asked about only behind another one, so a lone event needs no second round trip. */
const denseMs = 20;

/**
 * Asks the owners whether events would change their keys, with one call for all events of a turn. Those that would not are done, and the others
 * are forwarded. A question has no effect, so it may be lost, late or given up at any time.
 */
export class ChangeQuestions {
  readonly #deps: ChangeQuestionsDeps;
  readonly #open = new Map<string, KeyQuestion>();
  #unsent = new Map<Owner, KeyQuestion[]>();
  #bytes = 0;
  #lead = 0;
  #skippedCount = 0;
  #lastMs = -Infinity;

  constructor(deps: ChangeQuestionsDeps) {
    this.#deps = deps;
  }

  get isIdle(): boolean {
    return this.#open.size === 0;
  }

  /** Like `EventForwarder.add`. No other node may ever send the event again: nothing would remember that it has counted. `isServed`: this node serves the slot. */
  add(slot: number, taken: ForwardedEvent, isServed: boolean): Promise<void> | undefined {
    const { codec, forwarder } = this.#deps;
    const { key, id } = taken;
    const bytes = encodeEvent(codec, taken);
    const question = this.#isWorthAsking(taken, bytes.length) ? this.#findQuestion(slot, key, isServed) : undefined;
    if (question === undefined) {
      this.giveUp(key);
      return forwarder.add(slot, taken, bytes);
    }
    const kept = id === undefined ? undefined : new Pending();
    question.events.push({ taken, bytes, kept });
    this.#bytes += bytes.length;
    return kept?.promise;
  }

  /** Forwards the events of a key now. It MUST be called before any other event of the key goes on, so that none is overtaken. */
  giveUp(key: string): void {
    const question = this.#open.size === 0 ? undefined : this.#open.get(key);
    if (question === undefined) return;
    this.#close(question);
    for (const { taken, bytes, kept } of question.events) {
      const forwarded = this.#deps.forwarder.add(question.slot, taken, bytes);
      if (kept !== undefined) forwarded?.then(kept.resolve, kept.reject);
    }
  }

  #isWorthAsking({ id, takenMs }: ForwardedEvent, bytes: number): boolean {
    const isLone = id === undefined && Math.abs(takenMs - this.#lastMs) > denseMs;
    this.#lastMs = takenMs;
    if (isLone || this.#bytes + bytes > openBytesMax) return false;
    return this.#lead < leadMax || (this.#skippedCount += 1) % sampleEvery === 0;
  }

  /** While an earlier event of the key is on its way, the state of the owner says nothing about a later one. */
  #findQuestion(slot: number, key: string, isServed: boolean): KeyQuestion | undefined {
    const known = this.#open.get(key);
    if (known !== undefined) return known;
    if (this.#deps.forwarder.holds(slot, key)) return undefined;
    const owner = isServed ? here : this.#deps.findOwner(key);
    if (owner === undefined) return undefined;
    const question = { key, slot, events: [], sentCount: 0 };
    this.#open.set(key, question);
    this.#plan(owner, question);
    return question;
  }

  #plan(owner: Owner, question: KeyQuestion): void {
    if (this.#unsent.size === 0) void this.#sendAll();
    const others = this.#unsent.get(owner);
    if (others === undefined) this.#unsent.set(owner, [question]);
    else others.push(question);
  }

  async #sendAll(): Promise<void> {
    // The events of one beat go together, and in the same write as their other calls.
    await Promise.resolve();
    const unsent = this.#unsent;
    this.#unsent = new Map();
    for (const [owner, questions] of unsent) void this.#send(owner, questions.filter(this.#isOpen));
  }

  async #send(owner: Owner, questions: readonly KeyQuestion[]): Promise<void> {
    if (questions.length === 0) return;
    for (const question of questions) question.sentCount = question.events.length;
    const events = questions.flatMap((question) => question.events);
    const answer = owner === here ? this.#judgeHere(events) : await this.#deps.ask(owner, joinEvents(events));
    let start = 0;
    for (const question of questions) {
      const outcomes = answer.slice(start, (start += question.sentCount)).filter((one) => one !== null);
      if (this.#isOpen(question)) this.#settle(question, outcomes);
    }
  }

  /** The publisher of an event without an id may have changed its value since, so its bytes count. */
  #judgeHere(events: readonly Asked[]): ChangeAnswer {
    const { codec, judge, monitor } = this.#deps;
    try {
      return judge(
        events.map(({ taken, bytes }) => (taken.id === undefined ? decodeEvent(codec, bytes) : copyEvent(taken))),
      );
    } catch (error) {
      // Without an answer the events are forwarded.
      monitor.report(error);
      return [];
    }
  }

  #settle(question: KeyQuestion, outcomes: readonly QuietOutcome[]): void {
    const { monitor } = this.#deps;
    const changes = outcomes.length < question.sentCount;
    this.#lead = Math.max(0, Math.min(leadMax, this.#lead + (changes ? 1 : -1)));
    if (changes) return this.giveUp(question.key);
    const answered = question.events.splice(0, question.sentCount);
    for (const { bytes } of answered) this.#bytes -= bytes.length;
    if (question.events.length === 0) this.#close(question);
    else this.#askAgain(question);
    // This node counts them, because only it knows whether the answer is used.
    for (const [at, { taken, kept }] of answered.entries()) {
      const outcome = outcomes[at] ?? 'held';
      if (outcome !== 'filtered') monitor.counters.matched += 1;
      monitor.ended(outcome, taken.event);
      kept?.resolve();
    }
  }

  #askAgain(question: KeyQuestion): void {
    const owner = this.#deps.findOwner(question.key);
    if (owner === undefined) this.giveUp(question.key);
    else this.#plan(owner, question);
  }

  readonly #isOpen = (question: KeyQuestion): boolean => this.#open.get(question.key) === question;

  #close({ key, events }: KeyQuestion): void {
    this.#open.delete(key);
    for (const { bytes } of events) this.#bytes -= bytes.length;
  }
}

const pool = new BytePool();

function joinEvents(events: readonly Asked[]): Uint8Array {
  const writer = pool.begin(events.reduce((sum, { bytes }) => sum + bytes.length + 8, 0));
  for (const { bytes } of events) writer.block(bytes);
  return pool.end();
}

/** A rule notes its variables in the event. */
function copyEvent({ key, takenMs, id, event }: ForwardedEvent): ForwardedEvent {
  return { key, takenMs, id, event: Object.assign({}, event, { variables: undefined }) };
}
