import { after, type MonotonicMs } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import { memberMetadataBytesMax } from '../../../base/limits.ts';
import type { NodeId } from '../../../base/ids.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import type { DigestSource, LinkEvidence } from '../api.ts';
import type { SwimCounts } from './counts.ts';
import type { SwimEffects, SwimPhase } from './swim-effects.ts';
import { buildEngine, type SwimEngine, type SwimSetup } from './swim-engine.ts';
import { partToBytes } from './message-codec.ts';
import { GossipRounds } from './rounds.ts';
import { GossipOrder } from './gossip-order.ts';
import type { SwimView } from './view.ts';

/**
 * Membership of one node, as a pure state machine: SWIM (Das, Gupta, Motivala, 2002) with Lifeguard (Dadgar, Phillips,
 * Currey, 2018) and additions of our own. The driver (`SwimMembership`) calls `receive` for each datagram, `tick` at
 * `nextAt` and `onStall` after a stall of the event loop, and carries out the `SwimEffects`.
 *
 * A generation is one run of a member, identified by its epoch. The incarnation is the member's own counter within that
 * run. A slot is a member's index in the member table.
 *
 * The phases are `idle` → `joining` → `up` → `leaving` → `left`. A name conflict or incompatible versions end a join
 * with `refused`, and a later node with the same name ends `up` with `deposed`. Probes and gossip run only in `up` and
 * `leaving`.
 *
 * Invariants:
 * - A member's state only moves up in the order (epoch, incarnation, alive < suspect < failed < left), so updates may
 *   arrive late, twice or in any order. The exception is a private suspicion, which this node has not gossiped because
 *   its own network may be down. It can be withdrawn locally.
 * - A node refutes an accusation (a report that it is suspect or has failed) by raising its own incarnation.
 * - Bad input from other nodes is dropped and counted; it never throws.
 *
 * Files of this directory:
 * - `joiner`, `name-check`: joining, and two nodes with the same name
 * - `probe`, `probe-order`, `ring`, `relay`, `round-trips`: failure detection
 * - `member-states`, `suspicion`, `verdict`, `private-suspicions`: the state of each member
 * - `member-table`, `catalogue`, `view`: storage of the members
 * - `dissemination`, `rounds`, `gossip-order`: gossip of updates
 * - `anti-entropy`: repair of tables that differ
 * - `metadata`, `spread`, `table-digests`: other data that gossip carries
 * - `suspect-notices`, `restart-check`, `wrong-verdicts`, `reconnect`, `local-health`, `peer-lags`: protection against
 *   false positives
 * - `receiver`, `outbox`, `packet`, `messages`, `message-codec`, `datagram-seal`: datagrams in and out
 * - `swim-options`, `swim-profiles`, `swim-engine`, `swim-parts`: options and wiring
 */
export class SwimMachine {
  readonly #engine: SwimEngine;
  /** Reused buffer for the target slots of a gossip round. */
  readonly #targetSlots: number[] = [];
  readonly #gossipOrder: GossipOrder;
  readonly #rounds: GossipRounds;
  /** When expired tombstones (entries of members that failed or left) are next removed. */
  #sweepAt: MonotonicMs;

  constructor(now: MonotonicMs, setup: SwimSetup) {
    this.#engine = buildEngine(now, setup);
    this.#gossipOrder = new GossipOrder(setup.random.fork('tell-order'));
    this.#rounds = new GossipRounds(this.#engine.parts, now);
    this.#sweepAt = after(now, sweepMs);
  }

  get phase(): SwimPhase {
    return this.#engine.joiner.phase;
  }

  get isOwnSeed(): boolean {
    return this.#engine.joiner.isOwnSeed;
  }

  /** Read-only view of the members. */
  get view(): SwimView {
    return this.#engine.view;
  }

  get counts(): Readonly<SwimCounts> {
    return this.#engine.parts.counts;
  }

  /**
   * True once this node knows as many members as the nodes that responded to its join. Stays false for a node that
   * started alone.
   */
  get hasCaughtUp(): boolean {
    return this.#engine.antiEntropy.hasCaughtUp;
  }

  /** Time of the next `tick`. Calling `tick` earlier does no harm. */
  get nextAt(): number {
    const { parts, prober, relay, joiner, memberStates, restartCheck, metadata, antiEntropy, reconnect } = this.#engine;
    if (this.phase === 'joining') return joiner.nextAt;
    if (!this.#isRunning) return Number.POSITIVE_INFINITY;
    const gossipAt = this.#gossipAt;
    const sweepAt = parts.table.goneCount > 0 ? this.#sweepAt : Number.POSITIVE_INFINITY;
    const others = Math.min(
      relay.nextAt,
      joiner.nextAt,
      memberStates.nextAt,
      parts.suspectNotices.nextAt,
      restartCheck.nextAt,
      metadata.nextAt,
      reconnect.nextAt,
    );
    const syncAt = antiEntropy.nextAt;
    return Math.min(prober.nextAt, gossipAt, sweepAt, syncAt, others);
  }

  /** Sends `join` to these seeds. Those that the user has named (`isNamed`) may belong to another project. */
  contact(addresses: readonly string[], out: SwimEffects, isNamed = false): void {
    this.#engine.joiner.contact(addresses, out, isNamed);
  }

  /** Enters `up` as the first node, without waiting for a seed to respond. */
  startAlone(now: MonotonicMs, out: SwimEffects): void {
    this.#engine.joiner.comeUp(now, out);
  }

  /** Handles one datagram, or the response to a request that was sent over TCP. */
  receive(now: MonotonicMs, from: string, bytes: Uint8Array, out: SwimEffects): void {
    if (this.phase !== 'joining' && !this.#isRunning) return;
    this.#engine.parts.peerLags.advanceTo(now);
    this.#engine.receiver.receive(now, from, bytes, out);
    this.#engine.metadata.startQueuedFetches(now, out);
  }

  tick(now: MonotonicMs, out: SwimEffects): void {
    const { prober, relay, joiner, memberStates, restartCheck, metadata, antiEntropy, reconnect, parts } = this.#engine;
    if (this.phase === 'joining') joiner.tick(now, out);
    if (!this.#isRunning) return;
    parts.peerLags.advanceTo(now);
    joiner.tick(now, out);
    prober.tick(now, out);
    relay.tick(now, out);
    memberStates.tick(now, out);
    parts.suspectNotices.tick(now, (slot) => this.#engine.outbox.notifySuspect(slot, out));
    restartCheck.tick(now, out);
    metadata.tick(now, out);
    antiEntropy.tick(now, out);
    if (now >= this.#gossipAt) this.#gossip(now, out);
    const lost = reconnect.tick(now);
    if (lost !== undefined) joiner.contact([lost], out);
    if (now >= this.#sweepAt) {
      this.#sweepAt = after(now, sweepMs);
      memberStates.sweep(now);
    }
    if (this.phase === 'leaving' && this.#isLeaveAnnounced) joiner.enter('left', undefined, out);
  }

  /**
   * Reports that the event loop stalled for `stallMs`. The driver must first deliver the datagrams that arrived
   * meanwhile.
   *
   * Deadlines are extended by the length of the stall, so no other member is blamed for it. If the stall was longer
   * than a probe period, others may suspect this node, so it announces that it is alive. It also raises its health
   * score, which counts its own problems and makes it slower to suspect others.
   */
  onStall(now: MonotonicMs, stallMs: number): void {
    const { prober, relay, joiner, memberStates, parts, receiver } = this.#engine;
    parts.counts.stalled += 1;
    receiver.setLag(stallMs);
    prober.postponeDeadlines(stallMs);
    relay.postponeDeadlines(stallMs);
    joiner.postponeDeadlines(stallMs);
    parts.suspicions.postponeDeadlines(stallMs, parts.contactCheck.recordStall(now, stallMs));
    if (stallMs <= parts.options.probePeriodMs) return;
    parts.health.change(1);
    // `refute` raises this node's incarnation above that of an accusation. None has arrived yet, so pass 0.
    if (this.phase === 'up') memberStates.refute(0);
  }

  /** Reports that timers run on time again. */
  onTime(): void {
    this.#engine.receiver.setLag(0);
  }

  /**
   * Handles evidence from the TCP link to a member. It can satisfy a probe, trigger one or start a suspicion, but never
   * removes a member by itself.
   */
  report(now: MonotonicMs, evidence: LinkEvidence, out: SwimEffects): void {
    const { parts, prober, memberStates } = this.#engine;
    const slot = parts.table.findSlot(evidence.node.name);
    if (this.phase !== 'up' || slot < 0 || parts.table.generationOf(slot).epoch !== evidence.node.epoch) return;
    if (evidence.node.name === parts.self.life.name || !parts.table.isLive(slot)) return;
    // Recent traffic on the link counts as a response to a probe.
    if (evidence.kind === 'heard') {
      prober.onTraffic(slot, now - (evidence.agoMs ?? 0));
      return;
    }
    if (evidence.kind === 'silent') {
      // This link is silent while other links respond, so this node's own network works. That ends the suspicions that
      // it kept private because it received no datagrams.
      this.#engine.privateSuspicions.endAll(out);
      memberStates.accuseSilent(now, slot, out);
      return;
    }
    // The link was closed or refused, so probe the member right away.
    parts.workQueue.queueProbe(slot);
    prober.probeSoon(now);
    if (evidence.kind === 'refused') this.#accuseRefusing(now, slot, out);
  }

  /** Refutes no accusation while the function returns true. It MUST NOT call the state machine. */
  deferRefutations(isStalled: () => boolean): void {
    this.#engine.memberStates.isStalled = isStalled;
  }

  /** Drops the datagrams of each sender for which the function returns true. It MUST NOT call the state machine. */
  ignore(isIgnored: ((sender: NodeId) => boolean) | undefined): void {
    this.#engine.receiver.isIgnored = isIgnored;
  }

  /**
   * Handles the epoch that an authenticated peer remembers for this node's name. If it is higher than the current one,
   * this node starts a new generation above it.
   */
  learnOwnEpoch(now: MonotonicMs, epoch: number, out: SwimEffects): void {
    const { parts, joiner } = this.#engine;
    joiner.onLaterOwnGeneration(now, { ...parts.self.life, epoch }, out);
  }

  /** Changes this node's metadata. Throws `too-large`. */
  updateMetadata(metadata: Uint8Array, out: SwimEffects): void {
    if (metadata.length > memberMetadataBytesMax) {
      throw new ClusterError('too-large', `metadata has ${metadata.length} bytes; at most ${memberMetadataBytesMax}`);
    }
    // A node that is leaving must not announce itself as alive again.
    if (this.phase === 'leaving' || this.phase === 'left') return;
    const { parts, memberStates } = this.#engine;
    parts.self.changeMetadata(metadata);
    if (this.phase === 'up') memberStates.announce();
    else parts.table.put(parts.self.life, parts.self.incarnation);
    memberStates.emit('updated', parts.table.findSlot(parts.self.life.name), out);
  }

  /**
   * Announces that this node is leaving. The phase becomes `left` when the announcement has been gossiped often enough.
   */
  leave(now: MonotonicMs, out: SwimEffects): void {
    const { parts, joiner } = this.#engine;
    if (this.phase !== 'up') {
      joiner.enter('left', undefined, out);
      return;
    }
    joiner.enter('leaving', undefined, out);
    const { name, epoch } = parts.self.life;
    const { incarnation } = parts.self;
    const slot = parts.table.findSlot(name);
    parts.updateQueue.add(slot, partToBytes({ kind: 'left', name, epoch, incarnation }));
    this.#gossipTo(leaveFanout, now, out);
    if (this.#isLeaveAnnounced) joiner.enter('left', undefined, out);
  }

  /** Adds the digest of a replicated table to all acks, so that other nodes notice a missed update. */
  attachDigest(name: string, source: DigestSource): Unlisten {
    return this.#engine.digests.attach(name, source);
  }

  /** Sends an application message to all other members. Throws `too-large` or `overloaded`. */
  spread(topic: string, bytes: Uint8Array): void {
    this.#engine.spread.spread(topic, bytes);
  }

  /**
   * Sends an application message to one member. Returns false if no live member has that name and epoch. Throws
   * `too-large`.
   */
  send(to: NodeId, message: { readonly topic: string; readonly bytes: Uint8Array }, out: SwimEffects): boolean {
    return this.phase === 'up' && this.#engine.spread.send(to, message, out);
  }

  get #hasUpdates(): boolean {
    const { updateQueue: gossip, broadcastQueue: spreads } = this.#engine.parts;
    return gossip.size + spreads.size > 0;
  }

  /** Time of the next gossip round. A leaving node gossips all its updates at the faster rate of new ones. */
  get #gossipAt(): number {
    return this.#rounds.nextAt(this.phase === 'leaving');
  }

  get #isRunning(): boolean {
    return this.phase === 'up' || this.phase === 'leaving';
  }

  /** True once the `left` announcement is no longer in the gossip queue, or there is nobody to notify. */
  get #isLeaveAnnounced(): boolean {
    const { parts } = this.#engine;
    return parts.table.liveCount <= 1 || !parts.updateQueue.has(parts.table.findSlot(parts.self.life.name));
  }

  /**
   * Accuses a member whose machine refused a connection. Once two nodes have seen a refusal, the suspicion is much
   * shorter, so this node gossips its refusal immediately.
   *
   * Waiting for the next round could lose the report: the queue holds one update per member, and another update about
   * the suspect could replace it. A second node that saw a refusal would then wait for the full timeout.
   */
  #accuseRefusing(now: MonotonicMs, slot: number, out: SwimEffects): void {
    const { parts, memberStates } = this.#engine;
    const isCounted = (): boolean =>
      parts.suspicions.find(slot)?.refusalWitnesses.includes(parts.self.life.name) === true;
    const wasCounted = isCounted();
    memberStates.accuse(now, slot, true, out);
    if (!wasCounted && isCounted()) this.#gossip(now, out);
  }

  #gossip(now: MonotonicMs, out: SwimEffects): void {
    this.#rounds.roundStarted(now);
    this.#gossipTo(this.#engine.parts.options.gossipFanout, now, out);
  }

  /**
   * Sends updates to the next `count` members in the gossip order. Recently failed members are included, so that they
   * can refute their failure.
   */
  #gossipTo(count: number, now: MonotonicMs, out: SwimEffects): void {
    const { parts, outbox } = this.#engine;
    const { table, options, self } = parts;
    const ownSlot = table.findSlot(self.life.name);
    const isTarget = (slot: number): boolean => {
      if (slot === ownSlot) return false;
      if (table.isLive(slot)) return true;
      const goneAt = table.findGoneAt(slot);
      return table.findStatus(slot) === 'failed' && goneAt !== undefined && now - goneAt < options.gossipToFailedMs;
    };
    this.#gossipOrder.pick({ capacity: table.capacity, count }, isTarget, this.#targetSlots);
    for (const slot of this.#targetSlots) {
      if (!this.#hasUpdates) break;
      outbox.sendUpdates(slot, out);
    }
  }
}

/** Interval between scans for expired tombstones. */
const sweepMs = 10_000;
/** Number of members that a leaving node notifies directly. */
const leaveFanout = 16;
