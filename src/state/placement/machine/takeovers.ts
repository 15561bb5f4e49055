import { invariant } from '../../../base/assert.ts';
import type { MonotonicMs } from '../../../base/clock.ts';
import { findAwaitedReplicas } from './awaited-replicas.ts';
import { addChunk } from './following.ts';
import type { History } from './history.ts';
import { findOutsidersAhead, type Outsiders } from './outsiders.ts';
import { endsPartial, staysPartial } from './partial-terms.ts';
import type { RecordsMessage } from './placement-messages.ts';
import { isLoneStarter, type MergeRecords, RecordUnion, type Standing } from './record-union.ts';
import type { RoleContext } from './role-context.ts';
import { SlotContents } from './slot-contents.ts';
import { chooseSources, chooseStrictSources, type Source } from './slot-sources.ts';
import { type IncomingTransfer, Ownership, type Takeover, type SlotState } from './slot-state.ts';
import { isReplica, type LedgerEntry } from './strict-ledger.ts';
import { compareTerms, laterTerm, type Term, toPartialTerm } from './term.ts';

/**
 * The protocol by which a node becomes the owner of a *slot* (a group of keys), on both sides: sending `ask`, and
 * responding to it. `RoleMachine` calls it. The steps are the same after a crash, a handover and a partition, so a lost
 * message never leads to two owners.
 *
 * A *term* is one period of ownership. As in Paxos, a *promise* says that its sender refuses older terms. It carries
 * the sender's *history*, a summary of the changes that it has. Each slot belongs to a *role*, one kind of keys. A
 * *strict* role also has a *claim* for each slot in the registry (`ledger`), which names the owner and lists its
 * in-sync replicas. In other roles `ledger` is undefined.
 *
 * 1. `begin` chooses a term above all known ones, and sends `ask` to every node that this one or its peers see.
 * 2. The node waits until all have promised and, in a strict role, the old owner is fenced. A strict role can do
 *    without the promise of a node that is starved of CPU time (`#canDoWithout`).
 * 3. The histories in the promises show who has the records. The node collects what it is missing, or leaves the slot
 *    to the one node that has everything.
 * 4. In a strict role it writes its claim by compare-and-set. Then `#start` makes it the owner.
 *
 * Invariants:
 * - A node that has promised a term refuses older ones, and an owner never promises.
 * - No node promises or starts while a node that it no longer sees may still be serving under a lease from it.
 * - A new owner has all records of the nodes chosen in step 3 before it serves.
 */
export class Takeovers {
  readonly #context: RoleContext;
  readonly #onStarted: (slot: SlotState, ownership: Ownership) => void;
  /** When `#requestViews` last sent its messages, which limits their rate. */
  #viewsRequestedAt = 0;

  constructor(context: RoleContext, onStarted: (slot: SlotState, ownership: Ownership) => void) {
    this.#context = context;
    this.#onStarted = onStarted;
  }

  /**
   * False while `begin` must wait for a report from an *outsider*: a member that has a data directory, and so perhaps
   * records, but has not joined the role (the kind of keys that the slot belongs to).
   */
  mayBegin(slot: SlotState): boolean {
    return this.#findOutsiders(slot)?.hasPendingResponses(this.#context.now) !== true;
  }

  /** Begins a takeover in a new term, or restarts the one in progress. */
  begin(slot: SlotState): void {
    invariant(slot.ownership === undefined, 'that an owner does not ask for its slot');
    const { view, directory, ledger, peers, now } = this.#context;
    const claim = ledger?.claimOf(slot.index);
    const highest = Math.max(slot.promised?.counter ?? 0, directory.highestOf(slot.index), claim?.term.counter ?? 0);
    const term: Term = { counter: highest + 1, node: view.self.name, epoch: view.self.epoch };
    slot.promised = term;
    // This node stops being a follower, and forgets which node it assumed to be the owner.
    slot.following = undefined;
    slot.presumedOwner = undefined;
    slot.takeover = {
      term,
      askedAt: new Map(),
      isToldToWait: false,
      promises: new Map(),
      collection: undefined,
      claim,
      wasOwnerInactive: this.#isOwnerInactive(slot, claim),
      outside: this.#findOutsiders(slot)?.newestChangesOf(slot.index, now),
      replicasInRole: claim?.holders.filter((node) => peers.has(node) && view.present.has(node)) ?? [],
      isOusted: false,
      oustSentAt: Number.NEGATIVE_INFINITY,
      isClaiming: false,
    };
    this.advance(slot);
  }

  /**
   * Sends `ask` to the nodes that have not promised, and continues when all have. Called regularly and after each
   * response.
   */
  advance(slot: SlotState): void {
    const { takeover } = slot;
    if (takeover === undefined || takeover.isClaiming) return;
    const { view, effects, limits, now, mayOwn } = this.#context;
    if (takeover.collection !== undefined) {
      if (now - takeover.collection.progressAt > limits.restartMs) this.begin(slot);
      return;
    }
    let hasAllPromises = mayOwn;
    for (const node of view.everyone) {
      if (takeover.promises.has(node) || this.#canDoWithout(node, slot, takeover)) continue;
      hasAllPromises = false;
      const sentAt = takeover.askedAt.get(node);
      if (sentAt !== undefined && now - sentAt < this.#retryDelayMs(slot, node, sentAt)) continue;
      if (sentAt !== undefined && !view.present.has(node)) this.#requestViews(slot, takeover);
      takeover.askedAt.set(node, now);
      effects.send(node, { kind: 'ask', slot: slot.index, term: takeover.term });
    }
    if (hasAllPromises && !this.#hasOutstandingLease()) this.#onAllPromised(slot, takeover);
  }

  /** Handles `ask`: another node requests this node's promise for a term. */
  onAsk(slot: SlotState, from: string, term: Term): void {
    const { effects, isRestoring } = this.#context;
    const { index, ownership, promised, takeover } = slot;
    if (ownership !== undefined && this.#context.isExclusiveOwner(ownership, this.#context.now)) {
      effects.send(from, { kind: 'mine', slot: index, term: ownership.term });
      return;
    }
    const hasLaterTakeover = takeover !== undefined && compareTerms(takeover.term, term) > 0;
    if (
      ownership !== undefined ||
      hasLaterTakeover ||
      isRestoring ||
      this.#hasOutstandingLease() ||
      this.#mayMissReplicas(slot)
    ) {
      effects.send(from, { kind: 'wait', slot: index, term });
    } else if (promised !== undefined && compareTerms(promised, term) > 0) {
      effects.send(from, { kind: 'refused', slot: index, term: promised });
    } else this.#promise(slot, from, term);
  }

  onPromise(slot: SlotState, from: string, term: Term, history: History): void {
    const { takeover } = slot;
    if (takeover === undefined || compareTerms(takeover.term, term) !== 0) return;
    if (takeover.collection !== undefined || takeover.isClaiming) return;
    takeover.promises.set(from, history);
    this.advance(slot);
  }

  onWait({ takeover }: SlotState): void {
    if (takeover !== undefined) takeover.isToldToWait = true;
  }

  /** Handles `oust`: a new owner queries whether the old one has lost this node's lease. */
  onOust({ index }: SlotState, from: string, { term, owner }: { readonly term: Term; readonly owner: Term }): void {
    const { view, effects, now } = this.#context;
    if (view.hasStrictLeaseExpired(owner, now)) effects.send(from, { kind: 'ousted', slot: index, term });
  }

  /** Handles `ousted`: a replica confirms that the old owner has lost its lease. */
  onOusted(slot: SlotState, term: Term): void {
    const { takeover } = slot;
    if (takeover === undefined || compareTerms(takeover.term, term) !== 0) return;
    takeover.isOusted = true;
    this.advance(slot);
  }

  /** Handles `mine`: another node owns the slot. */
  onMine(slot: SlotState, term: Term): void {
    if (slot.takeover === undefined) return;
    slot.promised = laterTerm(slot.promised, term);
    this.stop(slot);
    slot.presumedOwner = term.node;
  }

  /** Handles `refused`: another node has promised a later term. */
  onRefused(slot: SlotState, term: Term): void {
    slot.promised = laterTerm(slot.promised, term);
    if (slot.takeover !== undefined && compareTerms(slot.takeover.term, term) < 0) this.#retryLater(slot);
  }

  /** Aborts any takeover, and leaves the slot to another node. */
  stop(slot: SlotState): void {
    const { now, limits } = this.#context;
    slot.takeover = undefined;
    slot.takesOverAtAnyRank = false;
    slot.takeoverAt = now + limits.backOffMs;
    slot.failCarriedOverChanges();
  }

  /** A node is gone, so its promise no longer counts. */
  nodeGone(slot: SlotState, node: string): void {
    const { takeover } = slot;
    // The node that this one promised to is gone, so this node may start a takeover immediately.
    if (slot.promised?.node === node) slot.takeoverAt = 0;
    if (takeover === undefined) return;
    takeover.promises.delete(node);
    takeover.askedAt.delete(node);
    takeover.replicasInRole = takeover.replicasInRole.filter((one) => one !== node);
    if (takeover.collection?.sources.has(node) === true) this.#retryLater(slot);
  }

  /** Handles a chunk of the records that are being collected from another node. */
  onRecords(slot: SlotState, from: string, message: RecordsMessage): void {
    const { takeover } = slot;
    if (takeover?.collection === undefined) return;
    const { collection } = takeover;
    const source = collection.sources.get(from);
    if (source === undefined || !addChunk(this.#context, slot, source, message)) return;
    collection.progressAt = this.#context.now;
    // Only the last chunk has the sender's history.
    if (message.history === undefined) return;
    // If the node's records have changed since its promise, for example because it deleted them, start again.
    if (takeover.promises.get(from)?.equals(message.history) !== true) {
      this.begin(slot);
      return;
    }
    collection.union.add(source.records, message.history, this.#standingOf(slot, takeover, message.history));
    collection.sources.delete(from);
    if (collection.sources.size === 0) this.#claimAndStart(slot, takeover);
  }

  /**
   * The delay before `ask` is repeated. It is longer if a node that is short of CPU may still have the message in its
   * queue, because repeating it for hundreds of slots would only put that node further behind.
   */
  #retryDelayMs(slot: SlotState, node: string, sentAt: MonotonicMs): number {
    const { replicaLeases, limits, view } = this.#context;
    const isQueued =
      slot.takeover?.isToldToWait === false && view.present.has(node) && this.#context.isBackground(slot);
    return isQueued || replicaLeases.isBehind(node, sentAt) ? limits.slowRetryMs : limits.retryMs;
  }

  /**
   * Sends `ask` to the connected nodes again, because each response also reports which members its sender sees. The
   * takeover may be waiting for an absent node only because a peer's last report still listed it.
   */
  #requestViews({ index }: SlotState, { term }: Takeover): void {
    const { view, effects, limits, now } = this.#context;
    if (now - this.#viewsRequestedAt < limits.backOffMs) return;
    this.#viewsRequestedAt = now;
    for (const node of view.present.keys()) effects.send(node, { kind: 'ask', slot: index, term });
  }

  #promise(slot: SlotState, from: string, term: Term): void {
    const { effects, now, limits } = this.#context;
    const { following, index } = slot;
    // The requesting node becomes the owner with this promise, so both would serve.
    invariant(slot.ownership === undefined, 'no promise of an owner');
    invariant(compareTerms(slot.promised ?? term, term) <= 0, 'no promise for an older term');
    invariant(!this.#hasOutstandingLease(), 'no promise while a removed node may have a lease');
    this.stop(slot);
    slot.promised = term;
    slot.presumedOwner = from;
    slot.awaitedReplicas = undefined;
    if (following === undefined || compareTerms(following.term, term) < 0) {
      slot.following = undefined;
      // Delay the report of this node's records (`holding`) until the new owner has had time to start.
      slot.nextReportAt = now + limits.retryMs;
      // If the old owner is still running, it must learn that it has lost its follower.
      if (following !== undefined) effects.send(following.owner, { kind: 'refused', slot: index, term });
    }
    effects.send(from, { kind: 'promise', slot: index, term, history: slot.contents.history });
  }

  #retryLater(slot: SlotState): void {
    slot.takeover = undefined;
    slot.takeoverAt = this.#context.now + this.#context.limits.retryMs;
  }

  /**
   * True while a removed node may still be serving under a lease from this one. Until that expires, this node neither
   * promises nor starts.
   */
  #hasOutstandingLease(): boolean {
    return this.#context.settings.lease && this.#context.view.mayRemovedNodeHaveLease(this.#context.now);
  }

  /**
   * True if a takeover need not wait for the promise of a node that is starved of CPU time. It then proceeds as if that
   * node had crashed, which is safe for a strict slot on two conditions:
   * - The starved node is not serving the slot.
   * - This node, or one that has promised, is a listed replica that has run since it was listed. That replica has every
   *   confirmed change, and no further one is confirmed without it.
   */
  #canDoWithout(node: string, slot: SlotState, takeover: Takeover): boolean {
    const { starvedNodes, view } = this.#context;
    const { claim } = takeover;
    if (claim === undefined || !starvedNodes.includes(node)) return false;
    if (claim.term.node === node && !this.#isOwnerInactive(slot, claim)) return false;
    return this.#historiesByNode(slot, takeover).some(([other, history]) => {
      const listedEpoch = claim.epochs?.[claim.holders.indexOf(other)];
      return isReplica(claim, other, history) && listedEpoch !== undefined && listedEpoch === view.findEpoch(other);
    });
  }

  /** True if the owner that the registry names is certainly not serving. */
  #isOwnerInactive({ index, contents }: SlotState, claim: LedgerEntry | undefined): boolean {
    const { ledger, view, directory, starvedNodes } = this.#context;
    if (claim === undefined || ledger?.isAlive(claim.session) !== true) return true;
    // The only replica was an earlier run of this node, which has ended, because this run has its data directory.
    const { name } = view.self;
    const wasAlone = claim.term.node === name && claim.holders.length === 1;
    if (wasAlone && isReplica(claim, name, contents.history)) return true;
    // Any other owner confirms this with its promise.
    if (starvedNodes.includes(claim.term.node) && directory.hasReleased(index, claim.term)) return true;
    return (
      claim.session === ledger.session || (claim.term.node === view.self.name && claim.term.epoch === view.self.epoch)
    );
  }

  /**
   * True if the old owner is fenced, so that it cannot confirm further changes. That is always so in a role that is not
   * strict. In a strict role, the old owner must have been inactive when the takeover began, have promised too, or have
   * lost the lease of a replica.
   *
   * If the claim has changed since the takeover began, or the old owner's session has ended only since then, the
   * takeover restarts. The old owner may have confirmed changes after the promises were sent, so their histories may be
   * outdated.
   */
  #isFenced(slot: SlotState, takeover: Takeover): boolean {
    const { claim, wasOwnerInactive, promises } = takeover;
    const { ledger, view } = this.#context;
    const isCurrent = ledger?.claimOf(slot.index)?.revision === claim?.revision;
    const owner = claim?.term;
    const hasPromised = owner !== undefined && promises.has(owner.node) && view.present.get(owner.node) === owner.epoch;
    if (isCurrent && (wasOwnerInactive || hasPromised || this.#isOusted(slot, takeover))) return true;
    if (!isCurrent || this.#isOwnerInactive(slot, claim)) this.begin(slot);
    return false;
  }

  /**
   * True if the old owner is *ousted*: a listed replica no longer grants it a lease, or it never listed its replicas.
   * To serve again, it would have to write a new claim, and this node's compare-and-set would then fail. So at most one
   * of the two serves. While this is unknown, the method sends `oust` to query the replicas, and returns false.
   */
  #isOusted({ index }: SlotState, takeover: Takeover): boolean {
    const { view, self, peers, effects, limits, now } = this.#context;
    const { claim, term } = takeover;
    // An owner whose claim is not leased serves without leases, so losing one does not stop it.
    if (claim?.isLeased !== true) return false;
    if (takeover.isOusted || claim.listedIn !== claim.term.counter) return true;
    const followers = claim.holders.filter((node) => node !== claim.term.node);
    if (followers.includes(self)) return view.hasStrictLeaseExpired(claim.term, now);
    if (now - takeover.oustSentAt < limits.retryMs) return false;
    takeover.oustSentAt = now;
    for (const node of followers) {
      if (peers.has(node)) effects.send(node, { kind: 'oust', slot: index, term, owner: claim.term });
    }
    return false;
  }

  /**
   * Whether the nodes that have this history were a majority or a minority in the partition. It is `majority` if any of
   * them was in the majority.
   */
  #standingOf(slot: SlotState, takeover: Takeover, history: History): Standing {
    const sameHistorySources = this.#historiesByNode(slot, takeover).filter(([, other]) => other.equals(history));
    const standings = sameHistorySources.map(([node]) => this.#context.standingOf(node));
    return standings.includes('majority') ? 'majority' : (standings[0] ?? 'unknown');
  }

  #historiesByNode(slot: SlotState, { promises }: Takeover): readonly Source[] {
    return [[this.#context.self, slot.contents.history], ...promises];
  }

  /** Called when all nodes have promised. Claims the slot, passes it on, or collects its records. */
  #onAllPromised(slot: SlotState, takeover: Takeover): void {
    for (const node of this.#context.view.everyone) {
      invariant(takeover.promises.has(node) || this.#canDoWithout(node, slot, takeover), 'a promise of every node');
    }
    if (!this.#isFenced(slot, takeover)) return;
    const { self, ranking, effects, ledger } = this.#context;
    const sources = this.#selectSources(slot, takeover);
    const onlySource = sources.length === 1 ? sources[0]?.[0] : undefined;
    if (onlySource === self) this.#claimAndStart(slot, takeover);
    else if (sources.length === 0) {
      effects.count('no-holder');
      this.stop(slot);
    } else if (
      onlySource !== undefined &&
      !slot.wasDeferredToPeer &&
      ranking.hasOwner(onlySource) &&
      ledger === undefined
    ) {
      // That node has everything and can start immediately; the records move later.
      slot.wasDeferredToPeer = true;
      this.stop(slot);
      effects.send(onlySource, { kind: 'take', slot: slot.index });
    } else this.#collect(slot, takeover, sources);
  }

  /**
   * The *sources*: the nodes from which to take the records. Empty if the takeover must wait for a node that may have
   * later changes.
   */
  #selectSources(slot: SlotState, takeover: Takeover): readonly Source[] {
    const { ledger, settings } = this.#context;
    const all = this.#historiesByNode(slot, takeover);
    const awaited = findAwaitedReplicas(this.#context, slot, takeover, all);
    slot.awaitedReplicas = awaited.length > 0 ? awaited : undefined;
    if (ledger === undefined) return chooseSources(all);
    if (this.#mayMissReplicas(slot) || awaited.some((node) => !ledger.isLost(node))) return [];
    // A replica that responds without its records has lost them for good if no node has a disk.
    const isLost = (node: string): boolean =>
      ledger.isLost(node) || (settings.isMemoryOnly === true && all.some(([name]) => name === node));
    const { mayHaveNonStrictRecords } = ledger;
    const chosen = chooseStrictSources(all, takeover.claim, { isLost, mayHaveNonStrictRecords });
    // Wait while an outsider may have later changes than the chosen nodes.
    const outsidersAhead = takeover.outside === undefined ? [] : findOutsidersAhead(takeover.outside, chosen);
    for (const node of outsidersAhead) this.#context.outsidersAhead.add(node);
    return outsidersAhead.length > 0 ? [] : chosen;
  }

  /**
   * Returns the query for the *outsiders*, the members with a data directory that have not joined the role, if the
   * registry does not know this strict slot. One of them may have its newest records.
   */
  #findOutsiders({ index }: SlotState): Outsiders | undefined {
    const { ledger, outsiders } = this.#context;
    return ledger?.knows(index) === false ? outsiders : undefined;
  }

  /**
   * True if the registry does not know the replicas of a strict slot, and as many nodes are absent as a confirmed
   * change needs. They may be the only ones that have it.
   */
  #mayMissReplicas({ index }: SlotState): boolean {
    const { ledger, absent, replicasMin, settings } = this.#context;
    if (ledger === undefined || absent.length < replicasMin || ledger.knows(index)) return false;
    return settings.isMemoryOnly !== true && absent.filter((node) => !ledger.isLost(node)).length >= replicasMin;
  }

  #collect(slot: SlotState, takeover: Takeover, chosen: readonly Source[]): void {
    const { effects, now, self } = this.#context;
    const sources = new Map<string, IncomingTransfer>();
    const union = new RecordUnion();
    takeover.collection = { union, sources, progressAt: now };
    const ownLatestTerm = slot.contents.history.newest?.term ?? takeover.term;
    const isSuperseded = chosen.some(
      ([, { newest }]) => compareTerms(newest?.term ?? ownLatestTerm, ownLatestTerm) > 0,
    );
    // Changes of this node's last term may still be waiting for their confirmation. Fail them if the collected records
    // may overwrite them: a later owner has served since, or the slot is strict.
    if (isSuperseded || takeover.claim !== undefined) slot.failCarriedOverChanges();
    for (const [node, history] of chosen) {
      if (node === self) {
        union.add(slot.contents.records, history, this.#standingOf(slot, takeover, history));
        continue;
      }
      const attempt = this.#context.nextAttempt();
      sources.set(node, { attempt, records: new Map(), nextIndex: 0, number: 0 });
      effects.send(node, { kind: 'collect', slot: slot.index, attempt });
    }
  }

  /**
   * Called when this node has all records. In a strict role it must write its claim to the registry before it starts.
   */
  #claimAndStart(slot: SlotState, takeover: Takeover): void {
    const { ledger } = this.#context;
    const session = ledger?.session;
    if (ledger === undefined) this.#start(slot, takeover, undefined);
    else if (session === undefined) this.stop(slot);
    else {
      const { revision, ...previousClaim } = takeover.claim ?? { holders: [], listedIn: 0, revision: 0 };
      takeover.isClaiming = true;
      ledger.write(
        slot.index,
        { ...previousClaim, term: takeover.term, session, isLeased: true },
        revision,
        (writtenClaim, now) => {
          if (slot.takeover !== takeover) return;
          this.#context.stayAwake(now);
          if (writtenClaim === undefined || ledger.session !== session) this.#retryLater(slot);
          else this.#start(slot, takeover, writtenClaim);
        },
      );
    }
  }

  #start(slot: SlotState, takeover: Takeover, claim: LedgerEntry | undefined): void {
    const { term: requested, promises, collection } = takeover;
    assertMayStart(slot, takeover);
    const { effects, settings, memory, now } = this.#context;
    const { records, history, bytes } = slot.contents;
    const histories = [history, ...promises.values()];
    const isPartial = claim === undefined && this.#isPartial(slot, histories);
    const term =
      claim === undefined && this.#needsPartialMark(slot, takeover, histories) ? toPartialTerm(requested) : requested;
    slot.promised = laterTerm(slot.promised, term);
    // The role's own merge function applies only if the records may be from a time when the role was not strict.
    const hasOnlyStrictRecords =
      claim !== undefined && (claim.holders.length > 0 || this.#context.ledger?.mayHaveNonStrictRecords !== true);
    const contents = collection?.union.finish(term, hasOnlyStrictRecords ? keepNewest : settings.merge, memory);
    if (this.#context.isPartialExpired(slot)) slot.partialAt = undefined;
    this.#context.replace(slot, contents ?? new SlotContents(records, history.with(term, 0), bytes));
    slot.takeover = undefined;
    slot.takesOverAtAnyRank = false;
    slot.wasDeferredToPeer = false;
    const ownership = new Ownership({ term, historiesAtTakeover: promises, isPartial, claim }, now);
    for (const { done } of slot.carriedOverChanges.splice(0)) {
      ownership.pendingConfirmations.push({ number: slot.contents.number, done });
    }
    slot.ownership = ownership;
    this.#context.servingCheck.invalidate();
    // Report the replicas that the takeover waited for until an operator declared them lost.
    if (slot.awaitedReplicas !== undefined) effects.continuedWithoutReplicas?.(slot.awaitedReplicas);
    slot.awaitedReplicas = slot.outsideEnds = undefined;
    this.#countTakeover(takeover, isPartial);
    this.#onStarted(slot, ownership);
  }

  #countTakeover({ promises }: Takeover, isPartial: boolean): void {
    const { effects, starvedNodes, view } = this.#context;
    effects.count('taken-over');
    if (starvedNodes.some((node) => view.present.has(node) && !promises.has(node))) effects.count('starved-skipped');
    if (isPartial) effects.count('partial');
  }

  /**
   * The histories of the nodes, without those of *lone starters*: nodes that started with no peers and no records, and
   * so cannot supply the earlier records of this cluster.
   */
  #withoutLoneStarters(slot: SlotState, takeover: Takeover): readonly History[] {
    const sources = this.#historiesByNode(slot, takeover);
    const all = sources.map(([node]) => this.#context.standingOf(node));
    return sources
      .filter(([node]) => !isLoneStarter(this.#context.standingOf(node), all))
      .map(([, history]) => history);
  }

  /**
   * True if the new term is *partial*: no node has the records of the last owner that this node knows of. If no owner
   * is known, that is assumed when members did not return after a restart, or when only corrupt records are left.
   */
  #isPartial({ index }: SlotState, histories: readonly History[]): boolean {
    const { directory, areRecordedMembersMissing } = this.#context;
    const highest = directory.highestOf(index);
    const hasNoTermFrom = (counter: number): boolean =>
      histories.every(({ newest }) => (newest?.term.counter ?? 0) < counter);
    if (highest > 0) return hasNoTermFrom(highest);
    return areRecordedMembersMissing || (hasNoTermFrom(1) && histories.some(({ isDamaged: isCorrupt }) => isCorrupt));
  }

  /**
   * True if the new term must be marked as partial, so that its changes lose against those of a node that returns with
   * the records.
   */
  #needsPartialMark(slot: SlotState, takeover: Takeover, histories: readonly History[]): boolean {
    const { directory, areRecordedMembersMissing: missesMembers } = this.#context;
    const remainsPartial = histories.some(endsPartial) && staysPartial(this.#withoutLoneStarters(slot, takeover));
    if (remainsPartial) return !this.#context.isPartialExpired(slot);
    // All nodes have restarted, some have not returned, and one that has returned has records of the slot. Do not mark
    // the term: any further changes on the missing nodes may never have been confirmed, and should not win over new
    // ones.
    const hasRecords = histories.some(({ newest, isDamaged: isCorrupt }) => newest !== undefined && !isCorrupt);
    if (missesMembers && hasRecords && directory.highestOf(slot.index) === 0) return false;
    return this.#isPartial(slot, histories);
  }
}

function assertMayStart(slot: SlotState, takeover: Takeover): void {
  // A later takeover or promise would have ended this term, and another node may own the slot by now.
  invariant(slot.takeover === takeover && slot.ownership === undefined, 'the open question of a slot without an owner');
  invariant(compareTerms(slot.promised ?? takeover.term, takeover.term) === 0, 'no later promise of a new owner');
  invariant(slot.following === undefined, 'that a new owner follows no other one');
  // One of the nodes that promised may be the only replica with a confirmed change.
  invariant((takeover.collection?.sources.size ?? 0) === 0, 'all records before a new owner serves');
}

/**
 * The merge function of a strict slot. Only corrupt replicas differ, and the newest side includes the changes of the
 * others.
 */
const keepNewest: MergeRecords = (_key, [newest]) => newest?.value;
