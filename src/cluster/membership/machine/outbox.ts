import type { SwimEffects } from './swim-effects.ts';
import type { SwimMessage } from './messages.ts';
import { PacketWriter } from './packet.ts';
import type { SwimParts } from './swim-parts.ts';

/**
 * Builds and sends all datagrams of SWIM, the gossip protocol of membership, and encrypts them if the cluster has a
 * key. Each method builds its datagrams synchronously in one shared buffer. `slot` is the recipient's index in the
 * member table, or -1 for an unknown node.
 *
 * Ordinary messages to a member carry two extras. If this node considers the member suspect or failed, the datagram
 * says so. That is called an accusation, and gives the member the chance to refute it. Queued gossip fills the
 * remaining space. Unknown nodes get neither.
 *
 * Without a cluster key, an attacker could send short requests with a victim's address as the sender, so that long
 * responses flood the victim. To prevent this amplification, requests with long responses are padded, and gossip is
 * added to a response only if it goes to the member's known address.
 *
 * A datagram begins with this node's project, so that a node of another project ignores it. The three steps of a join
 * through a named seed omit it (`isForAnyProject`): the `join`, the introduction after the `welcome`, and the members
 * in the response. From then on, the two nodes know each other.
 */
export class Outbox {
  readonly #parts: SwimParts;
  readonly #writer: PacketWriter;
  /**
   * Wire version for nodes whose versions are unknown. It starts as the lowest, which most nodes can read, and is
   * changed by `setUnknownPeerVersion`.
   */
  #unknownPeerVersion: number;

  constructor(parts: SwimParts) {
    this.#parts = parts;
    const overheadBytes = parts.datagramSeal?.overheadBytes ?? 0;
    this.#unknownPeerVersion = parts.self.life.wireMin;
    this.#writer = new PacketWriter(parts.options.label, parts.options.datagramMaxBytes - overheadBytes);
  }

  /** Sends messages to a known member, together with its accusation, if any, and queued gossip. */
  toMember(slot: number, messages: readonly SwimMessage[], out: SwimEffects): void {
    const { table } = this.#parts;
    this.#begin(slot);
    for (const message of messages) this.#writer.add(message);
    this.#addAccusation(slot);
    this.#addQueuedGossip();
    this.#send(table.generationOf(slot).address, out);
  }

  /**
   * Sends messages to an address, usually the source of a request. `slot` is the member there, or -1 for an unknown
   * node, which gets no gossip.
   */
  toAddress(address: string, slot: number, messages: readonly SwimMessage[], out: SwimEffects): void {
    this.#begin(slot);
    for (const message of messages) this.#writer.add(message);
    if (slot >= 0) {
      this.#addAccusation(slot);
      const { table, datagramSeal, isSameAddress: isAt } = this.#parts;
      // Without encryption, anyone can send a request in a member's name from another address. The response must not
      // carry the queued gossip there.
      const isSafe = datagramSeal !== undefined || isAt(table.generationOf(slot).address, address);
      if (isSafe) this.#addQueuedGossip();
    }
    this.#send(address, out);
  }

  /**
   * Sends only the recipient's accusation, if any, and queued gossip. Returns false if there was nothing, or nothing
   * that fits.
   */
  sendUpdates(slot: number, out: SwimEffects): boolean {
    this.#begin(slot);
    const before = this.#writer.space;
    this.#addAccusation(slot);
    this.#addQueuedGossip();
    if (this.#writer.space === before) return false;
    this.#send(this.#parts.table.generationOf(slot).address, out);
    return true;
  }

  /**
   * Notifies a member that it is suspect. If the suspicion is private (not gossiped, because this node's own network
   * may be down), the member is only pinged, since any response ends such a suspicion. No gossip is added: each update
   * is transmitted only a few times, and one transmission would be wasted on a member that is probably unreachable.
   */
  notifySuspect(slot: number, out: SwimEffects): void {
    const { table, suspicions } = this.#parts;
    const { name, epoch, address } = table.generationOf(slot);
    this.#begin(slot);
    if (suspicions.find(slot)?.isPrivate === true) this.#writer.add({ kind: 'ping', seq: unusedSeq, name, epoch });
    else this.#addAccusation(slot);
    this.#send(address, out);
  }

  /** Sends this node's `alive` to a member. Nothing is added, so the datagram never causes another one in response. */
  sendAlive(slot: number, out: SwimEffects): void {
    const { self, table } = this.#parts;
    this.#begin(slot);
    this.#writer.add({ kind: 'alive', life: self.life, incarnation: self.incarnation });
    this.#send(table.generationOf(slot).address, out);
  }

  /** Sends a request padded to a full datagram, so that a forged sender address cannot amplify traffic. */
  sendPadded(address: string, messages: readonly SwimMessage[], out: SwimEffects, isForAnyProject = false): void {
    this.#begin(-1, isForAnyProject);
    for (const message of messages) this.#writer.add(message);
    this.#pad(this.#writer.space);
    this.#send(address, out);
  }

  /**
   * Sends a request whose response may need several datagrams. Without encryption it is padded, because the recipient
   * then limits its response to a multiple of the request's length.
   */
  sendRequest(to: RequestTarget, messages: readonly SwimMessage[], out: SwimEffects): void {
    this.#begin(to.slot, to.isForAnyProject);
    for (const message of messages) this.#writer.add(message);
    const { datagramSeal, options } = this.#parts;
    const needsPadding = datagramSeal === undefined && to.minLengthFraction > 0;
    if (needsPadding) this.#pad(Math.floor(options.datagramMaxBytes * to.minLengthFraction) - this.#writer.length);
    this.#send(to.address, out);
  }

  /** Sends a request over TCP, after a datagram got no response. */
  sendOverTcp(slot: number, messages: readonly SwimMessage[], out: SwimEffects): void {
    this.#begin(slot);
    for (const message of messages) this.#writer.add(message);
    const { address, name } = this.#parts.table.generationOf(slot);
    const bytes = this.#writer.finish();
    out.exchange(address, name, this.#parts.datagramSeal?.seal(bytes) ?? bytes);
  }

  /**
   * Responds to a member, whatever its project, in as many datagrams as needed, up to `packetsMax`. Returns the numbers
   * of messages and datagrams sent.
   */
  sendInBatches(
    to: { readonly address: string; readonly slot: number; readonly packetsMax: number },
    messages: Iterable<SwimMessage>,
    out: SwimEffects,
  ): { readonly sent: number; readonly packets: number } {
    let sent = 0;
    let packets = 0;
    this.#begin(to.slot, true);
    for (const message of messages) {
      if (!this.#writer.add(message)) {
        packets += 1;
        this.#send(to.address, out);
        if (packets >= to.packetsMax) return { sent, packets };
        this.#begin(to.slot, true);
        this.#writer.add(message);
      }
      sent += 1;
    }
    this.#send(to.address, out);
    return { sent, packets: packets + 1 };
  }

  /** Sends the range of wire versions that this node reads to a node that used an unsupported one. */
  sendVersionNotice(address: string, out: SwimEffects): void {
    const { wireMin, wireMax } = this.#parts.self.life;
    this.#encryptAndSend(address, this.#writer.buildVersionNotice(wireMin, wireMax), out);
  }

  /** Sets the wire version for unknown nodes, after one of them has used it or named it in a version notice. */
  setUnknownPeerVersion(version: number): void {
    this.#unknownPeerVersion = version;
  }

  /** Starts a datagram in the highest wire version that both this node and the recipient support. */
  #begin(slot: number, isForAnyProject = false): void {
    const { self, table, project } = this.#parts;
    const { wireMin, wireMax, name, epoch } = self.life;
    const recipientVersion = slot < 0 ? this.#unknownPeerVersion : table.generationOf(slot).wireMax;
    const version = Math.max(wireMin, Math.min(wireMax, recipientVersion));
    this.#writer.begin(version, name, epoch);
    if (project.length > 0 && !isForAnyProject) this.#writer.add({ kind: 'project', project });
  }

  #addQueuedGossip(): void {
    const { updateQueue: gossip, broadcastQueue: spreads, table } = this.#parts;
    // Membership updates come first. Application messages get the space that is left.
    gossip.pack(this.#writer, table.liveCount);
    spreads.pack(this.#writer, table.liveCount);
  }

  /**
   * Tells the recipient if this node considers it suspect or failed. The option `buddy` enables this, and is named
   * after the buddy system of Lifeguard, a paper that extends SWIM.
   */
  #addAccusation(slot: number): void {
    const { options, table, suspicions, self } = this.#parts;
    // A private suspicion is not revealed to the suspect either.
    if (!options.buddy || table.isAlive(slot) || suspicions.find(slot)?.isPrivate === true) return;
    const { name, epoch } = table.generationOf(slot);
    const incarnation = table.incarnationOf(slot);
    const from = suspicions.find(slot)?.accusers[0] ?? self.life.name;
    const status = table.findStatus(slot);
    if (status === 'suspect') this.#writer.add({ kind: 'suspect', name, epoch, incarnation, from, refused: false });
    else if (status === 'failed') this.#writer.add({ kind: 'failed', name, epoch, incarnation, from });
  }

  #send(address: string, out: SwimEffects): void {
    this.#encryptAndSend(address, this.#writer.finish(), out);
  }

  #pad(bytes: number): void {
    // The padding message itself needs up to three bytes for its kind and length.
    const headBytes = 3;
    if (bytes > headBytes) this.#writer.add({ kind: 'pad', bytes: Math.min(bytes, this.#writer.space) - headBytes });
  }

  #encryptAndSend(address: string, plain: Uint8Array, out: SwimEffects): void {
    const bytes = this.#parts.datagramSeal?.seal(plain) ?? plain;
    this.#parts.counts['datagrams-sent'] += 1;
    this.#parts.counts['bytes-sent'] += bytes.length;
    out.send(address, bytes);
  }
}

/** Sequence number for a ping whose ack must match no probe. The sequence numbers of probes are always higher. */
const unusedSeq = 0;

/** The recipient of a request. */
export interface RequestTarget {
  readonly address: string;
  readonly slot: number;
  /** Without encryption, the request is padded to this fraction of a full datagram. 0 means no padding. */
  readonly minLengthFraction: number;
  /** True if the recipient has welcomed this node, and so may belong to another project. */
  readonly isForAnyProject?: boolean;
}
