import { after, type MonotonicMs } from '../../../base/clock.ts';
import type { MemberGeneration } from './catalogue.ts';
import type { SwimEffects, SwimError, SwimPhase } from './swim-effects.ts';
import type { MemberStates } from './member-states.ts';
import { drawEpoch, hasEpochAbove } from './identity.ts';
import type { JoinMessage, KnownGeneration, WelcomeMessage } from './messages.ts';
import type { AntiEntropy, SyncPeer } from './anti-entropy.ts';
import { NameCheck, type NameVerdict } from './name-check.ts';
import type { Outbox } from './outbox.ts';
import type { SwimParts } from './swim-parts.ts';

export interface JoinerDeps {
  /** The shared state of the gossip state machine. */
  readonly parts: SwimParts;
  readonly memberStates: MemberStates;
  readonly outbox: Outbox;
  /** Fetches the members of other nodes. */
  readonly antiEntropy: AntiEntropy;
  readonly now: MonotonicMs;
  /** Returns a sequence number for a ping, which its response echoes. */
  nextSeq(): number;
}

/**
 * Joins the cluster, resolves conflicts over this node's name, and owns the `SwimPhase`. `SwimMachine` and `Receiver`
 * call it. A generation (`join.life` in the message) is one run of a node under its name. Its epoch must be higher than
 * that of every earlier run, or other nodes ignore it.
 *
 * - `joining`: The node sends `join` to seeds (configured addresses), and each `welcome` says what the seed knows about
 *   its name. If that is an equal or later epoch, the node takes a higher one. If it is a live node at another address,
 *   `NameCheck` pings that node. An ack means that the name is taken, and this node ends in the phase `refused`.
 *   Otherwise it goes `up`.
 * - `up`: `join` also heals partitions, because a node that others consider failed learns it from the `welcome` and
 *   refutes it. A report of a later generation of its own name starts a `NameCheck` too. An ack means that somebody has
 *   started a replacement, so this node gives up its name and ends in the phase `deposed`. Silence means that the
 *   report was stale or forged, and this node takes a higher epoch.
 *
 * Invariants: a `join` alone never adds a member, the node announces itself only when it is `up`, and its epoch only
 * increases.
 */
export class Joiner {
  /** True once a seed has turned out to be this node, under its own address or another one. */
  isOwnSeed = false;
  readonly #deps: JoinerDeps;
  readonly #nameCheck: NameCheck;
  /** Random number in each `join` of this node. A `welcome` that does not echo it is ignored. */
  readonly #nonce: number;
  #phase: SwimPhase = 'idle';
  /** Earliest time at which a report about this node's own address may raise its epoch again. */
  #mayRaiseEpochAt: MonotonicMs;
  /** Sender of the latest `welcome` while joining. The members are pulled from it when this node goes `up`. */
  #lastWelcomeSender: SyncPeer | undefined;

  constructor(deps: JoinerDeps) {
    this.#deps = deps;
    this.#nameCheck = new NameCheck(deps.parts, deps.outbox, deps);
    this.#nonce = deps.parts.random.below(0xffff_ffff);
    this.#mayRaiseEpochAt = deps.now;
  }

  get phase(): SwimPhase {
    return this.#phase;
  }

  get nextAt(): number {
    return this.#nameCheck.nextAt;
  }

  /** Changes the phase and notifies the driver. `error` is the reason for `refused` or `deposed`. */
  enter(phase: SwimPhase, error: SwimError | undefined, out: SwimEffects): void {
    if (phase === this.#phase) return;
    this.#phase = phase;
    out.phaseChanged(phase, error);
  }

  /**
   * Sends `join` to each address. The first call starts the `joining` phase. A seed that the user has named (`isNamed`)
   * may belong to another project.
   */
  contact(addresses: readonly string[], out: SwimEffects, isNamed = false): void {
    if (this.#phase === 'idle') this.enter('joining', undefined, out);
    if (this.#phase !== 'joining' && this.#phase !== 'up') return;
    const { self } = this.#deps.parts;
    for (const address of addresses) {
      this.isOwnSeed ||= address === self.life.address;
      if (address === self.life.address) continue;
      const join = { kind: 'join', nonce: this.#nonce, life: self.life, incarnation: self.incarnation } as const;
      this.#deps.outbox.sendPadded(address, [join], out, isNamed);
    }
  }

  /** Enters `up` and announces this node, whether or not a seed has responded. */
  comeUp(now: MonotonicMs, out: SwimEffects): void {
    if (this.#phase !== 'idle' && this.#phase !== 'joining') return;
    this.enter('up', undefined, out);
    this.#deps.memberStates.announce();
    this.#deps.antiEntropy.beginEagerly(now);
    if (this.#lastWelcomeSender !== undefined) this.#introduce(now, this.#lastWelcomeSender, out);
  }

  /**
   * Responds to a `join` with what is known about the sender's name. Nodes that are still joining respond too, so that
   * nodes that start together find each other.
   */
  onJoin(from: string, join: JoinMessage, out: SwimEffects): void {
    if (this.#phase !== 'joining' && this.#phase !== 'up') return;
    const { table } = this.#deps.parts;
    const { liveCount: count, hash } = table;
    const { name } = join.life;
    this.isOwnSeed ||= join.nonce === this.#nonce && name === this.#deps.parts.self.life.name;
    const inTable = this.#phase === 'up' ? this.#findInTable(name) : this.#findInTableExceptSelf(name);
    const known = inTable ?? this.#findForgottenGeneration(join.life);
    // -1: the receiver has no slot (index) in the member table.
    this.#deps.outbox.toAddress(from, -1, [{ kind: 'welcome', nonce: join.nonce, count, hash, known }], out);
  }

  /** Handles the response to a `join`. `peer.slot` is -1 if the sender is not in the member table. */
  onWelcome(now: MonotonicMs, peer: SyncPeer, welcome: WelcomeMessage, out: SwimEffects): void {
    if (welcome.nonce !== this.#nonce) return;
    if (this.#phase === 'joining') this.#onWelcomeWhileJoining(now, peer, welcome, out);
    else if (this.#phase === 'up') this.#onWelcomeWhileUp(now, peer, welcome, out);
  }

  /**
   * Handles the response of a node that cannot read this node's wire version, and lists the versions that it supports.
   * A joining node is refused if it has none of them.
   */
  onIncompatible(other: Omit<Extract<SwimError, { kind: 'incompatible' }>, 'kind'>, out: SwimEffects): void {
    const { wireMin, wireMax } = this.#deps.parts.self.life;
    const hasNoCommonVersion = other.wireMin > wireMax || other.wireMax < wireMin;
    if (this.#phase === 'joining' && hasNoCommonVersion) this.enter('refused', { kind: 'incompatible', ...other }, out);
  }

  /** Handles a report of a later generation of this node's own name. */
  onLaterOwnGeneration(now: MonotonicMs, generation: MemberGeneration, out: SwimEffects): void {
    const { parts } = this.#deps;
    if (generation.epoch <= parts.self.life.epoch || (this.#phase !== 'up' && this.#phase !== 'joining')) return;
    if (generation.address !== parts.self.life.address) {
      this.#nameCheck.start(now, generation, out);
      return;
    }
    // No other node can be running at this node's own address. The report is forged, or is about an earlier run whose
    // clock was ahead, so take a higher epoch. That is rate-limited against forged reports. Skipping one is safe,
    // because a genuine report is repeated.
    if (now < this.#mayRaiseEpochAt) return;
    this.#mayRaiseEpochAt = after(now, epochRaiseIntervalMs);
    this.#raiseEpoch(generation.epoch, out);
  }

  /** Handles the ack of a ping. Returns true if it belonged to the name check. */
  onAck(now: MonotonicMs, seq: number, out: SwimEffects): boolean {
    return this.#applyNameVerdict(now, this.#nameCheck.acked(seq), out);
  }

  /**
   * Handles the response that another node now has the pinged address. Returns true if it belonged to the name check.
   */
  onAddressTaken(now: MonotonicMs, seq: number, out: SwimEffects): boolean {
    return this.#applyNameVerdict(now, this.#nameCheck.gone(seq), out);
  }

  tick(now: MonotonicMs, out: SwimEffects): void {
    this.#applyNameVerdict(now, this.#nameCheck.tick(now, out), out);
  }

  /** Postpones deadlines by the length of a stall of the event loop. */
  postponeDeadlines(byMs: number): void {
    this.#nameCheck.postponeDeadlines(byMs);
  }

  /** True from when this node is up until it has left. */
  get isRunning(): boolean {
    return this.#phase === 'up' || this.#phase === 'leaving';
  }

  /** True while this node is up, and therefore refutes reports that it is suspect or has failed. */
  get isUp(): boolean {
    return this.#phase === 'up';
  }

  /** `known` is what the seed knows about this node's name, or `undefined` if the name is new to it. */
  #onWelcomeWhileJoining(now: MonotonicMs, peer: SyncPeer, { known }: WelcomeMessage, out: SwimEffects): void {
    this.#lastWelcomeSender = peer;
    if (this.#nameCheck.isRunning) return;
    const { life: ownGeneration } = this.#deps.parts.self;
    if (known === undefined) {
      this.comeUp(now, out);
      return;
    }
    const isLive = known.status === 'alive' || known.status === 'suspect';
    if (isLive && known.address !== ownGeneration.address) {
      this.#nameCheck.start(now, known, out);
      return;
    }
    if (known.epoch >= ownGeneration.epoch) this.#raiseEpoch(known.epoch, out);
    this.comeUp(now, out);
  }

  #onWelcomeWhileUp(now: MonotonicMs, peer: SyncPeer, welcome: WelcomeMessage, out: SwimEffects): void {
    const { parts, memberStates, antiEntropy } = this.#deps;
    const { known } = welcome;
    const { life: ownGeneration, incarnation } = parts.self;
    if (known?.epoch === ownGeneration.epoch) {
      // Refute with a higher incarnation, the update counter within a generation.
      if (known.status !== 'alive' && known.incarnation >= incarnation) memberStates.refute(known.incarnation);
    } else if (known !== undefined && known.epoch > ownGeneration.epoch) {
      this.onLaterOwnGeneration(now, { ...ownGeneration, epoch: known.epoch, address: known.address }, out);
    }
    if (known?.epoch !== ownGeneration.epoch || known.status !== 'alive') this.#introduce(now, peer, out);
    else antiEntropy.compare(now, peer, welcome, out);
  }

  /** Introduces this node to a peer that does not list it as alive, and requests that peer's members. */
  #introduce(now: MonotonicMs, peer: SyncPeer, out: SwimEffects): void {
    this.#deps.antiEntropy.requestFirstSync(now, peer, out);
  }

  /**
   * Applies the result of the name check. `silent` means that the other node with this name did not respond. Returns
   * false if there is no result.
   */
  #applyNameVerdict(now: MonotonicMs, verdict: NameVerdict | undefined, out: SwimEffects): boolean {
    if (verdict === undefined) return false;
    const { other, kind } = verdict;
    if (kind === 'silent') {
      if (other.epoch >= this.#deps.parts.self.life.epoch) this.#raiseEpoch(other.epoch, out);
      this.comeUp(now, out);
      return true;
    }
    const error = { kind: 'name-taken', address: other.address, epoch: other.epoch } as const;
    if (this.#phase === 'joining') this.enter('refused', error, out);
    else if (this.#phase === 'up') this.enter('deposed', error, out);
    return true;
  }

  /**
   * Starts a new generation with an epoch above `epoch`. Does nothing if no higher epoch can be encoded, which only a
   * forged message can cause.
   */
  #raiseEpoch(epoch: number, out: SwimEffects): void {
    const { parts, memberStates } = this.#deps;
    if (!hasEpochAbove(epoch)) return;
    // The wall time 0 makes `drawEpoch` ignore the clock, and choose an epoch just above the given one.
    parts.self.startNewGeneration(drawEpoch(0, epoch, parts.random));
    parts.table.put(parts.self.life, parts.self.incarnation);
    if (this.#phase === 'up') memberStates.announce();
    memberStates.emit('updated', parts.table.findSlot(parts.self.life.name), out);
  }

  #findInTable(name: string): KnownGeneration | undefined {
    const { table } = this.#deps.parts;
    const slot = table.findSlot(name);
    const status = slot < 0 ? undefined : table.findStatus(slot);
    if (status === undefined) return undefined;
    const { epoch, address } = table.generationOf(slot);
    return { epoch, address, status, incarnation: table.incarnationOf(slot) };
  }

  /**
   * Returns a later generation of the name that the table has already forgotten, if any. It makes a node whose clock
   * was set back take a higher epoch.
   */
  #findForgottenGeneration({ name, epoch, address }: MemberGeneration): KnownGeneration | undefined {
    const lastEpoch = this.#deps.parts.lastEpochs.find(name);
    return lastEpoch > epoch ? { status: 'failed', epoch: lastEpoch, incarnation: 0, address } : undefined;
  }

  /**
   * Like `#findInTable`, but omits this node's own entry, which does not count before the node is up. Of two new nodes
   * with the same name, the first to be up wins.
   */
  #findInTableExceptSelf(name: string): KnownGeneration | undefined {
    return name === this.#deps.parts.self.life.name ? undefined : this.#findInTable(name);
  }
}

/**
 * Minimum interval between epoch changes caused by unverified reports. Other nodes see each new epoch as a new member,
 * so forged messages must not cause a series of them.
 */
const epochRaiseIntervalMs = 5000;
