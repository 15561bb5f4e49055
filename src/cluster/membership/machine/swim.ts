import { after, type MonotonicMs } from '../../../base/clock.js';
import { ClusterError } from '../../../base/errors.js';
import { memberMetadataBytesMax } from '../../../base/limits.js';
import type { NodeId } from '../../../base/ids.js';
import type { Unlisten } from '../../../base/listeners.js';
import type { DigestSource, LinkEvidence } from '../api.js';
import type { SwimCounts } from './counts.js';
import type { SwimEffects, SwimPhase } from './swim-effects.js';
import { buildEngine, type SwimEngine, type SwimSetup } from './swim-engine.js';
import { partToBytes } from './message-codec.js';
import { GossipRounds } from './rounds.js';
import { GossipOrder } from './gossip-order.js';
import type { SwimView } from './view.js';

/**
 * Membership of one node, as a pure state machine: SWIM (Das, Gupta, Motivala, 2002) with Lifeguard (Dadgar,
 * Phillips, Currey, 2018) and additions of our own. The driver calls `receive` for each datagram, `tick` at `nextAt`
 * and `slip` after a stall, and carries out the effects. Bad input from other nodes is dropped and counted; it never
 * throws.
 *
 * Where is what:
 * - `joiner`, `name-check`: joining, and two nodes with the same name
 * - `probe`, `probe-order`, `ring`, `relay`, `round-trips`: finding members that do not answer
 * - `facts`, `suspicion`, `verdict`, `private-suspicions`: what this node believes about each member
 * - `member-table`, `catalogue`, `view`: where the members are stored
 * - `dissemination`, `rounds`, `gossip-order`: how updates spread
 * - `anti-entropy`: repairing tables that differ
 * - `metadata`, `spread`, `table-digests`: what else travels with gossip
 * - `suspect-notices`, `new-life-check`, `wrong-verdicts`, `reconnect`, `local-health`, `peer-lags`: protection
 *   against wrong verdicts
 * - `receiver`, `outbox`, `packet`, `messages`, `message-codec`, `datagram-seal`: datagrams in and out
 * - `swim-options`, `swim-profiles`, `swim-engine`, `swim-parts`: options, and how the parts are put together
 */
export class SwimMachine {
  readonly #engine: SwimEngine;
  readonly #picked: number[] = [];
  readonly #gossipOrder: GossipOrder;
  readonly #rounds: GossipRounds;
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

  /** What this node knows, read-only. */
  get view(): SwimView {
    return this.#engine.view;
  }

  get counts(): Readonly<SwimCounts> {
    return this.#engine.parts.counts;
  }

  /**
   * True once this node knows as many members as the nodes that answered its join. Stays false for a node that
   * started alone.
   */
  get hasCaughtUp(): boolean {
    return this.#engine.antiEntropy.hasCaughtUp;
  }

  /** Time of the next `tick`. Calling `tick` earlier does no harm. */
  get nextAt(): number {
    const { parts, prober, relay, joiner, facts, newLifeCheck, metadata, antiEntropy, reconnect } = this.#engine;
    if (this.phase === 'joining') return joiner.nextAt;
    if (!this.#isRunning) return Number.POSITIVE_INFINITY;
    const gossipAt = this.#gossipAt;
    const sweepAt = parts.table.goneCount > 0 ? this.#sweepAt : Number.POSITIVE_INFINITY;
    const others = Math.min(
      relay.nextAt,
      joiner.nextAt,
      facts.nextAt,
      parts.suspectNotices.nextAt,
      newLifeCheck.nextAt,
      metadata.nextAt,
      reconnect.nextAt,
    );
    const syncAt = antiEntropy.nextAt;
    return Math.min(prober.nextAt, gossipAt, sweepAt, syncAt, others);
  }

  /** Asks these addresses what they know: to join, and later to find lost members again. */
  contact(addresses: readonly string[], out: SwimEffects): void {
    this.#engine.joiner.contact(addresses, out);
  }

  /** Starts as the first node, without an answer from anyone. */
  comeUp(now: MonotonicMs, out: SwimEffects): void {
    this.#engine.joiner.comeUp(now, out);
  }

  /** Takes one datagram, or the answer to an `exchange`. */
  receive(now: MonotonicMs, from: string, bytes: Uint8Array, out: SwimEffects): void {
    if (this.phase !== 'joining' && !this.#isRunning) return;
    this.#engine.parts.peerLags.reach(now);
    this.#engine.receiver.receive(now, from, bytes, out);
    this.#engine.metadata.begin(now, out);
  }

  tick(now: MonotonicMs, out: SwimEffects): void {
    const { prober, relay, joiner, facts, newLifeCheck, metadata, antiEntropy, reconnect, parts } = this.#engine;
    if (this.phase === 'joining') joiner.tick(now, out);
    if (!this.#isRunning) return;
    parts.peerLags.reach(now);
    joiner.tick(now, out);
    prober.tick(now, out);
    relay.tick(now, out);
    facts.tick(now, out);
    parts.suspectNotices.tick(now, (slot) => this.#engine.outbox.sendNotice(slot, out));
    newLifeCheck.tick(now, out);
    metadata.tick(now, out);
    antiEntropy.tick(now, out);
    if (now >= this.#gossipAt) this.#gossip(now, out);
    const lost = reconnect.tick(now);
    if (lost !== undefined) joiner.contact([lost], out);
    if (now >= this.#sweepAt) {
      this.#sweepAt = after(now, sweepMs);
      facts.sweep(now);
    }
    if (this.phase === 'leaving' && this.#hasLeft) joiner.enter('left', undefined, out);
  }

  /**
   * Reports that the event loop stood still for `stallMs`. The driver has delivered what arrived meanwhile.
   *
   * Deadlines that passed during the stall are extended by its length, so no other member is blamed for it. The stall
   * lowers this node's health by one step, and only if it was long enough for others to suspect this node. In that
   * case the node also announces that it is alive.
   */
  slip(now: MonotonicMs, stallMs: number): void {
    const { prober, relay, joiner, facts, parts, receiver } = this.#engine;
    parts.counts.stalled += 1;
    receiver.setLag(stallMs);
    prober.slip(stallMs);
    relay.slip(stallMs);
    joiner.slip(stallMs);
    parts.suspicions.slip(stallMs, parts.contactCheck.stalled(now, stallMs));
    if (stallMs <= parts.options.probePeriodMs) return;
    parts.health.change(1);
    if (this.phase === 'up') facts.refute(0);
  }

  /** Reports that timers run on time again. */
  onTime(): void {
    this.#engine.receiver.setLag(0);
  }

  /**
   * Takes what a link observed about a member. It can start or end a suspicion; it never removes a member by itself.
   */
  report(now: MonotonicMs, evidence: LinkEvidence, out: SwimEffects): void {
    const { parts, prober, facts } = this.#engine;
    const slot = parts.table.findSlot(evidence.node.name);
    if (this.phase !== 'up' || slot < 0 || parts.table.lifeOf(slot).epoch !== evidence.node.epoch) return;
    if (evidence.node.name === parts.self.life.name || !parts.table.isLive(slot)) return;
    if (evidence.kind === 'heard') {
      prober.heard(slot, now - (evidence.agoMs ?? 0));
      return;
    }
    if (evidence.kind === 'silent') {
      // Other links answer, so a lack of datagrams does not mean that this node is deaf.
      this.#engine.privateSuspicions.endAll(out);
      facts.accuseSilent(now, slot, out);
      return;
    }
    parts.workQueue.wantProbe(slot);
    prober.hurry(now);
    if (evidence.kind === 'refused') this.#accuseRefusing(now, slot, out);
  }

  /** Drops the datagrams of each sender for which the function returns true. It MUST NOT call the state machine. */
  ignore(isIgnored: ((sender: NodeId) => boolean) | undefined): void {
    this.#engine.receiver.isIgnored = isIgnored;
  }

  /** Takes an epoch of this node's own name, as an authenticated peer knows it. A higher one starts a new life above it. */
  learnOwnEpoch(now: MonotonicMs, epoch: number, out: SwimEffects): void {
    const { parts, joiner } = this.#engine;
    joiner.laterOwnLife(now, { ...parts.self.life, epoch }, out);
  }

  /** Changes this node's metadata. Throws `too-large`. */
  updateMetadata(metadata: Uint8Array, out: SwimEffects): void {
    if (metadata.length > memberMetadataBytesMax) {
      throw new ClusterError('too-large', `metadata has ${metadata.length} bytes; at most ${memberMetadataBytesMax}`);
    }
    // A node that is leaving stays gone, even if its metadata changes.
    if (this.phase === 'leaving' || this.phase === 'left') return;
    const { parts, facts } = this.#engine;
    parts.self.changeMetadata(metadata);
    if (this.phase === 'up') facts.announce();
    else parts.table.put(parts.self.life, parts.self.incarnation);
    facts.emit('updated', parts.table.findSlot(parts.self.life.name), out);
  }

  /** Announces that this node leaves. The phase becomes `left` when enough members were told. */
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
    parts.gossip.add(slot, partToBytes({ kind: 'left', name, epoch, incarnation }));
    this.#gossipTo(leaveFanout, now, out);
    if (this.#hasLeft) joiner.enter('left', undefined, out);
  }

  attachDigest(name: string, source: DigestSource): Unlisten {
    return this.#engine.digests.attach(name, source);
  }

  /** Sends a user's message to all other members. Throws `too-large` or `overloaded`. */
  spread(topic: string, bytes: Uint8Array): void {
    this.#engine.spread.spread(topic, bytes);
  }

  /** Sends a user's message to one member. Returns false if that life of it is not a member. Throws `too-large`. */
  send(to: NodeId, message: { readonly topic: string; readonly bytes: Uint8Array }, out: SwimEffects): boolean {
    return this.phase === 'up' && this.#engine.spread.send(to, message, out);
  }

  get #hasUpdates(): boolean {
    const { gossip, spreads } = this.#engine.parts;
    return gossip.size + spreads.size > 0;
  }

  /** A node that leaves sends its updates at once. */
  get #gossipAt(): number {
    return this.#rounds.nextAt(this.phase === 'leaving');
  }

  get #isRunning(): boolean {
    return this.phase === 'up' || this.phase === 'leaving';
  }

  get #hasLeft(): boolean {
    const { parts } = this.#engine;
    return parts.table.liveCount <= 1 || !parts.gossip.has(parts.table.findSlot(parts.self.life.name));
  }

  /**
   * A refusal that counts is sent at once. Only one update waits for each member, so the verdict or another accusation would
   * replace it before the next round, and the other refuser would wait for the whole suspicion.
   */
  #accuseRefusing(now: MonotonicMs, slot: number, out: SwimEffects): void {
    const { parts, facts } = this.#engine;
    const isCounted = (): boolean => parts.suspicions.find(slot)?.refusers.includes(parts.self.life.name) === true;
    const wasCounted = isCounted();
    facts.accuse(now, slot, true, out);
    if (!wasCounted && isCounted()) this.#gossip(now, out);
  }

  #gossip(now: MonotonicMs, out: SwimEffects): void {
    this.#rounds.roundStarted(now);
    this.#gossipTo(this.#engine.parts.options.gossipFanout, now, out);
  }

  /** Sends updates to the next members in turn, and to members that failed a short while ago, so that they can object. */
  #gossipTo(count: number, now: MonotonicMs, out: SwimEffects): void {
    const { parts, outbox } = this.#engine;
    const { table, options, self } = parts;
    const own = table.findSlot(self.life.name);
    const isListener = (slot: number): boolean => {
      if (slot === own) return false;
      if (table.isLive(slot)) return true;
      const goneAt = table.findGoneAt(slot);
      return table.findStatus(slot) === 'failed' && goneAt !== undefined && now - goneAt < options.gossipToFailedMs;
    };
    this.#gossipOrder.pick({ capacity: table.capacity, count }, isListener, this.#picked);
    for (const slot of this.#picked) {
      if (!this.#hasUpdates) break;
      outbox.sendUpdates(slot, out);
    }
  }
}

/** Time between two searches for old tombstones. */
const sweepMs = 10_000;
/** Members that a leaving node tells directly. */
const leaveFanout = 16;
