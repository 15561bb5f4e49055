import { after, type MonotonicMs } from '../../../base/clock.js';
import type { MemberLife } from './catalogue.js';
import type { SwimEffects, SwimFault, SwimPhase } from './swim-effects.js';
import type { Facts } from './facts.js';
import { drawEpoch, hasEpochAbove } from './identity.js';
import type { JoinMessage, KnownLife, WelcomeMessage } from './messages.js';
import type { AntiEntropy, SyncPeer } from './anti-entropy.js';
import { NameCheck, type NameVerdict } from './name-check.js';
import type { Outbox } from './outbox.js';
import type { SwimParts } from './swim-parts.js';

/** What the joiner works with. */
export interface JoinerDeps {
  readonly parts: SwimParts;
  readonly facts: Facts;
  readonly outbox: Outbox;
  readonly antiEntropy: AntiEntropy;
  readonly now: MonotonicMs;
  drawSeq(): number;
}

/**
 * Joins the cluster and defends this node's name.
 *
 * Before a node announces itself, it asks seeds what they know about its name. If they know a later epoch, it takes a
 * higher one. If they know a live node of that name at another address, it asks there; if that node answers, this one
 * refuses to start. A `join` alone makes nobody a member. The same question heals partitions later: a node that
 * others consider failed learns it from the answer and objects.
 *
 * If a running node hears of a later life of its name, it asks at that address. If the other answers, this node stops
 * (`deposed`), because the later one was started on purpose. If it is silent, the report was old or forged, and this
 * node takes a higher epoch.
 */
export class Joiner {
  readonly #deps: JoinerDeps;
  readonly #check: NameCheck;
  readonly #nonce: number;
  #phase: SwimPhase = 'idle';
  #mayRenewAt: MonotonicMs;
  #welcomer: SyncPeer | undefined;

  constructor(deps: JoinerDeps) {
    this.#deps = deps;
    this.#check = new NameCheck(deps.parts, deps.outbox, deps);
    this.#nonce = deps.parts.random.below(0xffff_ffff);
    this.#mayRenewAt = deps.now;
  }

  get phase(): SwimPhase {
    return this.#phase;
  }

  get nextAt(): number {
    return this.#check.nextAt;
  }

  /** Changes the phase. `fault` says why. */
  enter(phase: SwimPhase, fault: SwimFault | undefined, out: SwimEffects): void {
    if (phase === this.#phase) return;
    this.#phase = phase;
    out.phased(phase, fault);
  }

  /** Asks these addresses what they know. */
  contact(addresses: readonly string[], out: SwimEffects): void {
    if (this.#phase === 'idle') this.enter('joining', undefined, out);
    if (this.#phase !== 'joining' && this.#phase !== 'up') return;
    const { self } = this.#deps.parts;
    for (const address of addresses) {
      if (address === self.life.address) continue;
      const join = { kind: 'join', nonce: this.#nonce, life: self.life, incarnation: self.incarnation } as const;
      this.#deps.outbox.padded(address, [join], out);
    }
  }

  /** Announces this node, with or without an answer from others. */
  comeUp(now: MonotonicMs, out: SwimEffects): void {
    if (this.#phase !== 'idle' && this.#phase !== 'joining') return;
    this.enter('up', undefined, out);
    this.#deps.facts.announce();
    this.#deps.antiEntropy.beginEagerly(now);
    if (this.#welcomer !== undefined) this.#introduce(now, this.#welcomer, out);
  }

  /**
   * Answers a node that asks what is known about its name. Nodes that are still joining answer too, so that nodes
   * that start together find each other.
   */
  asked(from: string, join: JoinMessage, out: SwimEffects): void {
    if (this.#phase !== 'joining' && this.#phase !== 'up') return;
    const { table } = this.#deps.parts;
    const { liveCount: count, hash } = table;
    const { name } = join.life;
    const inTable = this.#phase === 'up' ? this.#knownOf(name) : this.#knownOfOther(name);
    const known = inTable ?? this.#forgottenLife(join.life);
    this.#deps.outbox.toAddress(from, -1, [{ kind: 'welcome', nonce: join.nonce, count, hash, known }], out);
  }

  /** Takes an answer to `contact`. `peer.slot` is -1 while the sender is unknown here. */
  welcomed(now: MonotonicMs, peer: SyncPeer, welcome: WelcomeMessage, out: SwimEffects): void {
    if (welcome.nonce !== this.#nonce) return;
    if (this.#phase === 'joining') this.#judgeJoin(now, peer, welcome, out);
    else if (this.#phase === 'up') this.#judgeUp(now, peer, welcome, out);
  }

  /** Notes that a node that was asked cannot read this node's wire versions. */
  incompatible(other: Omit<Extract<SwimFault, { kind: 'incompatible' }>, 'kind'>, out: SwimEffects): void {
    const { wireMin, wireMax } = this.#deps.parts.self.life;
    const isTrue = other.wireMin > wireMax || other.wireMax < wireMin;
    if (this.#phase === 'joining' && isTrue) this.enter('refused', { kind: 'incompatible', ...other }, out);
  }

  /** Takes an update about a later life of this node's own name. */
  laterOwnLife(now: MonotonicMs, life: MemberLife, out: SwimEffects): void {
    const { parts } = this.#deps;
    if (life.epoch <= parts.self.life.epoch || (this.#phase !== 'up' && this.#phase !== 'joining')) return;
    if (life.address !== parts.self.life.address) {
      this.#check.start(now, life, out);
      return;
    }
    // No other node can be at our own address. This is an old message from an earlier life whose clock was ahead, or
    // a forgery. An old message comes again.
    if (now < this.#mayRenewAt) return;
    this.#mayRenewAt = after(now, renewEveryMs);
    this.#renewEpoch(life.epoch, out);
  }

  acked(now: MonotonicMs, seq: number, out: SwimEffects): boolean {
    return this.#judgeCheck(now, this.#check.acked(seq), out);
  }

  gone(now: MonotonicMs, seq: number, out: SwimEffects): boolean {
    return this.#judgeCheck(now, this.#check.gone(seq), out);
  }

  tick(now: MonotonicMs, out: SwimEffects): void {
    this.#judgeCheck(now, this.#check.tick(now, out), out);
  }

  slip(byMs: number): void {
    this.#check.slip(byMs);
  }

  /** True while this node takes part: from when it is up until it has left. */
  get isRunning(): boolean {
    return this.#phase === 'up' || this.#phase === 'leaving';
  }

  /** True while this node answers accusations. */
  get isUp(): boolean {
    return this.#phase === 'up';
  }

  #judgeJoin(now: MonotonicMs, peer: SyncPeer, { known }: WelcomeMessage, out: SwimEffects): void {
    this.#welcomer = peer;
    if (this.#check.isRunning) return;
    const { life } = this.#deps.parts.self;
    if (known === undefined) {
      this.comeUp(now, out);
      return;
    }
    const isLive = known.status === 'alive' || known.status === 'suspect';
    if (isLive && known.address !== life.address) {
      this.#check.start(now, known, out);
      return;
    }
    if (known.epoch >= life.epoch) this.#renewEpoch(known.epoch, out);
    this.comeUp(now, out);
  }

  #judgeUp(now: MonotonicMs, peer: SyncPeer, welcome: WelcomeMessage, out: SwimEffects): void {
    const { parts, facts, antiEntropy } = this.#deps;
    const { known } = welcome;
    const { life, incarnation } = parts.self;
    if (known?.epoch === life.epoch) {
      if (known.status !== 'alive' && known.incarnation >= incarnation) facts.refute(known.incarnation);
    } else if (known !== undefined && known.epoch > life.epoch) {
      this.laterOwnLife(now, { ...life, epoch: known.epoch, address: known.address }, out);
    }
    if (known?.epoch !== life.epoch || known.status !== 'alive') this.#introduce(now, peer, out);
    else antiEntropy.compare(now, peer, welcome, out);
  }

  /** Introduces this node to one that does not know it, and asks for that node's members. */
  #introduce(now: MonotonicMs, peer: SyncPeer, out: SwimEffects): void {
    this.#deps.antiEntropy.pullFirst(now, peer, out);
  }

  #judgeCheck(now: MonotonicMs, verdict: NameVerdict | undefined, out: SwimEffects): boolean {
    if (verdict === undefined) return false;
    const { other, kind } = verdict;
    if (kind === 'silent') {
      if (other.epoch >= this.#deps.parts.self.life.epoch) this.#renewEpoch(other.epoch, out);
      this.comeUp(now, out);
      return true;
    }
    const fault = { kind: 'name-taken', address: other.address, epoch: other.epoch } as const;
    if (this.#phase === 'joining') this.enter('refused', fault, out);
    else if (this.#phase === 'up') this.enter('deposed', fault, out);
    return true;
  }

  /**
   * Starts a new life above a reported epoch. Close to the largest number there is none; only a forged message gets
   * there.
   */
  #renewEpoch(epoch: number, out: SwimEffects): void {
    const { parts, facts } = this.#deps;
    if (!hasEpochAbove(epoch)) return;
    parts.self.startNewLife(drawEpoch(0, epoch, parts.random));
    parts.table.put(parts.self.life, parts.self.incarnation);
    if (this.#phase === 'up') facts.announce();
    facts.emit('updated', parts.table.findSlot(parts.self.life.name), out);
  }

  #knownOf(name: string): KnownLife | undefined {
    const { table } = this.#deps.parts;
    const slot = table.findSlot(name);
    const status = slot < 0 ? undefined : table.findStatus(slot);
    if (status === undefined) return undefined;
    const { epoch, address } = table.lifeOf(slot);
    return { epoch, address, status, incarnation: table.incarnationOf(slot) };
  }

  /** A later life that the table has forgotten. A node whose clock was set back must take a higher epoch. */
  #forgottenLife({ name, epoch, address }: MemberLife): KnownLife | undefined {
    const lastEpoch = this.#deps.parts.lastEpochs.find(name);
    return lastEpoch > epoch ? { status: 'failed', epoch: lastEpoch, incarnation: 0, address } : undefined;
  }

  /**
   * Before this node is up, its own entry means nothing: of two new nodes with the same name, the first to be up
   * wins.
   */
  #knownOfOther(name: string): KnownLife | undefined {
    return name === this.#deps.parts.self.life.name ? undefined : this.#knownOf(name);
  }
}

/** Each new epoch is a new member to everyone else, so forged messages must not cause one after the other. */
const renewEveryMs = 5000;
