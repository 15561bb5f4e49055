import { must } from '../../core/assert.js';
import { after } from '../../core/clock.js';
import type { History } from './history.js';
import type { RecordsMessage, SlotMessage } from './placement-messages.js';
import { RecordUnion } from './record-union.js';
import type { RoleContext } from './role-context.js';
import type { Collection, Incoming, Question, SlotState } from './slot-state.js';
import { compareTerms, laterTerm, type Term } from './term.js';

/**
 * How a node becomes the owner of a slot: it asks everybody, and starts when all have promised to refuse older terms. What others have and it
 * lacks, it collects first. The same questions are asked after a crash, a handover and a partition, so a lost message never leads to two owners.
 */
export class Takeovers {
  readonly #context: RoleContext;

  constructor(context: RoleContext) {
    this.#context = context;
  }

  /** Asks everybody whether this node may own the slot. */
  begin(slot: SlotState): void {
    const { view, directory, now } = this.#context;
    const counter = Math.max(slot.promised?.counter ?? 0, directory.highestOf(slot.index)) + 1;
    const term: Term = { counter, node: view.self.name, epoch: view.self.epoch };
    slot.promised = term;
    slot.following = undefined;
    slot.question = { term, startedAt: now, askedAt: new Map(), promises: new Map(), collection: undefined };
    this.check(slot);
  }

  /** Asks those who have not answered, and goes on when everybody has. Called regularly and after each answer. */
  check(slot: SlotState): void {
    const { question } = slot;
    if (question === undefined) return;
    if (question.collection !== undefined) {
      this.#checkCollection(slot, question.collection);
      return;
    }
    const { view, effects, limits, now } = this.#context;
    let isComplete = view.isReady;
    for (const node of view.everyone) {
      if (question.promises.has(node)) continue;
      isComplete = false;
      const askedAt = question.askedAt.get(node);
      if (askedAt !== undefined && now - askedAt < limits.askAgainMs) continue;
      question.askedAt.set(node, now);
      effects.send(node, { kind: 'ask', slot: slot.index, term: question.term });
    }
    if (isComplete) this.#decide(slot, question);
  }

  /** Another node wants to own the slot. */
  onAsk(slot: SlotState, from: string, term: Term): void {
    const { effects, settings } = this.#context;
    const { index } = slot;
    const reply = (message: SlotMessage): void => effects.send(from, message);
    if (slot.ownership !== undefined) {
      const isSure = !settings.lease || this.#isLeased();
      reply({ kind: isSure ? 'mine' : 'wait', slot: index, term: isSure ? slot.ownership.term : term });
      return;
    }
    const rival = slot.question?.term;
    const mustWait = (rival !== undefined && compareTerms(rival, term) > 0) || this.#hasOpenLease();
    if (mustWait) {
      reply({ kind: 'wait', slot: index, term });
      return;
    }
    if (slot.promised !== undefined && compareTerms(slot.promised, term) > 0) {
      reply({ kind: 'refused', slot: index, term: slot.promised });
      return;
    }
    if (rival !== undefined) this.stop(slot);
    slot.promised = term;
    // A node that promised takes nothing more from the owner before.
    if (slot.following !== undefined && compareTerms(slot.following.term, term) < 0) slot.following = undefined;
    reply({ kind: 'promise', slot: index, term, history: slot.contents.history });
  }

  onPromise(slot: SlotState, from: string, term: Term, history: History): void {
    const { question } = slot;
    if (question === undefined || compareTerms(question.term, term) !== 0) return;
    question.promises.set(from, history);
    this.check(slot);
  }

  /** Another node owns the slot, or has promised a later term. */
  onRefused(slot: SlotState, term: Term, isOwned: boolean): void {
    slot.promised = laterTerm(slot.promised, term);
    if (slot.question === undefined) return;
    this.stop(slot);
    if (!isOwned) slot.askAt = after(this.#context.now, this.#context.limits.askAgainMs);
  }

  /** Stops asking. */
  stop(slot: SlotState): void {
    const { now, limits } = this.#context;
    slot.question = undefined;
    slot.askAt = after(now, limits.backOffMs);
    for (const { done } of slot.carried.splice(0)) done(undefined);
  }

  /** A node is gone: what it promised does not count any more. */
  nodeGone(slot: SlotState, node: string): void {
    const { question } = slot;
    if (question === undefined) return;
    question.promises.delete(node);
    question.askedAt.delete(node);
    if (question.collection?.sources.has(node) === true) this.begin(slot);
  }

  /** A piece of what another node has. */
  onRecords(slot: SlotState, from: string, message: RecordsMessage): void {
    const collection = slot.question?.collection;
    const source = collection?.sources.get(from);
    if (collection === undefined || source?.attempt !== message.attempt || source.nextIndex !== message.index) return;
    for (const [key, record] of message.records) source.records.set(key, record);
    source.nextIndex += 1;
    collection.progressAt = this.#context.now;
    this.#context.effects.send(from, { kind: 'got', slot: slot.index, attempt: message.attempt, index: message.index });
    if (message.history === undefined) return;
    collection.union.add(source.records, message.history);
    collection.sources.delete(from);
    this.check(slot);
  }

  #isLeased(): boolean {
    return this.#context.lease.stateAt(this.#context.now) === 'valid';
  }

  #hasOpenLease(): boolean {
    return this.#context.settings.lease && this.#context.view.hasOpenLease(this.#context.now);
  }

  /** Everybody has promised. */
  #decide(slot: SlotState, question: Question): void {
    const own = slot.contents.history;
    const missing = [...question.promises].filter(([, history]) => !own.covers(history));
    if (missing.length === 0) {
      this.#start(slot, question, undefined);
      return;
    }
    const better = slot.passedOn < passedOnMax ? this.#findComplete(slot, question) : undefined;
    if (better !== undefined) {
      // It can go on at once; the records move later, without haste.
      slot.passedOn += 1;
      this.stop(slot);
      this.#context.effects.send(better, { kind: 'take', slot: slot.index });
      return;
    }
    this.#collect(slot, question, missing);
  }

  /** A node that can own the slot and has everything that anybody has. */
  #findComplete(slot: SlotState, { promises }: Question): string | undefined {
    const { ranking } = this.#context;
    const all = [slot.contents.history, ...promises.values()];
    for (const { name } of ranking.orderOf(slot.index)) {
      const history = promises.get(name);
      if (history !== undefined && all.every((other) => history.covers(other))) return name;
    }
    return undefined;
  }

  #collect(slot: SlotState, question: Question, missing: readonly (readonly [string, History])[]): void {
    const { effects, now } = this.#context;
    const sources = new Map<string, Incoming>();
    question.collection = { union: new RecordUnion(slot.contents), sources, progressAt: now };
    for (const [node] of missing) {
      const attempt = this.#context.nextAttempt();
      sources.set(node, { attempt, records: new Map(), nextIndex: 0, number: 0 });
      effects.send(node, { kind: 'collect', slot: slot.index, attempt });
    }
  }

  #checkCollection(slot: SlotState, collection: Collection): void {
    const { now, limits } = this.#context;
    if (collection.sources.size === 0) this.#start(slot, must(slot.question, 'a question'), collection.union);
    else if (now - collection.progressAt > limits.handoverMs / 2) this.begin(slot);
  }

  #start(slot: SlotState, { term, promises }: Question, union: RecordUnion | undefined): void {
    const { effects, settings, directory } = this.#context;
    const newest = slot.contents.history.newest?.term.counter ?? 0;
    if (union === undefined) {
      slot.contents.begin(term);
      if (newest < directory.highestOf(slot.index)) effects.count('partial');
    } else {
      const { contents, mergedCount } = union.finish(term, settings.merge);
      slot.contents = contents;
      for (let count = 0; count < mergedCount; count += 1) effects.count('merged-records');
    }
    slot.question = undefined;
    slot.isOffered = false;
    slot.passedOn = 0;
    const { number } = slot.contents;
    const waiting = slot.carried.splice(0).map(({ done }) => ({ number, done }));
    const nothing = { handover: undefined, quietSince: undefined };
    slot.ownership = {
      term,
      isPartial: newest < directory.highestOf(slot.index),
      followers: new Map(),
      waiting,
      taken: promises,
      ...nothing,
    };
    effects.changed(slot, undefined);
    effects.count('taken-over');
    effects.loaded(slot.index);
  }
}

/** How often a node leaves a slot to another one that has more records, before it collects them itself. */
const passedOnMax = 1;
