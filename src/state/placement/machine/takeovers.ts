import { invariant } from '../../../base/assert.js';
import type { MonotonicMs } from '../../../base/clock.js';
import { findAwaitedReplicas } from './awaited-replicas.js';
import { addPiece } from './following.js';
import type { History } from './history.js';
import { findAhead, type Outsiders } from './outsiders.js';
import { endsPartial, staysPartial } from './partial-terms.js';
import type { RecordsMessage } from './placement-messages.js';
import { isStranger, type MergeRecords, RecordUnion, type Standing } from './record-union.js';
import type { RoleContext } from './role-context.js';
import { SlotContents } from './slot-contents.js';
import { chooseSources, chooseStrictSources, type Source } from './slot-sources.js';
import { type Incoming, Ownership, type Question, type SlotState } from './slot-state.js';
import type { LedgerEntry } from './strict-ledger.js';
import { compareTerms, laterTerm, type Term, toPartialTerm } from './term.js';

/**
 * How a node becomes the owner of a slot: it asks everybody, and starts when all have promised to refuse older terms. What others have and it
 * lacks, it collects first. The same questions are asked after a crash, a handover and a partition, so a lost message never leads to two owners.
 */
export class Takeovers {
  readonly #context: RoleContext;
  readonly #started: (slot: SlotState, ownership: Ownership) => void;
  #viewsAskedAt = 0;

  constructor(context: RoleContext, started: (slot: SlotState, ownership: Ownership) => void) {
    this.#context = context;
    this.#started = started;
  }

  /** False while `begin` would lack the answer of a member that has not joined the role. */
  mayBegin(slot: SlotState): boolean {
    return this.#findOutsiders(slot)?.areAwaited(this.#context.now) !== true;
  }

  /** Asks everybody whether this node may own the slot. */
  begin(slot: SlotState): void {
    invariant(slot.ownership === undefined, 'that an owner does not ask for its slot');
    const { view, directory, ledger, peers, now } = this.#context;
    const entry = ledger?.entryOf(slot.index);
    const highest = Math.max(slot.promised?.counter ?? 0, directory.highestOf(slot.index), entry?.term.counter ?? 0);
    const term: Term = { counter: highest + 1, node: view.self.name, epoch: view.self.epoch };
    slot.promised = term;
    slot.following = undefined;
    slot.givenTo = undefined;
    slot.question = {
      term,
      askedAt: new Map(),
      isToldToWait: false,
      promises: new Map(),
      collection: undefined,
      entry,
      wasFree: this.#isFree(entry),
      outside: this.#findOutsiders(slot)?.endsOf(slot.index, now),
      joined: entry?.holders.filter((node) => peers.has(node) && view.present.has(node)) ?? [],
      isOusted: false,
      oustedAt: Number.NEGATIVE_INFINITY,
      isClaiming: false,
    };
    this.check(slot);
  }

  /** Asks those who have not answered, and goes on when everybody has. Called regularly and after each answer. */
  check(slot: SlotState): void {
    const { question } = slot;
    if (question === undefined || question.isClaiming) return;
    const { view, effects, limits, now, mayOwn } = this.#context;
    if (question.collection !== undefined) {
      if (now - question.collection.progressAt > limits.restartMs) this.begin(slot);
      return;
    }
    let isComplete = mayOwn;
    for (const node of view.everyone) {
      if (question.promises.has(node)) continue;
      isComplete = false;
      const askedAt = question.askedAt.get(node);
      if (askedAt !== undefined && now - askedAt < this.#askPauseMs(slot, node, askedAt)) continue;
      if (askedAt !== undefined && !view.present.has(node)) this.#askViews(slot, question);
      question.askedAt.set(node, now);
      effects.send(node, { kind: 'ask', slot: slot.index, term: question.term });
    }
    if (isComplete && !this.#hasOpenLease()) this.#decide(slot, question);
  }

  /** Another node wants to own the slot. */
  onAsk(slot: SlotState, from: string, term: Term): void {
    const { effects, isRestoring } = this.#context;
    const { index, ownership, promised, question } = slot;
    if (ownership !== undefined && this.#context.isSure(ownership, this.#context.now)) {
      effects.send(from, { kind: 'mine', slot: index, term: ownership.term });
      return;
    }
    const isAhead = question !== undefined && compareTerms(question.term, term) > 0;
    if (ownership !== undefined || isAhead || isRestoring || this.#hasOpenLease() || this.#lacksReplicas(slot)) {
      effects.send(from, { kind: 'wait', slot: index, term });
    } else if (promised !== undefined && compareTerms(promised, term) > 0) {
      effects.send(from, { kind: 'refused', slot: index, term: promised });
    } else this.#promise(slot, from, term);
  }

  onPromise(slot: SlotState, from: string, term: Term, history: History): void {
    const { question } = slot;
    if (question === undefined || compareTerms(question.term, term) !== 0) return;
    if (question.collection !== undefined || question.isClaiming) return;
    question.promises.set(from, history);
    this.check(slot);
  }

  onWait({ question }: SlotState): void {
    if (question !== undefined) question.isToldToWait = true;
  }

  /** A new owner asks whether the old one has lost the lease of this node. */
  onOust({ index }: SlotState, from: string, { term, owner }: { readonly term: Term; readonly owner: Term }): void {
    const { view, effects, now } = this.#context;
    if (view.hasOusted(owner, now)) effects.send(from, { kind: 'ousted', slot: index, term });
  }

  /** A replica says that the old owner has lost its lease. */
  onOusted(slot: SlotState, term: Term): void {
    const { question } = slot;
    if (question === undefined || compareTerms(question.term, term) !== 0) return;
    question.isOusted = true;
    this.check(slot);
  }

  /** Another node owns the slot. */
  onMine(slot: SlotState, term: Term): void {
    if (slot.question === undefined) return;
    slot.promised = laterTerm(slot.promised, term);
    this.stop(slot);
    slot.givenTo = term.node;
  }

  /** Another node has promised a later term. */
  onRefused(slot: SlotState, term: Term): void {
    slot.promised = laterTerm(slot.promised, term);
    if (slot.question !== undefined && compareTerms(slot.question.term, term) < 0) this.#askLater(slot);
  }

  /** Leaves the slot to another node. */
  stop(slot: SlotState): void {
    const { now, limits } = this.#context;
    slot.question = undefined;
    slot.isOffered = false;
    slot.askAt = now + limits.backOffMs;
    slot.failCarried();
  }

  /** A node is gone: what it promised does not count any more. */
  nodeGone(slot: SlotState, node: string): void {
    const { question } = slot;
    if (slot.promised?.node === node) slot.askAt = 0;
    if (question === undefined) return;
    question.promises.delete(node);
    question.askedAt.delete(node);
    question.joined = question.joined.filter((one) => one !== node);
    if (question.collection?.sources.has(node) === true) this.#askLater(slot);
  }

  /** A piece of what another node has. */
  onRecords(slot: SlotState, from: string, message: RecordsMessage): void {
    const { question } = slot;
    if (question?.collection === undefined) return;
    const { collection } = question;
    const source = collection.sources.get(from);
    if (source === undefined || !addPiece(this.#context, slot, source, message)) return;
    collection.progressAt = this.#context.now;
    if (message.history === undefined) return;
    // The node has deleted its records since its promise.
    if (question.promises.get(from)?.equals(message.history) !== true) {
      this.begin(slot);
      return;
    }
    collection.union.add(source.records, message.history, this.#standingOf(slot, question, message.history));
    collection.sources.delete(from);
    if (collection.sources.size === 0) this.#claim(slot, question);
  }

  /** A node that is short of CPU still has the question in its queue. Repeating it for hundreds of slots would only put it further behind. */
  #askPauseMs(slot: SlotState, node: string, askedAt: MonotonicMs): number {
    const { replicaLeases, limits, view } = this.#context;
    const isQueued =
      slot.question?.isToldToWait === false && view.present.has(node) && this.#context.isBackground(slot);
    return isQueued || replicaLeases.isBehind(node, askedAt) ? limits.askBehindMs : limits.askAgainMs;
  }

  /** A silent node may be awaited only because of an old view of another node. Each answer brings the current view. */
  #askViews({ index }: SlotState, { term }: Question): void {
    const { view, effects, limits, now } = this.#context;
    if (now - this.#viewsAskedAt < limits.backOffMs) return;
    this.#viewsAskedAt = now;
    for (const node of view.present.keys()) effects.send(node, { kind: 'ask', slot: index, term });
  }

  #promise(slot: SlotState, from: string, term: Term): void {
    const { effects, now, limits } = this.#context;
    const { following, index } = slot;
    // The node that asks starts with this promise, so both would serve.
    invariant(slot.ownership === undefined, 'no promise of an owner');
    invariant(compareTerms(slot.promised ?? term, term) <= 0, 'no promise for an older term');
    invariant(!this.#hasOpenLease(), 'no promise while a removed node may have a lease');
    this.stop(slot);
    slot.promised = term;
    slot.givenTo = from;
    slot.awaited = undefined;
    if (following === undefined || compareTerms(following.term, term) < 0) {
      slot.following = undefined;
      slot.offerAt = now + limits.askAgainMs;
      // If the old owner is still there, it must learn that it has no follower any more.
      if (following !== undefined) effects.send(following.owner, { kind: 'refused', slot: index, term });
    }
    effects.send(from, { kind: 'promise', slot: index, term, history: slot.contents.history });
  }

  #askLater(slot: SlotState): void {
    slot.question = undefined;
    slot.askAt = this.#context.now + this.#context.limits.askAgainMs;
  }

  /** A removed node may still answer with a lease of this one, so this one neither promises nor starts before that is over. */
  #hasOpenLease(): boolean {
    return this.#context.settings.lease && this.#context.view.hasOpenLease(this.#context.now);
  }

  /** True if the owner that the registry names surely does not serve. */
  #isFree(entry: LedgerEntry | undefined): boolean {
    const { ledger, view } = this.#context;
    if (entry === undefined || ledger?.isAlive(entry.session) !== true) return true;
    return (
      entry.session === ledger.session || (entry.term.node === view.self.name && entry.term.epoch === view.self.epoch)
    );
  }

  /** In a strict role, promises count only if the old owner gave one too, if it has lost a lease, or if they were given after the end of its session. */
  #isFenced(slot: SlotState, question: Question): boolean {
    const { entry, wasFree, promises } = question;
    const { ledger, view } = this.#context;
    const isCurrent = ledger?.entryOf(slot.index)?.revision === entry?.revision;
    const owner = entry?.term;
    const hasPromised = owner !== undefined && promises.has(owner.node) && view.present.get(owner.node) === owner.epoch;
    if (isCurrent && (wasFree || hasPromised || this.#isOusted(slot, question))) return true;
    if (!isCurrent || this.#isFree(entry)) this.begin(slot);
    return false;
  }

  /** True if the old owner cannot serve without a new claim, which would refuse the claim of this node. Otherwise it asks the replicas. */
  #isOusted({ index }: SlotState, question: Question): boolean {
    const { view, self, peers, effects, limits, now } = this.#context;
    const { entry, term } = question;
    if (entry?.isLeased !== true) return false;
    if (question.isOusted || entry.listedIn !== entry.term.counter) return true;
    const copies = entry.holders.filter((node) => node !== entry.term.node);
    if (copies.includes(self)) return view.hasOusted(entry.term, now);
    if (now - question.oustedAt < limits.askAgainMs) return false;
    question.oustedAt = now;
    for (const node of copies) {
      if (peers.get(node)?.stance === undefined) continue;
      effects.send(node, { kind: 'oust', slot: index, term, owner: entry.term });
    }
    return false;
  }

  /** The standing of a node that has these records. A majority counts if any of its nodes has them. */
  #standingOf(slot: SlotState, question: Question, history: History): Standing {
    const having = this.#sourcesOf(slot, question).filter(([, other]) => other.equals(history));
    const all = having.map(([node]) => this.#context.standingOf(node));
    return all.includes('majority') ? 'majority' : (all[0] ?? 'unknown');
  }

  #sourcesOf(slot: SlotState, { promises }: Question): readonly Source[] {
    return [[this.#context.self, slot.contents.history], ...promises];
  }

  /** Everybody has promised. */
  #decide(slot: SlotState, question: Question): void {
    for (const node of this.#context.view.everyone) invariant(question.promises.has(node), 'a promise of every node');
    if (!this.#isFenced(slot, question)) return;
    const { self, ranking, effects, ledger } = this.#context;
    const sources = this.#choose(slot, question);
    const only = sources.length === 1 ? sources[0]?.[0] : undefined;
    if (only === self) this.#claim(slot, question);
    else if (sources.length === 0) {
      effects.count('no-holder');
      this.stop(slot);
    } else if (only !== undefined && !slot.wasPassedOn && ranking.hasOwner(only) && ledger === undefined) {
      // That node can go on at once; the records move later.
      slot.wasPassedOn = true;
      this.stop(slot);
      effects.send(only, { kind: 'take', slot: slot.index });
    } else this.#collect(slot, question, sources);
  }

  #choose(slot: SlotState, question: Question): readonly Source[] {
    const { ledger } = this.#context;
    const all = this.#sourcesOf(slot, question);
    const awaited = findAwaitedReplicas(this.#context, slot, question, all);
    slot.awaited = awaited.length > 0 ? awaited : undefined;
    if (ledger === undefined) return chooseSources(all);
    if (this.#lacksReplicas(slot) || awaited.some((node) => !ledger.isLost(node))) return [];
    const chosen = chooseStrictSources(all, question.entry, ledger);
    const ahead = question.outside === undefined ? [] : findAhead(question.outside, chosen);
    for (const node of ahead) this.#context.outsidersAhead.add(node);
    return ahead.length > 0 ? [] : chosen;
  }

  #findOutsiders({ index }: SlotState): Outsiders | undefined {
    const { ledger, outsiders } = this.#context;
    return ledger?.knows(index) === false ? outsiders : undefined;
  }

  /** True if the registry does not know the replicas of a strict slot, and both of them may be among the nodes that are away. */
  #lacksReplicas({ index }: SlotState): boolean {
    const { ledger, absent } = this.#context;
    if (ledger === undefined || absent.length < 2 || ledger.knows(index)) return false;
    return absent.filter((node) => !ledger.isLost(node)).length >= 2;
  }

  #collect(slot: SlotState, question: Question, chosen: readonly Source[]): void {
    const { effects, now, self } = this.#context;
    const sources = new Map<string, Incoming>();
    const union = new RecordUnion();
    question.collection = { union, sources, progressAt: now };
    const own = slot.contents.history.newest?.term ?? question.term;
    const isOvertaken = chosen.some(([, { newest }]) => compareTerms(newest?.term ?? own, own) > 0);
    // The changes of a later owner may replace those that wait here.
    if (isOvertaken || question.entry !== undefined) slot.failCarried();
    for (const [node, history] of chosen) {
      if (node === self) {
        union.add(slot.contents.records, history, this.#standingOf(slot, question, history));
        continue;
      }
      const attempt = this.#context.nextAttempt();
      sources.set(node, { attempt, records: new Map(), nextIndex: 0, number: 0 });
      effects.send(node, { kind: 'collect', slot: slot.index, attempt });
    }
  }

  /** This node has all records. In a strict role it must enter itself in the registry before it starts. */
  #claim(slot: SlotState, question: Question): void {
    const { ledger } = this.#context;
    const session = ledger?.session;
    if (ledger === undefined) this.#start(slot, question, undefined);
    else if (session === undefined) this.stop(slot);
    else {
      const { revision, ...list } = question.entry ?? { holders: [], listedIn: 0, revision: 0 };
      question.isClaiming = true;
      ledger.write(slot.index, { ...list, term: question.term, session, isLeased: true }, revision, (entry, now) => {
        if (slot.question !== question) return;
        this.#context.wake(now);
        if (entry === undefined || ledger.session !== session) this.#askLater(slot);
        else this.#start(slot, question, entry);
      });
    }
  }

  #start(slot: SlotState, question: Question, entry: LedgerEntry | undefined): void {
    const { term: asked, promises, collection } = question;
    assertMayStart(slot, question);
    const { effects, settings, memory, now } = this.#context;
    const { records, history, bytes } = slot.contents;
    const histories = [history, ...promises.values()];
    const isPartial = entry === undefined && this.#isPartial(slot, histories);
    const term = entry === undefined && this.#yields(slot, question, histories) ? toPartialTerm(asked) : asked;
    slot.promised = laterTerm(slot.promised, term);
    const isListed = entry !== undefined && (entry.holders.length > 0 || this.#context.ledger?.followsPlain !== true);
    const contents = collection?.union.finish(term, isListed ? keepNewest : settings.merge, memory);
    if (this.#context.hasOutgrown(slot)) slot.partialAt = undefined;
    this.#context.replace(slot, contents ?? new SlotContents(records, history.with(term, 0), bytes));
    slot.question = undefined;
    slot.isOffered = false;
    slot.wasPassedOn = false;
    const ownership = new Ownership({ term, taken: promises, isPartial, entry }, now);
    for (const { done } of slot.carried.splice(0)) ownership.waiting.push({ number: slot.contents.number, done });
    slot.ownership = ownership;
    if (slot.awaited !== undefined) effects.gaveUp?.(slot.awaited);
    slot.awaited = slot.outsideEnds = undefined;
    effects.count('taken-over');
    if (isPartial) effects.count('partial');
    this.#started(slot, ownership);
  }

  /** What the nodes have of the past of this cluster. */
  #withoutStrangers(slot: SlotState, question: Question): readonly History[] {
    const sources = this.#sourcesOf(slot, question);
    const all = sources.map(([node]) => this.#context.standingOf(node));
    return sources.filter(([node]) => !isStranger(this.#context.standingOf(node), all)).map(([, history]) => history);
  }

  /** True if nobody has the records of the last owner that this node knows of. */
  #isPartial({ index }: SlotState, histories: readonly History[]): boolean {
    const { directory, missesMembers } = this.#context;
    const highest = directory.highestOf(index);
    const hasNone = (counter: number): boolean =>
      histories.every(({ newest }) => (newest?.term.counter ?? 0) < counter);
    if (highest > 0) return hasNone(highest);
    return missesMembers || (hasNone(1) && histories.some(({ isDamaged }) => isDamaged));
  }

  /** True if the changes of the new term must give way to those of a node that returns with the records. */
  #yields(slot: SlotState, question: Question, histories: readonly History[]): boolean {
    const { directory, missesMembers } = this.#context;
    const stays = histories.some(endsPartial) && staysPartial(this.#withoutStrangers(slot, question));
    if (stays) return !this.#context.hasOutgrown(slot);
    // A replica is back after a restart of all nodes. What a late node has beyond them is probably a change that was never confirmed.
    const hasRecords = histories.some(({ newest, isDamaged }) => newest !== undefined && !isDamaged);
    if (missesMembers && hasRecords && directory.highestOf(slot.index) === 0) return false;
    return this.#isPartial(slot, histories);
  }
}

function assertMayStart(slot: SlotState, question: Question): void {
  // A later question or promise has ended this term, and another node may own the slot by now.
  invariant(slot.question === question && slot.ownership === undefined, 'the open question of a slot without an owner');
  invariant(compareTerms(slot.promised ?? question.term, question.term) === 0, 'no later promise of a new owner');
  invariant(slot.following === undefined, 'that a new owner follows no other one');
  // One of the nodes that promised may be the only replica with a confirmed change.
  invariant((question.collection?.sources.size ?? 0) === 0, 'all records before a new owner serves');
}

/** Only damaged replicas of a strict slot differ, and the newest side has the changes of the others. */
const keepNewest: MergeRecords = (_key, [newest]) => newest?.value;
