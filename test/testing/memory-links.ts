import { traceCapability } from '../../src/cluster/rpc/call-metadata.ts';
import { shapesCapability } from '../../src/io/codec/msgpack-codec.ts';
import { assert, must } from '../../src/base/assert.ts';
import { after, type Clock } from '../../src/base/clock.ts';
import type { NodeId } from '../../src/base/ids.ts';
import { wireVersion } from '../../src/base/limits.ts';
import type { LinkEndReason, LinkRole, Links } from '../../src/cluster/link/api.ts';
import { MemoryLinkNode } from './memory-link-node.ts';
import { MemoryLink, type LinkConditions } from './memory-link.ts';
import { memoryMember, type MemoryMembership } from './memory-membership.ts';

export interface MemoryLinksOptions {
  /**
   * Default one-way delay between two nodes.
   * @defaultValue 1
   */
  readonly delayMs?: number;
  /** Time after which a lost link comes back. 0 for never. @defaultValue 50 */
  readonly reconnectMs?: number;
  /** Time after which a cut (a network partition) ends the link with the reason `silent`. @defaultValue 3000 */
  readonly silentMs?: number;
  /** Links each new node with all others. @defaultValue true */
  readonly autoLink?: boolean;
  /** Largest number of open streams at one end. @defaultValue 100000 */
  readonly streamsMax?: number;
  /** Number of bytes in transit above which each `credit` is 0. @defaultValue 1048576 */
  readonly highWaterBytes?: number;
  /**
   * Time between two rounds of gossip, in which all nodes exchange the digests (revision and hash) of their replicated
   * tables. 0 for never. @defaultValue 1000
   */
  readonly gossipPeriodMs?: number;
  /**
   * Returns the capabilities of a node, in addition to its wire version.
   * @defaultValue those of this release
   */
  readonly capabilitiesOf?: (name: string) => readonly string[];
}

/** One node, as the modules under test use it. */
export interface MemoryNode {
  readonly id: NodeId;
  readonly links: Links;
  readonly membership: MemoryMembership;
}

/**
 * The links and memberships of many nodes in one process, on one clock, without sockets or encoded frames. A link is
 * the one connection between two nodes, and this class replaces the real ones in tests and simulations of the modules
 * above them, such as RPC and the bus. It enforces the contract of `Links`, such as sending only with the credit that
 * the receiving side has granted, and can delay, congest, cut and drop each link.
 */
export class MemoryLinks {
  readonly #clock: Clock;
  readonly #options: Required<MemoryLinksOptions>;
  readonly #nodes = new Map<string, MemoryLinkNode>();
  readonly #delays = new Map<string, number>();
  readonly #cuts = new Set<string>();
  readonly #congested = new Set<string>();
  readonly #conditions: LinkConditions;
  #nextLinkId = 1;
  #nextEpoch = 1;
  #stopped = false;
  /** Number of items sent without credit, summed over all links that have ended. */
  violations = 0;

  constructor(clock: Clock, options: MemoryLinksOptions = {}) {
    this.#clock = clock;
    this.#options = { ...defaultOptions, ...options };
    this.#conditions = {
      clock,
      streamsMax: this.#options.streamsMax,
      highWaterBytes: this.#options.highWaterBytes,
      delayMs: (from, to) => this.#delays.get(pairKey(from, to)) ?? this.#options.delayMs,
      isCut: (from, to) => this.#cuts.has(pairKey(from, to)),
      isCongested: (from, to) => this.#congested.has(pairKey(from, to)),
      ended: (link, reason) => this.#onLinkEnded(link, reason),
    };
    if (this.#options.gossipPeriodMs > 0) this.#scheduleGossip();
  }

  /** Adds a node. The others learn that it joined, and it gets its links if `autoLink` is set. */
  add(name: string, role: LinkRole = 'peer'): MemoryNode {
    assert(!this.#nodes.has(name), `no other node ${name}`);
    const id = { name, epoch: this.#nextEpoch++ };
    const node = new MemoryLinkNode(id, role, this, this.#clock);
    const others = [...this.#nodes.values()];
    this.#nodes.set(name, node);
    if (role === 'peer') {
      for (const other of others.filter((one) => one.role === 'peer')) {
        node.membership.update('joined', memoryMember(other.id, other.address));
        this.#clock.afterTurn(() => other.membership.update('joined', memoryMember(id, node.address)));
      }
    }
    if (this.#options.autoLink) for (const other of others) this.connect(name, other.id.name);
    return { id, links: node, membership: node.membership };
  }

  /** Removes a node. Its links end, and the others learn that it left or failed. */
  remove(name: string, how: 'left' | 'failed' = 'failed'): void {
    const node = must(this.#nodes.get(name), `a node ${name}`);
    this.#nodes.delete(name);
    for (const link of node.links()) link.close(how === 'left' ? 'left' : 'reset');
    for (const other of this.#nodes.values()) {
      this.#clock.afterTurn(() => other.membership.update(how, memoryMember(node.id, node.address)));
    }
  }

  /** Removes a node as failed, and adds it again with a new epoch, the number that distinguishes the runs of a node. */
  restart(name: string): MemoryNode {
    const role = must(this.#nodes.get(name), `a node ${name}`).role;
    this.remove(name);
    return this.add(name, role);
  }

  /** Links two nodes after their delay, unless they have a link. */
  connect(left: string, right: string): void {
    const at = after(this.#clock.now(), this.#conditions.delayMs(left, right));
    this.#clock.setTimer(at, () => this.#connectNow(left, right));
  }

  /** Ends a link. It comes back after `reconnectMs`. Data in transit is lost. */
  drop(left: string, right: string, reason: LinkEndReason = 'reset'): void {
    this.#nodes.get(left)?.findMemoryLink(right)?.close(reason);
  }

  /** Sets the delay of one direction. */
  delay(from: string, to: string, delayMs: number): void {
    this.#delays.set(pairKey(from, to), delayMs);
  }

  /** Makes the buffer of one direction count as full, or ends that. */
  congest(from: string, to: string, on: boolean): void {
    if (on) this.#congested.add(pairKey(from, to));
    else this.#congested.delete(pairKey(from, to));
    this.#nodes.get(from)?.findMemoryLink(to)?.checkCongestion();
  }

  /** Blocks all traffic between two nodes. If that lasts, their link ends as `silent`. */
  cut(left: string, right: string): void {
    this.#cuts.add(pairKey(left, right));
    this.#cuts.add(pairKey(right, left));
    const link = this.#nodes.get(left)?.findMemoryLink(right);
    this.#clock.setTimer(after(this.#clock.now(), this.#options.silentMs), () => {
      if (this.#cuts.has(pairKey(left, right)) && link?.up === true) link.close('silent');
    });
  }

  /** Ends a cut. Waiting data arrives, and a lost link comes back. */
  heal(left: string, right: string): void {
    this.#cuts.delete(pairKey(left, right));
    this.#cuts.delete(pairKey(right, left));
    this.#nodes.get(left)?.findMemoryLink(right)?.release();
    this.#nodes.get(right)?.findMemoryLink(left)?.release();
    if (this.#options.reconnectMs > 0) this.connect(left, right);
  }

  /** Stops all timers and links. */
  stop(): void {
    this.#stopped = true;
    for (const node of this.#nodes.values()) for (const link of node.links()) link.close('stopped');
  }

  /** Returns the number of open streams at all nodes. It is 0 at the end of a test that leaks none. */
  streamCount(): number {
    let count = 0;
    for (const node of this.#nodes.values()) count += node.streamCount();
    return count;
  }

  /** Finds a node by its address, for `exchange`. */
  findByAddress(address: string): MemoryLinkNode | undefined {
    return [...this.#nodes.values()].find((node) => node.address === address);
  }

  /** Creates a temporary link for a single `exchange`, without notifying the listeners. Returns the end of `left`. */
  createTemporaryLink(left: MemoryLinkNode, right: MemoryLinkNode): MemoryLink {
    const leftEnd = new MemoryLink(this.#nextLinkId++, this.#toPeer(right, left), left, this.#conditions);
    const rightEnd = new MemoryLink(this.#nextLinkId++, this.#toPeer(left, right), right, this.#conditions);
    MemoryLink.join(leftEnd, rightEnd);
    return leftEnd;
  }

  #connectNow(leftName: string, rightName: string): void {
    const left = this.#nodes.get(leftName);
    const right = this.#nodes.get(rightName);
    if (this.#stopped || left === undefined || right === undefined) return;
    if (this.#cuts.has(pairKey(leftName, rightName))) return;
    if (left.findMemoryLink(rightName) !== undefined) return;
    const leftEnd = new MemoryLink(this.#nextLinkId++, this.#toPeer(right, left), left, this.#conditions);
    const rightEnd = new MemoryLink(this.#nextLinkId++, this.#toPeer(left, right), right, this.#conditions);
    MemoryLink.join(leftEnd, rightEnd);
    left.onLinkUp(leftEnd);
    right.onLinkUp(rightEnd);
  }

  #onLinkEnded(link: MemoryLink, reason: LinkEndReason): void {
    this.violations += link.violations;
    const node = this.#nodes.get(link.owner.name);
    link.owner.onLinkDown(link, reason);
    // Do not reconnect a node that was removed or has restarted since.
    if (node === undefined || node !== link.owner) return;
    if (this.#stopped || this.#options.reconnectMs === 0) return;
    if (!this.#nodes.has(link.peer.name)) return;
    const at = after(this.#clock.now(), this.#options.reconnectMs);
    this.#clock.setTimer(at, () => this.#connectNow(node.id.name, link.peer.name));
  }

  /** Describes `node` as `other` sees it, with the capabilities that both have. */
  #toPeer(node: MemoryLinkNode, other: MemoryLinkNode): MemoryLink['peer'] {
    const { id, role, address } = node;
    const theirs = this.#options.capabilitiesOf(other.id.name);
    const common = this.#options.capabilitiesOf(id.name).filter((capability) => theirs.includes(capability));
    return { ...id, role, address, wireVersion, capabilities: new Set(common) };
  }

  #scheduleGossip(): void {
    this.#clock.setTimer(after(this.#clock.now(), this.#options.gossipPeriodMs), () => {
      if (this.#stopped) return;
      const peers = [...this.#nodes.values()].filter((node) => node.role === 'peer');
      for (const from of peers) {
        for (const to of peers) {
          const cut = this.#cuts.has(pairKey(from.id.name, to.id.name));
          if (from !== to && !cut) to.membership.receiveDigests(from.membership);
        }
      }
      this.#scheduleGossip();
    });
  }
}

const defaultOptions: Required<MemoryLinksOptions> = {
  delayMs: 1,
  reconnectMs: 50,
  silentMs: 3000,
  autoLink: true,
  streamsMax: 100_000,
  highWaterBytes: 1_048_576,
  gossipPeriodMs: 1000,
  capabilitiesOf: () => [shapesCapability, traceCapability],
};

function pairKey(from: string, to: string): string {
  return `${from}>${to}`;
}
