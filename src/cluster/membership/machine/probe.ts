import { after, type MonotonicMs } from '../../../base/clock.js';
import type { SwimEffects } from './swim-effects.js';
import type { PrivateSuspicions } from './private-suspicions.js';
import type { MemberStates } from './member-states.js';
import type { PingRequestMessage, PingMessage } from './messages.js';
import type { Outbox } from './outbox.js';
import type { SwimParts } from './swim-parts.js';
import { pickSlots, ProbeOrder } from './probe-order.js';
import { Ring } from './ring.js';
import { RoundTrips } from './round-trips.js';

export interface ProberDeps {
  readonly parts: SwimParts;
  readonly memberStates: MemberStates;
  readonly privateSuspicions: PrivateSuspicions;
  readonly outbox: Outbox;
  readonly now: MonotonicMs;
  /** Returns a sequence number for a ping, which its response echoes. */
  drawSeq(): number;
}

/** The probe in progress. */
interface Probe {
  /** The target's index in the member table. */
  readonly slot: number;
  /** Identifies the target's run. It differs from the epoch in the table if the target has restarted since. */
  readonly epoch: number;
  readonly seq: number;
  startedAt: MonotonicMs;
  /** When the direct ping times out and the indirect probes begin. */
  timeoutAt: MonotonicMs;
  /** End of the probe period. Without an ack by then, the probe fails. */
  deadlineAt: MonotonicMs;
  readonly timeoutMs: number;
  phase: 'direct' | 'indirect' | 'answered';
  /** Number of relays that got a ping-req. Each should send a nack if it gets no ack. */
  nacksDue: number;
  nacks: number;
}

/**
 * SWIM's failure detector (section 3.1). `SwimMachine` ticks it, and `Receiver` passes it the responses. Each period it
 * probes one member, and at most one probe is in progress:
 *
 * - `direct`: A ping was sent.
 * - `indirect`: The ping timed out. Up to `indirectProbes` other members (relays) ping the target, and a ping over TCP
 *   is tried. A relay that gets no ack reports that with a nack. A late ack still counts.
 * - `answered`: A response arrived, or the TCP link to the member saw traffic.
 *
 * If the period ends without a response, the member becomes suspect. That accusation is gossiped, unless this node
 * received nothing at all and may itself be cut off (a private suspicion). Results also adjust `LocalHealth`, this
 * node's estimate of its own reliability, which scales the period and the timeout.
 *
 * Additions to the paper: suspects are probed before their turn, and so are failed members that another node still
 * considers alive. Every second probe goes to this node's successor on a ring.
 */
export class Prober {
  readonly #parts: SwimParts;
  readonly #memberStates: MemberStates;
  readonly #privateSuspicions: PrivateSuspicions;
  readonly #outbox: Outbox;
  readonly #order: ProbeOrder;
  readonly #ring: Ring;
  /** True if the last regular probe went to the ring successor. Alternates with the random order. */
  #isRingTurn = false;
  readonly #roundTrips = new RoundTrips();
  /** Reused buffer for the slots of the chosen relays. */
  readonly #relaySlots: number[] = [];
  readonly #drawSeq: () => number;
  /** The probe of the current period. `undefined` if it has failed or there was no target. */
  #probe: Probe | undefined;
  #nextProbeAt: MonotonicMs;

  constructor({ parts, memberStates, privateSuspicions, outbox, ...start }: ProberDeps) {
    this.#parts = parts;
    this.#memberStates = memberStates;
    this.#privateSuspicions = privateSuspicions;
    this.#outbox = outbox;
    this.#ring = new Ring(parts.table);
    this.#order = new ProbeOrder(parts.random.fork('probe-order'));
    this.#drawSeq = () => start.drawSeq();
    // Nodes that start together must not probe at the same moment.
    this.#nextProbeAt = after(start.now, parts.random.below(Math.ceil(parts.options.probePeriodMs)));
  }

  /** When `tick` has work to do. */
  get nextAt(): number {
    const probe = this.#probe;
    if (probe?.phase === 'direct') return Math.min(probe.timeoutAt, probe.deadlineAt, this.#nextProbeAt);
    if (probe?.phase === 'indirect') return Math.min(probe.deadlineAt, this.#nextProbeAt);
    return this.#nextProbeAt;
  }

  /** Length of a period, adjusted to this node's health. */
  get periodMs(): number {
    const { options, health } = this.#parts;
    return options.probePeriodMs * (options.healthScalesProbes ? health.factor : 1);
  }

  tick(now: MonotonicMs, out: SwimEffects): void {
    const probe = this.#probe;
    if (probe?.phase === 'direct' && now >= probe.timeoutAt) this.#probeIndirectly(now, probe, out);
    if (probe !== undefined && probe.phase !== 'answered' && now >= probe.deadlineAt) this.#fail(now, probe, out);
    if (now >= this.#nextProbeAt) this.#startNext(now, out);
  }

  /** Handles an ack. Returns true if it belongs to the current probe. */
  acked(now: MonotonicMs, seq: number): boolean {
    const probe = this.#probe;
    if (probe?.seq !== seq) return false;
    if (probe.phase === 'answered') return true;
    if (probe.phase === 'direct') this.#roundTrips.add(now - probe.startedAt);
    probe.phase = 'answered';
    const { health, options } = this.#parts;
    // Local health counts problems: -1 improves it, and +1 worsens it.
    health.change(-1);
    // Unless `healthScalesAnswered` is set, a successful probe ends its period at the normal length, even if poor local
    // health had extended it.
    if (options.healthScalesAnswered) return true;
    const unscaledAt = after(probe.startedAt, options.probePeriodMs);
    if (unscaledAt < this.#nextProbeAt) this.#nextProbeAt = unscaledAt > now ? unscaledAt : now;
    return true;
  }

  /**
   * Counts other traffic from the member, seen at `at`, as a response. Traffic from before the probe began does not
   * count.
   */
  onTraffic(slot: number, at: number): void {
    if (this.#probe?.slot === slot && at >= this.#probe.startedAt) this.#probe.phase = 'answered';
  }

  /** Starts the next probe at the next tick, unless one is waiting for a response. */
  probeSoon(now: MonotonicMs): void {
    const isBusy = this.#probe !== undefined && this.#probe.phase !== 'answered';
    if (!isBusy && this.#nextProbeAt > now) this.#nextProbeAt = now;
  }

  /** Handles a nack: the relay got no response from the member, but this node's path to the relay works. */
  nacked(seq: number): void {
    if (this.#probe?.seq === seq) this.#probe.nacks += 1;
  }

  /** Handles a `gone` response (another node is at the address). Returns true if it belongs to the current probe. */
  gone(now: MonotonicMs, seq: number, out: SwimEffects): boolean {
    const probe = this.#probe;
    if (probe?.seq !== seq) return false;
    if (probe.phase === 'answered') return true;
    probe.phase = 'answered';
    const { table, counts } = this.#parts;
    counts['address-taken'] += 1;
    // Another process at the address is as strong evidence as a refused connection, unless the table already has the
    // member's new generation.
    if (table.isLive(probe.slot) && table.generationOf(probe.slot).epoch === probe.epoch) {
      // `true` marks the accusation as backed by a refused connection.
      this.#memberStates.accuse(now, probe.slot, true, out);
    }
    return true;
  }

  /** Extends all deadlines by the length of an event loop stall, during which nothing could be received. */
  slip(byMs: number): void {
    const probe = this.#probe;
    this.#nextProbeAt = after(this.#nextProbeAt, byMs);
    if (probe === undefined) return;
    probe.startedAt = after(probe.startedAt, byMs);
    probe.timeoutAt = after(probe.timeoutAt, byMs);
    probe.deadlineAt = after(probe.deadlineAt, byMs);
  }

  #startNext(now: MonotonicMs, out: SwimEffects): void {
    const periodMs = this.periodMs;
    // Periods that were missed are dropped. Catching up would only cause bursts.
    const next = after(this.#nextProbeAt, periodMs);
    this.#nextProbeAt = next > now ? next : after(now, periodMs);
    this.#probe = undefined;
    const slot = this.#chooseTarget();
    if (slot < 0) return;
    const { options, health, counts, table } = this.#parts;
    const factor = options.healthScalesProbes ? health.factor : 1;
    const longestMs = options.pingTimeoutMs;
    const timeoutMs =
      (options.adaptiveTimeout ? this.#roundTrips.timeoutMs(options.pingTimeoutMinMs, longestMs) : longestMs) * factor;
    const { name, epoch } = table.generationOf(slot);
    const seq = this.#drawSeq();
    this.#probe = {
      slot,
      epoch,
      seq,
      startedAt: now,
      timeoutAt: after(now, timeoutMs),
      deadlineAt: this.#nextProbeAt,
      timeoutMs,
      phase: 'direct',
      nacksDue: 0,
      nacks: 0,
    };
    counts['probe-started'] += 1;
    this.#outbox.toMember(slot, [{ kind: 'ping', seq, name, epoch }], out);
  }

  /** Returns the slot of the next member to probe, or -1 if there is none. */
  #chooseTarget(): number {
    const { workQueue, table, options } = this.#parts;
    for (let slot = workQueue.takeProbe(); slot !== undefined; slot = workQueue.takeProbe()) {
      if (table.isLive(slot) || table.findStatus(slot) === 'failed') return slot;
    }
    const ownSlot = this.#ownSlot();
    this.#isRingTurn = options.ringProbes && !this.#isRingTurn;
    if (this.#isRingTurn) return this.#ring.successor(ownSlot);
    return this.#order.next(table.capacity, (slot) => slot !== ownSlot && table.isLive(slot));
  }

  #probeIndirectly(now: MonotonicMs, probe: Probe, out: SwimEffects): void {
    const { options, table, random, counts } = this.#parts;
    probe.phase = 'indirect';
    counts['probe-indirect'] += 1;
    const ownSlot = this.#ownSlot();
    const isRelay = (slot: number): boolean => slot !== ownSlot && slot !== probe.slot && table.isAlive(slot);
    const { indirectProbes, suspectIndirectProbes } = options;
    // A target that is already suspect gets fewer relays: the node that raised the suspicion has probed it indirectly,
    // so one more path is enough to confirm or refute that result.
    const count = table.isAlive(probe.slot) ? indirectProbes : Math.min(indirectProbes, suspectIndirectProbes);
    const selection = { capacity: table.capacity, count };
    pickSlots(random, selection, isRelay, this.#relaySlots);
    const { name, epoch, address } = table.generationOf(probe.slot);
    // The nack must arrive before the deadline, or a healthy node would count it as missing.
    const remainingMs = Math.max(1, probe.deadlineAt - now);
    const nackMs = Math.floor(Math.min(probe.timeoutMs, remainingMs) * options.nackShare);
    const pingRequest: PingRequestMessage = { kind: 'ask', seq: probe.seq, name, epoch, address, nackMs };
    for (const relay of this.#relaySlots) this.#outbox.toMember(relay, [pingRequest], out);
    probe.nacksDue = this.#relaySlots.length;
    // `streamPing` enables the additional ping over TCP.
    if (!options.streamPing) return;
    const ping: PingMessage = { kind: 'ping', seq: probe.seq, name, epoch };
    this.#outbox.sendOverTcp(probe.slot, [ping], out);
  }

  #fail(now: MonotonicMs, probe: Probe, out: SwimEffects): void {
    const { options, health, counts, table, contactCheck } = this.#parts;
    this.#probe = undefined;
    contactCheck.probeUnanswered(probe.startedAt);
    counts['probe-failed'] += 1;
    const missed = Math.max(0, probe.nacksDue - probe.nacks);
    counts['nack-missed'] += missed;
    // Local health gets worse for a failed probe, and again if nacks are missing. With `healthTrustsNacks`, the failure
    // alone does not count if relays were used: their nacks show whether this node's own network works. The Lifeguard
    // paper always counts it.
    if (!options.healthTrustsNacks || probe.nacksDue === 0) health.change(1);
    if (missed > 0) health.change(1);
    const isSameGeneration =
      table.findStatus(probe.slot) !== undefined && table.generationOf(probe.slot).epoch === probe.epoch;
    if (!isSameGeneration) return;
    this.#parts.peerLags.silentFrom(probe.slot, probe.startedAt);
    // The relays were contacted at `timeoutAt`, so their nacks should have arrived since then.
    if (this.#privateSuspicions.isLocalFailure(probe.nacksDue > 0 ? probe.timeoutAt : probe.startedAt)) {
      this.#privateSuspicions.suspect(now, probe.slot, out);
    } else {
      this.#memberStates.accuse(now, probe.slot, false, out);
    }
  }

  #ownSlot(): number {
    // `self.life` describes the current run of this node.
    return this.#parts.table.findSlot(this.#parts.self.life.name);
  }
}
