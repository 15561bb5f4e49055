import { unreachable } from '../../../base/assert.ts';
import type { MonotonicMs } from '../../../base/clock.ts';
import type { NodeId } from '../../../base/ids.ts';
import { isOtherProject } from '../../../base/project.ts';
import type { AntiEntropy, SyncPeer } from './anti-entropy.ts';
import type { RestartCheck } from './restart-check.ts';
import type { PrivateSuspicions } from './private-suspicions.ts';
import type { ForeignReason, SwimEffects } from './swim-effects.ts';
import type { MemberStates } from './member-states.ts';
import type { Joiner } from './joiner.ts';
import type { AckMessage, PingMessage, RecordMessage, SwimMessage } from './messages.ts';
import type { Metadata } from './metadata.ts';
import type { Outbox } from './outbox.ts';
import { isFromNode, type PacketHead, PacketReader } from './packet.ts';
import { deafMembersMin, type SwimParts } from './swim-parts.ts';
import type { Prober } from './probe.ts';
import type { Relay } from './relay.ts';
import type { Spread } from './spread.ts';
import type { TableDigests } from './table-digests.ts';

export interface ReceiverDeps {
  readonly parts: SwimParts;
  readonly memberStates: MemberStates;
  readonly restartCheck: RestartCheck;
  readonly privateSuspicions: PrivateSuspicions;
  readonly outbox: Outbox;
  readonly antiEntropy: AntiEntropy;
  readonly prober: Prober;
  readonly relay: Relay;
  readonly joiner: Joiner;
  readonly metadata: Metadata;
  readonly digests: TableDigests;
  readonly spread: Spread;
}

/**
 * Entry point for every datagram of SWIM, the gossip protocol of membership. It decrypts the datagram, checks its label
 * (the name that keeps clusters apart), version and sender, and dispatches each message to the component that handles
 * it. It also responds to pings. Each run of a node, from start to stop, is a generation, and is identified by its
 * epoch.
 *
 * While the node is joining, only `ack`, `gone` (another node is at the pinged address), `join` and `welcome` are
 * handled. The pings of all components share one series of sequence numbers, so an `ack` or `gone` is offered to each
 * component in turn.
 *
 * A node of another project that is not a member can only probe and be probed, and respond to a join. It cannot change
 * the member table, whether it has guessed this node's port or remembers it from a member that has stopped.
 *
 * A node that receives nothing at all does not gossip its suspicions, because its own network may be down. Any accepted
 * datagram ends these private suspicions.
 *
 * Invariants: bad input is dropped and counted, and never throws. Without a cluster key, sender addresses can be
 * forged, so responses to `sync` and metadata requests are limited by the length of the request (`amplificationMax`).
 */
export class Receiver {
  /** Optional filter: datagrams are dropped if it returns true for their sender. */
  isIgnored: ((sender: NodeId) => boolean) | undefined;
  readonly #deps: ReceiverDeps;
  readonly #reader: PacketReader;
  /** Delay of this node's timers at the last stall, reported in acknowledgements. */
  #lagMs = 0;

  constructor(deps: ReceiverDeps) {
    this.#deps = deps;
    const { options, self } = deps.parts;
    this.#reader = new PacketReader(options.label, self.life.wireMin, self.life.wireMax);
  }

  setLag(lagMs: number): void {
    this.#lagMs = Math.min(lagMsMax, Math.round(lagMs));
  }

  receive(now: MonotonicMs, from: string, bytes: Uint8Array, out: SwimEffects): void {
    const { parts, joiner, outbox } = this.#deps;
    const { counts, table } = parts;
    counts['datagrams-received'] += 1;
    counts['bytes-received'] += bytes.length;
    const plain = parts.datagramSeal === undefined ? bytes : parts.datagramSeal.open(now, bytes);
    // Decryption returns a string, the reason, if it rejects the datagram.
    if (typeof plain === 'string') {
      counts[`drop-${plain}`] += 1;
      reportForeignNode(from, plain, bytes, out);
      return;
    }
    const responseBytesMax =
      parts.datagramSeal === undefined ? bytes.length * amplificationMax : Number.POSITIVE_INFINITY;
    const openResult = this.#reader.open(plain);
    // A version notice: the sender could not read this node's datagram, and states the versions that it supports.
    if (openResult === 'notice') {
      const [wireMin, wireMax] = this.#reader.notice;
      joiner.onIncompatible({ address: from, wireMin, wireMax }, out);
      outbox.setUnknownPeerVersion(wireMax);
      return;
    }
    if (openResult !== 'ok') {
      counts[`drop-${openResult}`] += 1;
      reportForeignNode(from, openResult, bytes, out);
      // The notice must be shorter than the datagram that causes it, to prevent amplification.
      if (openResult === 'version' && bytes.length > noticeBytes) outbox.sendVersionNotice(from, out);
      return;
    }
    const head = this.#reader.head;
    if (!this.#admits(head)) return;
    this.#recordContact(now, out);
    // An unknown sender can certainly read the version that it uses itself.
    if (findSender(table, head) < 0) outbox.setUnknownPeerVersion(head.version);
    this.#dispatchMessages(now, { address: from, head, responseBytesMax }, out);
  }

  #dispatchMessages(now: MonotonicMs, origin: Omit<Sender, 'slot'>, out: SwimEffects): void {
    const { parts, joiner, outbox } = this.#deps;
    const { counts, table, self, options } = parts;
    let isAccused = false;
    for (let message = this.#reader.next(); message !== undefined; message = this.#reader.next()) {
      if (message === 'unknown') counts['drop-unknown-part'] += 1;
      else if (message === 'malformed') counts['drop-malformed'] += 1;
      else if (message.kind === 'project') {
        if (!isOtherProject(parts.project, message.project) || findSender(table, origin.head) >= 0) continue;
        this.#dispatchFromOtherProject(now, { ...origin, slot: -1 }, out);
        return;
      } else {
        isAccused ||= isAccusationOf(self.life, message);
        this.#dispatch(now, { ...origin, slot: findSender(table, origin.head) }, message, out);
      }
    }
    if (!isAccused || !options.dogpile || !joiner.isUp) return;
    // The sender considers this node suspect or failed, so refute that with an `alive` message directly to it. Gossip
    // may not reach the sender, or may have stopped carrying the refutation. The option `dogpile` enables this.
    const slot = findSender(table, origin.head);
    if (slot >= 0) outbox.sendAlive(slot, out);
  }

  /** Handles the rest of a datagram. The response to its `join` is an empty datagram, so that both nodes can report it. */
  #dispatchFromOtherProject(now: MonotonicMs, sender: Sender, out: SwimEffects): void {
    const { parts, outbox } = this.#deps;
    const message = this.#reader.next();
    if (typeof message === 'object' && message.kind !== 'project' && kindsForAnyProject.has(message.kind)) {
      this.#dispatch(now, sender, message, out);
      return;
    }
    parts.counts['drop-project'] += 1;
    const isJoin = typeof message === 'object' && message.kind === 'join';
    if (isJoin) outbox.toAddress(sender.address, -1, [], out);
    if (isJoin || message === undefined) out.refused(sender.address, 'other-project');
  }

  /** Returns false, and counts the drop, if the sender is this node itself or is ignored. */
  #admits(head: PacketHead): boolean {
    const { counts, self } = this.#deps.parts;
    if (head.name === self.life.name && head.epoch === self.life.epoch) counts['drop-own'] += 1;
    else if (this.isIgnored?.(head) === true) counts['ignored-linkless'] += 1;
    else return true;
    return false;
  }

  #recordContact(now: MonotonicMs, out: SwimEffects): void {
    const { parts, privateSuspicions } = this.#deps;
    const { options, contactCheck, table, suspicions } = parts;
    const silentMs = contactCheck.recordDatagram(now, options.probePeriodMs);
    privateSuspicions.endAll(out);
    // While this node received nothing, it could not have received a suspect's refutation either, so give all suspects
    // that time back. In a very small cluster, the silence is as likely to be the suspect's own.
    if (silentMs > 0 && options.holdWhenDeaf && table.liveCount >= deafMembersMin) {
      suspicions.extendBySilence(now, silentMs);
    }
  }

  #dispatch(now: MonotonicMs, sender: Sender, message: PartMessage, out: SwimEffects): void {
    const { joiner } = this.#deps;
    if (message.kind === 'ack') this.#onAck(now, sender, message, out);
    else if (message.kind === 'gone') this.#onGone(now, message.seq, out);
    else if (message.kind === 'join') joiner.onJoin(sender.address, message, out);
    else if (message.kind === 'welcome') joiner.onWelcome(now, sender, message, out);
    // A node that is still joining ignores all other messages.
    else if (message.kind !== 'pad' && joiner.isRunning) this.#dispatchAfterJoin(now, sender, message, out);
  }

  #dispatchAfterJoin(now: MonotonicMs, sender: Sender, message: AfterJoinMessage, out: SwimEffects): void {
    const { memberStates, antiEntropy, metadata, prober, relay, spread } = this.#deps;
    switch (message.kind) {
      case 'ping':
        return this.#onPing(sender, message, out);
      case 'ask':
        return relay.onPingRequest(now, sender, message, out);
      case 'nack':
        return prober.onNack(message.seq);
      case 'alive':
      case 'record':
        return memberStates.applyRecord(now, message, out);
      case 'suspect':
        return memberStates.onSuspectReport(now, message, out);
      case 'failed':
        return memberStates.onFailedReport(now, message, out);
      case 'left':
        return memberStates.left(now, message, sender.head.name, out);
      case 'sync':
        return antiEntropy.respond(now, sender, message, out);
      case 'sync-end':
        return antiEntropy.onSyncEnd(now, sender, message, out);
      case 'metadata-wanted':
        return metadata.respond(sender, message, out);
      case 'metadata':
        return metadata.receive(now, message, out);
      case 'spread':
        return spread.receive(now, message);
      case 'direct':
        return spread.receiveDirect(sender, message);
      default:
        return unreachable(message);
    }
  }

  #onPing(sender: Sender, ping: PingMessage, out: SwimEffects): void {
    const { parts, outbox, digests } = this.#deps;
    const { self, table } = parts;
    const { name, epoch } = self.life;
    const { seq } = ping;
    if (ping.name !== name || ping.epoch !== epoch) {
      const alive = { kind: 'alive', life: self.life, incarnation: self.incarnation } as const;
      // The ping is meant for another node, or another generation of this one. Respond with `gone`, and add this node's
      // `alive`, so that the sender learns immediately who has the address now.
      outbox.toAddress(sender.address, sender.slot, [{ kind: 'gone', seq, name, epoch }, alive], out);
      return;
    }
    // The ack summarizes the member table and the other replicated tables, so that the sender notices missed updates.
    const { liveCount: count, hash } = table;
    const ack = { kind: 'ack', seq, count, hash, lagMs: this.#lagMs, tables: digests.own() } as const;
    outbox.toAddress(sender.address, sender.slot, [ack, ...this.#findReplacementRecords(sender)], out);
  }

  /**
   * If a later generation with the same name has replaced the sender, returns the `alive` message of that generation.
   * The sender would not learn of it otherwise, because no node gossips to a replaced generation.
   */
  #findReplacementRecords(sender: Sender): readonly RecordMessage[] {
    const { table } = this.#deps.parts;
    // A sender with a slot is the current generation of its name, so nothing has replaced it.
    const slot = sender.slot >= 0 ? -1 : table.findSlot(sender.head.name);
    if (slot < 0 || !table.isLive(slot) || table.generationOf(slot).epoch <= sender.head.epoch) return noRecords;
    return [{ kind: 'alive', life: table.generationOf(slot), incarnation: table.announcedIncarnationOf(slot) }];
  }

  #onGone(now: MonotonicMs, seq: number, out: SwimEffects): void {
    const { joiner, relay, prober, restartCheck } = this.#deps;
    if (!joiner.onAddressTaken(now, seq, out) && !relay.onAddressTaken(seq) && !restartCheck.onAddressTaken(seq)) {
      prober.onAddressTaken(now, seq, out);
    }
  }

  #onAck(now: MonotonicMs, sender: Sender, ack: AckMessage, out: SwimEffects): void {
    const { joiner, relay, prober, antiEntropy, digests, restartCheck, memberStates } = this.#deps;
    if (joiner.onAck(now, ack.seq, out) || !joiner.isRunning) return;
    // If the ping was sent to verify that a member has restarted, the result describes its new generation.
    const confirmed = restartCheck.onAck(ack.seq, sender.head);
    if (confirmed !== undefined) memberStates.applyRecord(now, confirmed, out);
    if (!relay.onAck(ack.seq, out)) prober.onAck(now, ack.seq);
    if (sender.slot < 0) return;
    this.#deps.parts.peerLags.recordLag(sender.slot, ack.lagMs);
    antiEntropy.compare(now, sender, ack, out);
    if (ack.tables.length > 0) digests.receive({ name: sender.head.name, epoch: sender.head.epoch }, ack.tables);
  }
}

type PartMessage = Exclude<SwimMessage, { kind: 'project' }>;
type AfterJoinMessage = Exclude<PartMessage, { kind: 'ack' | 'gone' | 'join' | 'welcome' | 'pad' }>;

/** The source of a datagram. Its `slot` is the result of `findSender`, so -1 for an unknown node. */
interface Sender extends SyncPeer {
  readonly head: PacketHead;
}

/**
 * The sender's slot (its index in the member table), or -1 if its name is unknown or the table has another epoch for
 * it.
 */
function findSender(table: SwimParts['table'], head: PacketHead): number {
  const slot = table.findSlot(head.name);
  return slot >= 0 && table.generationOf(slot).epoch === head.epoch ? slot : -1;
}

function isAccusationOf({ name, epoch }: NodeId, message: SwimMessage): boolean {
  return (message.kind === 'suspect' || message.kind === 'failed') && message.name === name && message.epoch === epoch;
}

/** Notifies the driver if the reason for a drop shows that the sender is a node with another label or key. */
function reportForeignNode(from: string, drop: string, bytes: Uint8Array, out: SwimEffects): void {
  const reason = foreignReasons.get(drop);
  if (reason !== undefined && isFromNode(bytes)) out.refused(from, reason);
}

const foreignReasons: ReadonlyMap<string, ForeignReason> = new Map([
  ['label', 'other-label'],
  ['unauthentic', 'other-key'],
  ['plain', 'has-no-key'],
  ['sealed', 'has-a-key'],
]);

/**
 * What counts from a node of another project. Each is the first message of its datagram. A `welcome` means that the
 * sender has accepted this node's join, and the checks of a name or a restart probe nodes that are not members yet.
 */
const kindsForAnyProject: ReadonlySet<SwimMessage['kind']> = new Set(['welcome', 'ping', 'ack', 'gone']);

const noRecords: readonly RecordMessage[] = [];
/** Length of a version notice, the response to a datagram whose version this node cannot read. */
const noticeBytes = 7;
/**
 * Without encryption, a response is at most this many times as long as the request. QUIC (RFC 9000, section 8.1) uses
 * 3. The factor is higher here because it also covers the message that ends a response.
 */
const amplificationMax = 4;
/** Cap on the reported lag. The value is only informational. */
const lagMsMax = 3_600_000;
