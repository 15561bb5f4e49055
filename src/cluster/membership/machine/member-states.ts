import { after, type MonotonicMs } from '../../../base/clock.ts';
import type { Member, MemberEvent } from '../api.ts';
import { isSameGeneration } from './catalogue.ts';
import type { SwimEffects } from './swim-effects.ts';
import { partToBytes } from './message-codec.ts';
import { incarnationMax } from './message-fields.ts';
import type { MemberStatesOwner } from './member-states-owner.ts';
import type { Accusation, FailedMessage, LeftMessage, RecordMessage, SuspectMessage } from './messages.ts';
import type { Suspicion } from './suspicion.ts';
import type { SwimParts } from './swim-parts.ts';
import { acceptsFailureReport, shouldExtendSuspicion } from './verdict.ts';

/**
 * Applies the SWIM state transitions to the member table. It takes the updates of other nodes, which say that a member
 * is alive, is suspect, has failed or has left, and the results of this node's probes. It starts and ends suspicions,
 * queues the resulting gossip, and emits member events.
 *
 * A slot is a member's index in the table. A generation (`record.life`) is one run of a member, identified by its
 * epoch. The incarnation is a counter within one generation that only the member raises. This node raises its own to
 * refute an accusation, which is a report that it is suspect, has failed or has left.
 *
 * The state of a member is ordered by (epoch, incarnation, alive < suspect < failed < left) and only moves up, so
 * updates may arrive in any order and more than once (SWIM, section 4.2). A failed or departed member stays as a
 * tombstone for `tombstoneMs`. When a higher epoch appears, a live old generation is reported as `failed`, and the new
 * one as `joined`.
 *
 * Differences from the paper:
 * - A higher incarnation revives a failed member.
 * - The incarnation of a tombstone grows too, so that an old `alive` never wins.
 * - With `confirmDeath`, another node's report that a member failed or left needs further evidence, so that one faulty
 *   node cannot remove others.
 */
export class MemberStates {
  readonly #parts: SwimParts;
  readonly #owner: MemberStatesOwner;
  /** By slot: the node that reported that the member has left, while the report still needs a second source. */
  readonly #reportedLeaves = new Map<number, string>();
  #changedAt: MonotonicMs;
  /** While this returns true, accusations of this node stand. They are refuted when that has ended. */
  isStalled: (() => boolean) | undefined;
  /** The highest incarnation that this node has not refuted because it was stalled. */
  #unrefuted: number | undefined;
  #tickedAt = 0;

  constructor(parts: SwimParts, owner: MemberStatesOwner, now: MonotonicMs) {
    this.#parts = parts;
    this.#owner = owner;
    this.#changedAt = now;
  }

  /** When the set of live members last changed. */
  get changedAt(): MonotonicMs {
    return this.#changedAt;
  }

  /** When `tick` has work to do. */
  get nextAt(): number {
    const { nextAt } = this.#parts.suspicions;
    return this.#unrefuted === undefined ? nextAt : Math.min(nextAt, this.#tickedAt + refuteRetryMs);
  }

  /**
   * Applies a member's statement about itself, received directly or relayed. A new member is gossiped on only if it
   * came as an `alive` update, not in a sync response.
   */
  applyRecord(now: MonotonicMs, record: RecordMessage, out: SwimEffects): void {
    const { life: generation, incarnation } = record;
    const { table, self, options, counts, workQueue } = this.#parts;
    if (generation.name === self.life.name) {
      this.#applyOwnRecord(now, record, out);
      return;
    }
    const slot = table.findSlot(generation.name);
    if (slot < 0) {
      if (table.liveCount + table.goneCount >= options.membersMax) counts['drop-table-full'] += 1;
      else this.#addMember(now, record, out);
      return;
    }
    const storedGeneration = table.generationOf(slot);
    if (generation.epoch < storedGeneration.epoch) return;
    if (generation.epoch > storedGeneration.epoch) {
      if (this.#owner.isUnconfirmed(now, slot, record, out)) return;
      this.#replace(now, slot, record, out);
      return;
    }
    const knownIncarnation = table.incarnationOf(slot);
    if (incarnation <= knownIncarnation) {
      // Another node still considers a member alive that this node has declared failed. This node may be wrong, so it
      // probes the member again. If the member has left, that is certain, and is gossiped again instead.
      if (table.findStatus(slot) === 'failed' && incarnation === knownIncarnation) workQueue.queueProbe(slot);
      if (table.findStatus(slot) === 'left') this.#gossipState(slot);
      return;
    }
    this.#applyNewIncarnation(now, slot, record, out);
  }

  /** Applies another node's report that a member did not respond. */
  onSuspectReport(now: MonotonicMs, message: SuspectMessage, out: SwimEffects): void {
    const slot = this.#findSubject(now, 'suspect', message, out);
    if (slot >= 0) this.#applySuspicion(now, slot, message, out);
  }

  /**
   * Records that this node's own probe of a member failed or, with `refused`, that the member's host refused a
   * connection.
   */
  accuse(now: MonotonicMs, slot: number, refused: boolean, out: SwimEffects): void {
    const { table, self } = this.#parts;
    const { name, epoch } = table.generationOf(slot);
    const report = { name, epoch, incarnation: table.incarnationOf(slot), from: self.life.name };
    if (table.isLive(slot)) {
      this.#applySuspicion(now, slot, { kind: 'suspect', ...report, refused }, out);
      const suspicion = this.#parts.suspicions.find(slot);
      if (suspicion === undefined) return;
      // Record that this node's own probe has failed too, and notify the suspect directly, so that it can refute.
      suspicion.hasOwnProbeFailed = true;
      this.#parts.suspectNotices.schedule(suspicion);
      // Two members that saw a refused connection shorten the suspicion. If this node is one, a member that has already
      // declared the suspect failed counts as the second.
      this.#parts.suspicions.countVerdictAsRefusal(suspicion, self.life.name);
    } else if (table.findStatus(slot) === 'failed') {
      // Gossip the accusation anyway, so that nodes that still consider the member alive start their own suspicion.
      this.#parts.updateQueue.add(slot, partToBytes({ kind: 'suspect', ...report, refused }));
    }
  }

  /**
   * Records that the TCP link to a live member is silent while other links respond. A suspicion is normally extended
   * while this node receives no datagrams at all, because its own network may be down. The working links rule that out,
   * so this suspicion is not extended.
   */
  accuseSilent(now: MonotonicMs, slot: number, out: SwimEffects): void {
    const { table, self, suspicions, updateQueue: gossip } = this.#parts;
    this.accuse(now, slot, false, out);
    const suspicion = suspicions.find(slot);
    if (suspicion === undefined) return;
    suspicion.extensionMaxMs = 0;
    // The suspicion already has all the confirmations that can shorten it.
    if (suspicion.accusers.length > suspicion.times.confirmations) return;
    // Queue this node's accusation again: only one update is queued per member, so simultaneous accusations can
    // displace each other.
    const { name, epoch } = table.generationOf(slot);
    const report = { name, epoch, incarnation: suspicion.incarnation, from: self.life.name };
    gossip.add(slot, partToBytes({ kind: 'suspect', ...report, refused: false }));
  }

  /**
   * Applies a report that another node has declared a member failed. With `confirmDeath`, the report alone is not
   * enough. Until `acceptsFailureReport` finds enough local evidence, it only starts or shortens this node's own
   * suspicion.
   */
  onFailedReport(now: MonotonicMs, report: Accusation, out: SwimEffects): void {
    const slot = this.#findSubject(now, 'failed', report, out);
    if (slot < 0) return;
    const { options, suspicions, counts, table, self } = this.#parts;
    if (!options.confirmDeath) {
      counts['failed-by-others'] += 1;
      this.#remove(now, slot, { kind: 'failed', ...report }, out);
      return;
    }
    this.#applySuspicion(now, slot, { kind: 'suspect', ...report, refused: false }, out);
    const suspicion = suspicions.find(slot);
    if (suspicion === undefined) return;
    // A declaration of failure counts only if it comes from a known member.
    if (table.findSlot(report.from) >= 0) suspicion.declaredFailedBy = report.from;
    suspicions.countVerdictAsRefusal(suspicion, self.life.name);
    if (acceptsFailureReport(now, suspicion, this.#parts)) {
      counts['failed-by-others'] += 1;
      this.#remove(now, slot, { kind: 'failed', ...report }, out);
      return;
    }
    suspicions.shorten(suspicion);
  }

  /** Applies a report that a member left. `relayer` is the node that sent it. */
  left(now: MonotonicMs, report: Subject, relayer: string, out: SwimEffects): void {
    const slot = this.#findSubject(now, 'left', report, out);
    if (slot < 0) return;
    // Only the member itself, or two nodes that agree, can declare that it left. A single misbehaving node must not be
    // able to.
    const firstRelayer = this.#reportedLeaves.get(slot);
    const isAccepted =
      relayer === report.name ||
      !this.#parts.options.confirmDeath ||
      // In a cluster this small, a second source may not exist.
      this.#parts.table.liveCount < 4 ||
      (firstRelayer !== undefined && firstRelayer !== relayer);
    if (isAccepted) this.#remove(now, slot, { kind: 'left', ...report }, out);
    else if (this.#reportedLeaves.size < reportedLeavesMax) this.#reportedLeaves.set(slot, relayer);
  }

  /** Declares members failed whose suspicion has expired, and retries a deferred refutation. */
  tick(now: MonotonicMs, out: SwimEffects): void {
    const { suspicions, table, self, counts } = this.#parts;
    this.#tickedAt = now;
    if (!this.#owner.refutesAccusations()) this.#unrefuted = undefined;
    if (this.#unrefuted !== undefined) this.refute(0);
    for (const suspicion of suspicions.listExpired(now)) {
      // A suspicion is extended while this node receives nothing at all, which points to its own network.
      if (shouldExtendSuspicion(now, suspicion, this.#parts)) {
        counts['suspicion-held'] += 1;
        suspicions.delay(suspicion, after(now, this.#parts.options.gossipPeriodMs));
        continue;
      }
      counts['failed-by-us'] += 1;
      const { name, epoch } = table.generationOf(suspicion.slot);
      const report = { name, epoch, incarnation: suspicion.incarnation, from: self.life.name };
      this.#remove(now, suspicion.slot, { kind: 'failed', ...report }, out);
    }
  }

  /** Removes tombstones that are old enough. Returns how many. */
  sweep(now: MonotonicMs): number {
    const { table, options, updateQueue: gossip, peerLags, wrongVerdicts, lastEpochs } = this.#parts;
    let swept = 0;
    for (const slot of table.goneSlots()) {
      if (now - (table.findGoneAt(slot) ?? now) < options.tombstoneMs) break;
      lastEpochs.record(table.nameOf(slot), table.generationOf(slot).epoch);
      table.forget(slot);
      wrongVerdicts.forget(slot);
      gossip.forget(slot);
      peerLags.forget(slot);
      swept += 1;
    }
    return swept;
  }

  /** Refutes an accusation, or announces a change, with a higher incarnation than any node may know. */
  refute(incarnation: number): void {
    this.#unrefuted = Math.max(this.#unrefuted ?? 0, incarnation);
    if (this.isStalled?.() === true) return;
    this.#parts.self.raiseIncarnation(this.#unrefuted);
    this.#unrefuted = undefined;
    this.announce();
  }

  /** Writes this node's own state into the table and spreads it. */
  announce(): void {
    const { self, table, updateQueue: gossip } = this.#parts;
    const slot = table.put(self.life, self.incarnation);
    gossip.add(slot, partToBytes({ kind: 'alive', life: self.life, incarnation: self.incarnation }));
  }

  /** Describes a member for users. */
  toMember(slot: number): Member {
    const { table } = this.#parts;
    const { name, epoch, address, wireMin, wireMax } = table.generationOf(slot);
    return {
      name,
      epoch,
      address,
      wireMin,
      wireMax,
      status: table.findStatus(slot) ?? 'failed',
      incarnation: table.incarnationOf(slot),
      lagMs: this.#parts.peerLags.find(slot),
      metadata: this.#owner.findMetadata(slot),
    };
  }

  /** Reports an event about a member to the driver. */
  emit(kind: MemberEvent['kind'], slot: number, out: SwimEffects): void {
    if (kind === 'joined') this.#owner.onJoined(slot);
    out.changed({ kind, member: this.toMember(slot) });
  }

  #applyOwnRecord(now: MonotonicMs, record: RecordMessage, out: SwimEffects): void {
    const { life, incarnation } = record;
    const { self } = this.#parts;
    if (life.epoch > self.life.epoch) {
      this.#owner.onLaterOwnGeneration(now, life, out);
    } else if (life.epoch === self.life.epoch && this.#owner.refutesAccusations()) {
      // This node's own announcements come back here. Anything else under its epoch did not come from it, and must be
      // overridden.
      const isOurs =
        incarnation < self.incarnation || (incarnation === self.incarnation && isSameGeneration(life, self.life));
      if (!isOurs) this.refute(Math.min(incarnation, incarnationMax - 1));
    }
  }

  #addMember(now: MonotonicMs, record: RecordMessage, out: SwimEffects): void {
    const slot = this.#parts.table.put(record.life, record.incarnation);
    this.#changedAt = now;
    this.#requestMetadata(slot);
    if (record.kind === 'alive') this.#gossipState(slot);
    this.emit('joined', slot, out);
  }

  #replace(now: MonotonicMs, slot: number, record: RecordMessage, out: SwimEffects): void {
    const { table, suspicions, counts } = this.#parts;
    const wasLive = table.isLive(slot);
    counts['life-replaced'] += 1;
    suspicions.close(slot);
    this.#parts.peerLags.forget(slot);
    this.#parts.wrongVerdicts.forget(slot);
    this.#reportedLeaves.delete(slot);
    if (wasLive) {
      table.setStatus(slot, 'failed', table.incarnationOf(slot), now);
      this.#owner.onGone(now, slot, 'left');
      this.emit('failed', slot, out);
    }
    table.put(record.life, record.incarnation);
    this.#changedAt = now;
    this.#requestMetadata(slot);
    this.#gossipState(slot);
    this.emit('joined', slot, out);
  }

  #applyNewIncarnation(now: MonotonicMs, slot: number, record: RecordMessage, out: SwimEffects): void {
    const { life, incarnation } = record;
    const { table, suspicions, counts } = this.#parts;
    const previousStatus = table.findStatus(slot);
    const storedGeneration = table.generationOf(slot);
    if (suspicions.find(slot) !== undefined) counts['suspicion-refuted'] += 1;
    suspicions.close(slot);
    this.#parts.peerLags.endSilence(slot);
    this.#reportedLeaves.delete(slot);
    table.put(life, incarnation);
    if (storedGeneration.metadataVersion !== life.metadataVersion) this.#requestMetadata(slot);
    this.#gossipState(slot);
    // The member has returned without a restart, so declaring it failed was wrong. Remember that.
    if (previousStatus === 'failed') this.#parts.wrongVerdicts.add(now, slot);
    if (previousStatus === 'failed' || previousStatus === 'left') {
      this.#changedAt = now;
      this.emit('joined', slot, out);
    } else if (previousStatus === 'suspect') {
      this.emit('alive', slot, out);
    }
    // A change of metadata is reported once the metadata has been fetched.
    if (previousStatus !== 'failed' && previousStatus !== 'left' && storedGeneration.address !== life.address) {
      this.emit('updated', slot, out);
    }
  }

  /**
   * The slot of the live member that an accusation is about, or -1 if there is nothing to do. An accusation against
   * this node is refuted, and also returns -1.
   */
  #findSubject(now: MonotonicMs, kind: AccusationKind, report: Subject, out: SwimEffects): number {
    const { table, self, health, counts } = this.#parts;
    if (report.name === self.life.name) {
      const accused = report.epoch === self.life.epoch && report.incarnation >= self.incarnation;
      if (accused && this.#owner.refutesAccusations()) {
        counts['refuted-self'] += 1;
        health.change(1);
        // An incarnation that this node never had comes from a forged message or a wrong clock. The refutation must
        // exceed it in both cases.
        this.refute(Math.min(report.incarnation, incarnationMax - 1));
      }
      return -1;
    }
    const slot = table.findSlot(report.name);
    if (slot < 0 || table.generationOf(slot).epoch !== report.epoch) return -1;
    if (report.incarnation < table.incarnationOf(slot)) return -1;
    return table.isLive(slot) || this.#reviveIfNewer(now, slot, { kind, incarnation: report.incarnation }, out)
      ? slot
      : -1;
  }

  /**
   * Applies an accusation to a tombstone. Returns true if the member is live again, because another node suspects a
   * newer incarnation than any seen here.
   */
  #reviveIfNewer(
    now: MonotonicMs,
    slot: number,
    report: { readonly kind: AccusationKind; readonly incarnation: number },
    out: SwimEffects,
  ): boolean {
    const { table } = this.#parts;
    const { kind, incarnation } = report;
    const isNewer = incarnation > table.incarnationOf(slot);
    if (kind === 'suspect') {
      if (!isNewer) return false;
      table.setStatus(slot, 'alive', incarnation, now);
      this.#changedAt = now;
      this.emit('joined', slot, out);
      return true;
    }
    // Of two tombstones, the one with the higher incarnation wins. At the same incarnation, "left" wins over "failed".
    const wasLeft = table.findStatus(slot) === 'left';
    if (isNewer || (kind === 'left' && !wasLeft)) table.setStatus(slot, kind, incarnation, now);
    if (kind === 'left' && !wasLeft) this.#owner.onGone(now, slot, 'left');
    return false;
  }

  #applySuspicion(now: MonotonicMs, slot: number, message: SuspectMessage, out: SwimEffects): void {
    const { table, suspicions, updateQueue: gossip, counts, self } = this.#parts;
    const currentSuspicion = suspicions.find(slot);
    // Unknown names do not count as accusers.
    const isKnown = message.from === self.life.name || table.findSlot(message.from) >= 0;
    if (currentSuspicion !== undefined && currentSuspicion.incarnation === message.incarnation) {
      if (!isKnown || !suspicions.confirm(currentSuspicion, message.from, message.refused)) return;
      counts['suspicion-confirmed'] += 1;
      gossip.add(slot, partToBytes(message), this.#skippedTransmissions(message));
      return;
    }
    const subject = { slot, incarnation: message.incarnation };
    const suspicion = suspicions.start(now, subject, {
      members: table.liveCount,
      // A member that was wrongly declared failed a short time ago gets the longest timeout.
      wasWronglyRemoved: this.#parts.options.patientAfterReturn && this.#parts.wrongVerdicts.isRecent(now, slot),
    });
    if (isKnown) suspicions.confirm(suspicion, message.from, message.refused);
    counts['suspicion-started'] += 1;
    this.#parts.peerLags.silentFrom(slot, now);
    const wasAlive = table.isAlive(slot);
    table.setStatus(slot, 'suspect', message.incarnation, now);
    this.#capConfirmations();
    gossip.add(slot, partToBytes(message));
    this.#queueEarlyProbe(suspicion);
    if (wasAlive) this.emit('suspect', slot, out);
  }

  /**
   * Probes a suspect ahead of its turn, so that the confirmations of the suspicion arrive within one probe period. Each
   * node decides at random, with a probability that makes about `dogpileNodes` nodes of the cluster do so.
   */
  #queueEarlyProbe(suspicion: Suspicion): void {
    const { options, table, random, workQueue, suspectNotices } = this.#parts;
    if (!options.dogpile) return;
    const others = Math.max(1, table.liveCount);
    if (others > options.dogpileNodes && random.below(others) >= options.dogpileNodes) return;
    workQueue.queueProbe(suspicion.slot);
    suspectNotices.schedule(suspicion);
  }

  /**
   * Each update is gossiped a fixed number of times. A further accusation of a suspect needs fewer transmissions,
   * because all members already know of the suspicion, and another accuser only shortens it. Returns how many to skip,
   * so that `confirmationFactor` takes the place of `retransmitFactor`.
   */
  #skippedTransmissions({ from, refused }: SuspectMessage): number {
    const { options, updateQueue: gossip, table, self } = this.#parts;
    // Two reports of a refused connection end a suspicion within half a second, so such a report skips nothing.
    if (refused || from === self.life.name || options.confirmationFactor >= options.retransmitFactor) return 0;
    const transmissions = gossip.transmissions(table.liveCount);
    return Math.floor(transmissions * (1 - options.confirmationFactor / options.retransmitFactor));
  }

  #remove(now: MonotonicMs, slot: number, update: FailedMessage | LeftMessage, out: SwimEffects): void {
    const { table, suspicions, updateQueue: gossip } = this.#parts;
    suspicions.close(slot);
    if (update.kind === 'left') this.#parts.peerLags.forget(slot);
    this.#reportedLeaves.delete(slot);
    table.setStatus(slot, update.kind, update.incarnation, now);
    this.#changedAt = now;
    gossip.add(slot, partToBytes(update));
    this.#capConfirmations();
    this.#owner.onGone(now, slot, update.kind);
    this.emit(update.kind, slot, out);
  }

  /**
   * A suspicion reaches its shortest timeout when enough other members confirm it. In a small cluster, too few may be
   * left that are not suspect themselves, so the required number is lowered to those that could still confirm.
   */
  #capConfirmations(): void {
    const { table, suspicions, options } = this.#parts;
    const others = table.liveCount - table.suspectCount - 1;
    if (others < options.suspicionConfirmations) suspicions.limitConfirmations(others);
  }

  #gossipState(slot: number): void {
    const { table, updateQueue: gossip } = this.#parts;
    const { name, epoch } = table.generationOf(slot);
    const incarnation = table.incarnationOf(slot);
    if (table.findStatus(slot) === 'left') gossip.add(slot, partToBytes({ kind: 'left', name, epoch, incarnation }));
    else gossip.add(slot, partToBytes({ kind: 'alive', life: table.generationOf(slot), incarnation }));
  }

  #requestMetadata(slot: number): void {
    if (this.#parts.table.generationOf(slot).metadataVersion > 0) this.#parts.workQueue.queueMetadata(slot);
  }
}

type AccusationKind = 'suspect' | 'failed' | 'left';
type Subject = Omit<Accusation, 'from'>;

/** Maximum reports of departures that wait for a second source. Beyond it, a probe detects the departure instead. */
const reportedLeavesMax = 1024;

/** How often a stalled node checks whether it may refute an accusation. */
const refuteRetryMs = 5;
