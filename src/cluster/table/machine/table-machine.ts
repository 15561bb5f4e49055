import { assert } from '../../../base/assert.ts';
import { type ByteReader, ByteWriter } from '../../../base/bytes.ts';
import type { MonotonicMs } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { ClusterError } from '../../../base/errors.ts';
import { isSameNode, type NodeId } from '../../../base/ids.ts';
import type { TableDigest } from '../../membership/api.ts';
import type { ReceivedDigest, PumpCredit, TableCounts, TableEffects, TablePeer } from './table-effects.ts';
import { OwnPart } from './own-part.ts';
import { ReaderCursor } from './reader-cursor.ts';
import { Replica, type ReplicaListener, type ReplicaOutcome } from './replica.ts';
import { latestEpochsMax, tableNameBytesMax, tablesMax, type TableLimits } from './table-limits.ts';
import { readHead, tableMessages, writeHead } from './table-wire.ts';

/**
 * State machine of the shared tables, such as those of services and subscriptions, driven by `SharedTables`. Each node
 * writes its own rows of a table (its *part*), and holds a read-only replica of every other node's part. So on each
 * link, the connection to one peer, a node is both the writer of its own parts and the reader of the peer's. A link has
 * one channel for each direction in which rows flow, and `id` parameters identify it.
 *
 * The reader sends `pull` with the revision that it has. The writer responds with the changes since then, or with a
 * snapshot if its log does not reach back that far, and from then on sends new changes as they occur. The reader
 * acknowledges them with a `held` message, so the writer knows when all peers have a revision. A channel may send only
 * as many messages as its receiver has granted credit for.
 *
 * Gossip carries a digest (revision and hash) of each part. A reader pulls again if it stays behind the digest for
 * `pullDelayMs`, and requests a snapshot if the hashes differ at the same revision.
 *
 * A part is identified by node name and epoch, a number that grows with each restart. Rows are ignored if their epoch
 * is older than the newest known one, or if the membership has removed the node.
 */
export class TableMachine {
  readonly #limits: TableLimits;
  readonly #tables = new Map<string, Table>();
  readonly #links = new Map<number, LinkState>();
  /** The newest known epoch of each node, by name. */
  readonly #latestEpochs = new BoundedMap<string, LatestEpoch>(latestEpochsMax);
  readonly #writer = new ByteWriter(1024);
  readonly counts: TableCounts = { stale: 0, unknown: 0, gaps: 0, malformed: 0, repairs: 0, dropped: 0 };

  constructor(limits: TableLimits) {
    this.#limits = limits;
  }

  /** Opens a table. Throws when it is open, when there are too many, or when the name is too long. */
  open(name: string, out: TableEffects): void {
    assert(!this.#tables.has(name), `no other table ${name}`);
    assert(name.length > 0 && name.length <= tableNameBytesMax, 'a table name of 1 to 32 bytes');
    if (this.#tables.size >= tablesMax) throw new ClusterError('too-large', `at most ${tablesMax} tables`);
    this.#tables.set(name, { part: new OwnPart(this.#limits), replicas: new Map() });
    for (const link of this.#links.values()) {
      if (link.isPeerChannelOpen) this.#queueResponse(link, name, 'pull', out);
      const earlyPull = link.pullsBeforeOpen.get(name);
      if (earlyPull !== undefined) this.#handlePull(link, name, earlyPull, out);
    }
  }

  /** Writes a row of this node. Throws `too-large`. */
  set(name: string, key: string, value: Uint8Array, out: TableEffects): void {
    if (this.#table(name).part.set(key, value)) out.schedulePump();
  }

  /** Removes a row of this node. */
  remove(name: string, key: string, out: TableEffects): void {
    if (this.#table(name).part.remove(key)) out.schedulePump();
  }

  /** The revision and hash of this node's part. */
  digest(name: string): TableDigest {
    return this.#table(name).part.digest();
  }

  /** The replica of another node's part, if there is one for exactly this epoch. */
  findReplica(name: string, node: NodeId): Replica | undefined {
    const replica = this.#table(name).replicas.get(node.name);
    return replica?.node.epoch === node.epoch ? replica : undefined;
  }

  /** The replicas of all other nodes' parts. */
  replicas(name: string): Iterable<Replica> {
    return this.#table(name).replicas.values();
  }

  /** True when every linked peer has acknowledged this node's part up to `revision`. */
  isAcknowledged(name: string, revision: number): boolean {
    for (const link of this.#links.values()) {
      const cursor = link.cursors.get(name);
      if (cursor === undefined || cursor.ackedRevision < revision) return false;
    }
    return true;
  }

  /** The link to a peer is up. */
  linkUp(id: number, node: TablePeer, out: TableEffects): void {
    this.#recordNewEpoch(node, out);
    this.#links.set(id, {
      id,
      node,
      cursors: new Map(),
      pendingResponses: new Map(),
      pullsBeforeOpen: new Map(),
      repulledRevisions: new Map(),
      behindSince: new Map(),
      isPeerChannelOpen: false,
    });
  }

  /** The peer opened its channel. Pulls each table from the revision that this node has. */
  peerChannelOpened(id: number, out: TableEffects): void {
    const link = this.#links.get(id);
    if (link === undefined) return;
    link.isPeerChannelOpen = true;
    for (const name of this.#tables.keys()) this.#queueResponse(link, name, 'pull', out);
  }

  /** A link is down. The replicas of the peer's parts are retained while it is a member. */
  linkDown(id: number, isMember: boolean, out: TableEffects): void {
    const link = this.#links.get(id);
    if (link === undefined) return;
    this.#links.delete(id);
    for (const name of this.#tables.keys()) {
      this.findReplica(name, link.node)?.abandonSnapshot();
      if (!isMember && this.#findLinkOf(link.node) === undefined) this.#dropReplica(name, link.node, out);
    }
    out.acknowledgementsChanged();
  }

  /** A member has joined, perhaps again. Replicas of its older epochs are dropped. */
  memberJoined(node: NodeId, out: TableEffects): void {
    const latest = this.#latestEpochs.get(node.name);
    if (latest?.epoch === node.epoch) this.#latestEpochs.set(node.name, { epoch: node.epoch, removed: false });
    else this.#recordNewEpoch(node, out);
    const link = this.#findLinkOf(node);
    if (link?.isPeerChannelOpen !== true) return;
    for (const name of this.#tables.keys()) {
      if (this.findReplica(name, node) === undefined) this.#queueResponse(link, name, 'pull', out);
    }
  }

  /** A member left or failed, so its replicas are dropped. Ignored if a newer epoch of the node is known. */
  memberGone(node: NodeId, out: TableEffects): void {
    if ((this.#latestEpochs.get(node.name)?.epoch ?? 0) > node.epoch) return;
    this.#latestEpochs.set(node.name, { epoch: node.epoch, removed: true });
    for (const name of this.#tables.keys()) this.#dropReplica(name, node, out);
  }

  /** Handles a gossiped digest of another node's part, and requests rows if the local replica lags or differs. */
  receiveDigest(gossiped: ReceivedDigest, now: MonotonicMs, out: TableEffects): void {
    const link = this.#findLinkOf(gossiped.node);
    if (link?.isPeerChannelOpen !== true || this.#isStale(gossiped.node)) return;
    const replica = this.findReplica(gossiped.table, gossiped.node);
    const replicaDigest = replica?.digest() ?? { revision: 0, hash: 0 };
    if (replicaDigest.revision > gossiped.digest.revision) return;
    if (replicaDigest.revision === gossiped.digest.revision) {
      link.behindSince.delete(gossiped.table);
      // A replica that dropped rows over the limits can never match, so a snapshot would not help.
      if (replicaDigest.hash === gossiped.digest.hash || (replica?.dropped ?? 0) > 0) return;
      this.counts.repairs += 1;
      this.#queueResponse(link, gossiped.table, 'full', out);
      return;
    }
    const lag = link.behindSince.get(gossiped.table);
    if (lag === undefined || lag.revision !== replicaDigest.revision) {
      link.behindSince.set(gossiped.table, { revision: replicaDigest.revision, since: now });
    } else if (now - lag.since >= this.#limits.pullDelayMs) {
      this.counts.repairs += 1;
      link.behindSince.delete(gossiped.table);
      this.#queueResponse(link, gossiped.table, 'pull', out);
    }
  }

  /**
   * Sends as many messages as each channel has credit for. Call it after `schedulePump`, and whenever there is new
   * credit.
   */
  pump(id: number, credit: PumpCredit, out: TableEffects): void {
    const link = this.#links.get(id);
    if (link === undefined) return;
    this.#pumpResponses(link, credit.responses, out);
    let chunks = Math.min(credit.rows, this.#limits.chunksPerTurnMax);
    for (const cursor of link.cursors.values()) {
      while (chunks > 0 && cursor.hasMore) {
        cursor.write(this.#writer, link.node.wireVersion);
        out.sendRows(id, this.#writer.take());
        chunks -= 1;
      }
      // If the limit per turn stopped the loop, and not the credit, continue in the next turn.
      if (cursor.hasMore && credit.rows > this.#limits.chunksPerTurnMax) out.schedulePump(id);
    }
  }

  /** A message on the channel that the peer opened: rows of its part. The bytes are only valid during the call. */
  receiveRows(id: number, reader: ByteReader, out: TableEffects): void {
    const link = this.#links.get(id);
    if (link === undefined) return;
    const head = readHead(reader, link.node.wireVersion);
    if (head === undefined) {
      this.#reportMalformed(link, out);
      return;
    }
    const table = this.#tables.get(head.table);
    const isKnownKind = head.kind === tableMessages.changes || head.kind === tableMessages.snapshot;
    if (table === undefined || !isKnownKind) {
      this.counts.unknown += 1;
      return;
    }
    if (this.#isStale(link.node)) {
      this.counts.stale += 1;
      return;
    }
    const replica = this.#ensureReplica(table, link.node);
    const droppedBefore = replica.dropped;
    const listener = createReplicaListener(head.table, out);
    const outcome =
      head.kind === tableMessages.changes
        ? replica.applyChanges(reader, listener)
        : replica.applySnapshot(reader, listener);
    this.counts.dropped += Math.max(0, replica.dropped - droppedBefore);
    this.#handleOutcome(link, head.table, outcome, out);
  }

  /**
   * Handles a message on the channel that this node opened: an acknowledgement or a pull request of the peer. The bytes
   * are only valid during the call.
   */
  receiveResponse(id: number, reader: ByteReader, out: TableEffects): void {
    const link = this.#links.get(id);
    if (link === undefined) return;
    const head = readHead(reader, link.node.wireVersion);
    const revision = reader.varint();
    if (head === undefined || !reader.ok) {
      this.#reportMalformed(link, out);
      return;
    }
    if (head.kind === tableMessages.pull) {
      this.#handlePull(link, head.table, { revision, full: reader.u8() === 1 }, out);
    } else if (head.kind === tableMessages.held) {
      if (link.cursors.get(head.table)?.acknowledge(revision) === true) out.acknowledgementsChanged();
    } else {
      this.counts.unknown += 1;
    }
  }

  #handlePull(link: LinkState, name: string, pull: Pull, out: TableEffects): void {
    const table = this.#tables.get(name);
    if (table === undefined) {
      if (link.pullsBeforeOpen.size < tablesMax) link.pullsBeforeOpen.set(name, pull);
      return;
    }
    let cursor = link.cursors.get(name);
    if (cursor === undefined) link.cursors.set(name, (cursor = new ReaderCursor(name, table.part, this.#limits)));
    cursor.pull(pull.revision, pull.full);
    out.acknowledgementsChanged();
    out.schedulePump(link.id);
  }

  #handleOutcome(link: LinkState, name: string, outcome: ReplicaOutcome, out: TableEffects): void {
    switch (outcome) {
      case 'applied':
        link.repulledRevisions.delete(name);
        this.#queueResponse(link, name, 'held', out);
        return;
      case 'gap': {
        // A message was missed, so pull again. The messages that are already in flight will report the same gap, and
        // must not each cause another pull.
        const revision = this.findReplica(name, link.node)?.revision ?? 0;
        this.counts.gaps += 1;
        if (link.repulledRevisions.get(name) === revision) return;
        link.repulledRevisions.set(name, revision);
        this.#queueResponse(link, name, 'pull', out);
        return;
      }
      case 'malformed':
        this.#reportMalformed(link, out);
    }
  }

  /** Queues a response. At most one is pending for each table: `full` replaces `pull`, which replaces `held`. */
  #queueResponse(link: LinkState, name: string, response: ReaderResponse, out: TableEffects): void {
    const waiting = link.pendingResponses.get(name);
    if (waiting === undefined || responsePriority[response] > responsePriority[waiting]) {
      link.pendingResponses.set(name, response);
    }
    out.schedulePump(link.id);
  }

  #pumpResponses(link: LinkState, credit: number, out: TableEffects): void {
    let creditLeft = credit;
    for (const [name, response] of link.pendingResponses) {
      if (creditLeft <= 0) return;
      creditLeft -= 1;
      link.pendingResponses.delete(name);
      writeHead(
        this.#writer,
        link.node.wireVersion,
        response === 'held' ? tableMessages.held : tableMessages.pull,
        name,
      );
      this.#writer.varint(this.findReplica(name, link.node)?.revision ?? 0);
      if (response !== 'held') this.#writer.u8(response === 'full' ? 1 : 0);
      out.sendResponse(link.id, this.#writer.take());
    }
  }

  #ensureReplica(table: Table, node: NodeId): Replica {
    let replica = table.replicas.get(node.name);
    if (replica === undefined || replica.node.epoch !== node.epoch) {
      replica = new Replica(node, this.#limits);
      table.replicas.set(node.name, replica);
    }
    return replica;
  }

  #reportMalformed(link: LinkState, out: TableEffects): void {
    this.counts.malformed += 1;
    out.closeLink(link.id);
  }

  #isStale(node: NodeId): boolean {
    const floor = this.#latestEpochs.get(node.name);
    if (floor === undefined || node.epoch > floor.epoch) return false;
    return node.epoch < floor.epoch || floor.removed;
  }

  #recordNewEpoch(node: NodeId, out: TableEffects): void {
    if (node.epoch <= (this.#latestEpochs.get(node.name)?.epoch ?? 0)) return;
    this.#latestEpochs.set(node.name, { epoch: node.epoch, removed: false });
    for (const [name, table] of this.#tables) {
      const replica = table.replicas.get(node.name);
      if (replica !== undefined && replica.node.epoch < node.epoch) this.#dropReplica(name, replica.node, out);
    }
  }

  #dropReplica(name: string, node: NodeId, out: TableEffects): void {
    const replica = this.findReplica(name, node);
    if (replica === undefined) return;
    this.#table(name).replicas.delete(node.name);
    out.changed(name, { kind: 'gone', node: replica.node });
  }

  #findLinkOf(node: NodeId): LinkState | undefined {
    for (const link of this.#links.values()) if (isSameNode(link.node, node)) return link;
    return undefined;
  }

  #table(name: string): Table {
    const table = this.#tables.get(name);
    assert(table !== undefined, `an open table ${name}`);
    return table;
  }
}

/** A reader's response: acknowledge the revision (`held`), request changes (`pull`), or request a snapshot (`full`). */
type ReaderResponse = 'held' | 'pull' | 'full';

const responsePriority: Readonly<Record<ReaderResponse, number>> = { held: 0, pull: 1, full: 2 };

interface Pull {
  readonly revision: number;
  readonly full: boolean;
}

/** The newest known epoch of a name, and whether the membership removed it. Parts of older epochs are refused. */
interface LatestEpoch {
  readonly epoch: number;
  readonly removed: boolean;
}

interface Table {
  readonly part: OwnPart;
  readonly replicas: Map<string, Replica>;
}

interface LinkState {
  readonly id: number;
  readonly node: TablePeer;
  /** The peer's position in this node's part of each table that it has pulled. */
  readonly cursors: Map<string, ReaderCursor>;
  /** The response that is waiting for credit, by table. */
  readonly pendingResponses: Map<string, ReaderResponse>;
  /** Pull requests for tables that are not open on this node yet. */
  readonly pullsBeforeOpen: Map<string, Pull>;
  /** For each table, the revision from which this node has already pulled again after a gap. */
  readonly repulledRevisions: Map<string, number>;
  /** True once the peer has opened its channel, so that this node can pull its rows. */
  isPeerChannelOpen: boolean;
  /** For each table whose replica is behind a gossiped digest: the replica's revision, and when that was first seen. */
  readonly behindSince: Map<string, { readonly revision: number; readonly since: MonotonicMs }>;
}

function createReplicaListener(table: string, out: TableEffects): ReplicaListener {
  return {
    set: (node, key, value) => out.changed(table, { kind: 'set', node, key, value }),
    removed: (node, key) => out.changed(table, { kind: 'removed', node, key }),
  };
}
