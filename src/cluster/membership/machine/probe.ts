import { after, type MonotonicMs } from '../../../base/clock.ts';
import type { SwimEffects } from './swim-effects.ts';
import type { PrivateSuspicions } from './private-suspicions.ts';
import type { MemberStates } from './member-states.ts';
import type { PingRequestMessage, PingMessage } from './messages.ts';
import type { Outbox } from './outbox.ts';
import type { SwimParts } from './swim-parts.ts';
import { pickSlots, ProbeOrder } from './probe-order.ts';
import { Ring } from './ring.ts';
import { RoundTrips } from './round-trips.ts';

export interface ProberDeps {
  readonly parts: SwimParts;
  readonly memberStates: MemberStates;
  readonly privateSuspicions: PrivateSuspicions;
  readonly outbox: Outbox;
  readonly now: MonotonicMs;
  /** Returns a sequence number for a ping, which its response echoes. */
  nextSeq(): number;
}

/** The probe in progress. */
interface Probe {
  /** The target's index in the member table. */
  readonly slot: number;
  /** The target's epoch when the probe began. A node gets a higher epoch each time it restarts. */
  readonly epoch: number;
  readonly seq: number;
  startedAt: MonotonicMs;
  /** When the direct ping times out and the indirect probes begin. */
  timeoutAt: MonotonicMs;
  /** End of the probe period. Without an ack by then, the probe fails. */
  deadlineAt: MonotonicMs;
  readonly timeoutMs: number;
  phase: 'direct' | 'indirect' | 'answered';
  /** Number of relays that were asked to ping the target. Each should send a nack if it gets no ack. */
  expectedNacks: number;
  nacks: number;
}

/**
 * The failure detector of SWIM, the gossip protocol of membership (section 3.1 of the paper). `SwimMachine` ticks it,
 * and `Receiver` passes it the responses. Each period it probes one member, and at most one probe is in progress:
 *
 * - `direct`: A ping was sent.
 * - `indirect`: The ping timed out. Up to `indirectProbes` other members (relays) ping the target, and a ping over TCP
 *   is tried. A relay that gets no ack reports that with a nack. A late ack still counts.
 * - `answered`: A response arrived, or the TCP link to the member saw traffic.
 *
 * If the period ends without a response, this node accuses the member: it marks it as suspect, and gossips that. If
 * this node received nothing at all, it may itself be cut off, so the suspicion stays private and is not gossiped.
 *
 * Probes also adjust the local health score, which rises with signs that this node itself is slow or cut off. A higher
 * score lengthens the period and the timeout, so that an unhealthy node accuses fewer healthy members.
 *
 * Additions to the paper: suspects are probed before their turn, and so are failed members that another node still
 * considers alive. Every second probe goes to this node's successor on a ring of all members, so that none stays
 * unprobed for long.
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

  constructor({ parts, memberStates, privateSuspicions, outbox, ...deps }: ProberDeps) {
    this.#parts = parts;
    this.#memberStates = memberStates;
    this.#privateSuspicions = privateSuspicions;
    this.#outbox = outbox;
    this.#ring = new Ring(parts.table);
    this.#order = new ProbeOrder(parts.random.fork('probe-order'));
    this.#drawSeq = () => deps.nextSeq();
    // Nodes that start together must not probe at the same moment.
    this.#nextProbeAt = after(deps.now, parts.random.below(Math.ceil(parts.options.probePeriodMs)));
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
  onAck(now: MonotonicMs, seq: number): boolean {
    const probe = this.#probe;
    if (probe?.seq !== seq) return false;
    if (probe.phase === 'answered') return true;
    if (probe.phase === 'direct') this.#roundTrips.add(now - probe.startedAt);
    probe.phase = 'answered';
    const { health, options } = this.#parts;
    // The local health score counts problems, so a successful probe lowers it.
    health.change(-1);
    // A high score had lengthened this period. The ack shows that this node works, so the next probe is brought forward
    // to the normal time, unless the option `healthScalesAnswered` keeps the longer period.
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
  onNack(seq: number): void {
    if (this.#probe?.seq === seq) this.#probe.nacks += 1;
  }

  /** Handles the response that another node has the pinged address. Returns true if it belongs to the current probe. */
  onAddressTaken(now: MonotonicMs, seq: number, out: SwimEffects): boolean {
    const probe = this.#probe;
    if (probe?.seq !== seq) return false;
    if (probe.phase === 'answered') return true;
    probe.phase = 'answered';
    const { table, counts } = this.#parts;
    counts['address-taken'] += 1;
    // If another process has the member's port, the member's own process must have ended, just as if a connection had
    // been refused. But if the epoch in the table has changed since the probe began, the member has restarted, and its
    // new process must not be accused.
    if (table.isLive(probe.slot) && table.generationOf(probe.slot).epoch === probe.epoch) {
      // `true` marks the accusation as backed by a refused connection.
      this.#memberStates.accuse(now, probe.slot, true, out);
    }
    return true;
  }

  /** Extends all deadlines by the length of an event loop stall, during which nothing could be received. */
  postponeDeadlines(byMs: number): void {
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
      expectedNacks: 0,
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
    probe.expectedNacks = this.#relaySlots.length;
    // A ping over TCP gets through where only UDP is blocked.
    if (!options.streamPing) return;
    const ping: PingMessage = { kind: 'ping', seq: probe.seq, name, epoch };
    this.#outbox.sendOverTcp(probe.slot, [ping], out);
  }

  #fail(now: MonotonicMs, probe: Probe, out: SwimEffects): void {
    const { options, health, counts, table, contactCheck } = this.#parts;
    this.#probe = undefined;
    contactCheck.probeUnanswered(probe.startedAt);
    counts['probe-failed'] += 1;
    const missed = Math.max(0, probe.expectedNacks - probe.nacks);
    counts['nack-missed'] += missed;
    // The health score rises for a failed probe, and again if nacks are missing. A relay's nack shows that this node's
    // network works and that the target is the problem. So with the option `healthTrustsNacks`, a failed probe that
    // used relays raises the score only if a nack is missing.
    if (!options.healthTrustsNacks || probe.expectedNacks === 0) health.change(1);
    if (missed > 0) health.change(1);
    const isSameGeneration =
      table.findStatus(probe.slot) !== undefined && table.generationOf(probe.slot).epoch === probe.epoch;
    if (!isSameGeneration) return;
    this.#parts.peerLags.silentFrom(probe.slot, probe.startedAt);
    // Check whether this node may itself be cut off. The relays were contacted at `timeoutAt`, so at least their nacks
    // should have arrived since then. Without relays, the whole duration of the probe is checked.
    if (this.#privateSuspicions.isLocalFailure(probe.expectedNacks > 0 ? probe.timeoutAt : probe.startedAt)) {
      this.#privateSuspicions.suspect(now, probe.slot, out);
    } else {
      this.#memberStates.accuse(now, probe.slot, false, out);
    }
  }

  #ownSlot(): number {
    return this.#parts.table.findSlot(this.#parts.self.life.name);
  }
}
