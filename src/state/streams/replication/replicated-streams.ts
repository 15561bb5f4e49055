import type { CancelTimer } from '../../../base/clock.ts';
import { atGrid } from '../../../base/time/grid.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import { waitUntil } from '../../../base/time/waiting.ts';
import type { StateChange } from '../../../io/storage/state-store.ts';
import type { StreamDefinition } from '../api.ts';
import { checkSameDefinition } from '../definition.ts';
import { fromStoredDefinition } from '../definition.ts';
import type { AdoptedStream, ReplicatedStreamManager } from '../stream-context.ts';
import type { ReplicationParts } from './replication-context.ts';
import type {
  CheckedRange,
  ReplicationPeer,
  ReplicationRequest,
  ReplicationStart,
  ReplicationUpdate,
  DiskRequest,
  DropResponse,
  HeldRecords,
  ReplicaStatus,
  MergeOffer,
  RangeRequest,
  RecordingEnd,
  Removal,
  StandbyRequest,
  StatusRequest,
  StreamMetadata,
} from './replication-peer.ts';
import { heldTable } from '../opening/stream-rows.ts';
import { bytesToHeldRow, type HeldRow } from './held-stream.ts';
import { InheritedReplication } from './inherited-replication.ts';
import { PartitionSpread } from './partition-spread.ts';
import { RemovedStreams } from './removed-streams.ts';
import { StreamReplica } from './stream-replica.ts';
import { StrictEntry } from './strict-entry.ts';

/**
 * Interval at which each replica checks its role (leader, follower or waiting) and retries failed steps. One timer
 * serves all streams, and runs only while there are any.
 */
const checkIntervalMs = 250;
/** How long `create` waits for the leader of a stream that already exists. */
const leaderWaitMs = 9000;
/** How long a stopping node stays a replica while its replacements catch up. */
const leaveTimeoutMs = 10_000;
/**
 * How long a stopping node waits for consumer members to settle their events. It is short, because no new events are
 * delivered meanwhile.
 */
const settleMsMax = 3000;
/**
 * How long `open` waits for the directory to name the caller as the leader. The request of a new leader can overtake
 * its announcement in the directory.
 */
const announceWaitMs = 500;

/**
 * All replicated streams of which this node has records, with one `StreamReplica` for each. `LocalStreams` calls it to
 * create, redefine and remove streams, and other nodes call it as their `ReplicationPeer`. It routes each call to the
 * right replica, which makes the decisions.
 *
 * `start` loads the replicas from the state store, and deletes those of removed streams. From then on, one timer lets
 * each replica check its role, rebalances partitions and scans for corruption. Changes in the directory trigger the
 * role check too.
 *
 * `stop` first announces that the node is leaving, and waits for other nodes to replace it. No new replica is accepted
 * from then on. There is at most one replica per stream name.
 */
export class ReplicatedStreams implements ReplicationPeer, ReplicatedStreamManager {
  readonly #parts: ReplicationParts;
  readonly #replicas = new Map<string, StreamReplica>();
  readonly #removed: RemovedStreams;
  readonly #partitionSpread: PartitionSpread;
  #cancelTimer: CancelTimer | undefined;
  #unlisten: readonly Unlisten[] = [];
  #inheritedReplication: InheritedReplication | undefined;
  #isStopping = false;
  /** True while a step of the background check for corruption runs. */
  #isChecking = false;

  constructor(parts: ReplicationParts) {
    this.#parts = parts;
    this.#removed = new RemovedStreams(parts);
    this.#partitionSpread = new PartitionSpread(parts);
  }

  async start(): Promise<void> {
    const { store, directory, replicationOption } = this.#parts;
    for (const [stream, bytes] of store.table(heldTable).entries()) this.#add(bytesToHeldRow(stream, bytes));
    const removed = [...this.#replicas.values()].filter(({ row }) => this.#removed.has(row.id));
    // A failed deletion is reported and retried by `ClosedStreams`.
    await Promise.allSettled(removed.map((replica) => replica.discard()));
    this.#unlisten = [
      directory.listen((stream) => void this.#replicas.get(stream)?.checkRole()),
      directory.listenToNodes(() => this.#checkRoles()),
    ];
    // Announce that this node can store replicas.
    directory.offerData({ copies: replicationOption, isLeaving: false });
    if (replicationOption !== undefined) this.#inheritedReplication = new InheritedReplication(this.#parts);
    // Do not wait for strict streams. They need the registry, whose majority may be waiting for this node to start.
    const replicas = [...this.#replicas.values()].filter(({ row }) => row.definition.strict !== true);
    await Promise.all(replicas.map((replica) => replica.checkRole()));
  }

  /**
   * Hands over and closes all replicas. `drainMs` limits the wait for the programs of consumers to finish their events.
   * It is the node's whole `drain` option, not the part that the shutdown has left, because deliveries stop only here.
   */
  async stop(drainMs = 0): Promise<void> {
    this.#isStopping = true;
    this.#inheritedReplication?.stop();
    // Both waits share one deadline, so that enough of the shutdown time remains for the handover.
    const untilMs = this.#parts.clock.now() + leaveTimeoutMs;
    await this.#waitForReplacements();
    const waitMs = Math.min(settleMsMax, drainMs, untilMs - this.#parts.clock.now());
    await this.#parts.local.finishDeliveries(waitMs);
    for (const unlisten of this.#unlisten) unlisten();
    this.#parts.directory.offerData(undefined);
    const results = await Promise.allSettled(Array.from(this.#replicas.values(), (replica) => replica.stop()));
    this.#cancelTimer?.();
    this.#removed.stop();
    const failed = results.find((result) => result.status === 'rejected');
    if (failed !== undefined) throw failed.reason;
  }

  has(stream: string): boolean {
    return this.#replicas.has(stream);
  }

  isRemoved(id: string): boolean {
    return this.#removed.has(id);
  }

  /** Makes this node the leader of a new stream. If the stream exists, resolves when it has a leader. */
  async create(stream: string, definition: StreamDefinition): Promise<void> {
    const existing = this.#replicas.get(stream);
    if (existing !== undefined) {
      checkSameDefinition(stream, existing.row.definition, definition);
      if (await this.#waitForLeader(stream)) return;
      throw new ClusterError('unavailable', `stream ${stream} exists, but it has no leader yet`);
    }
    const { newId, clock, dataNodes } = this.#parts;
    const replica = this.#addNew({ stream, id: newId(), definition, createdMs: clock.wallMs() });
    try {
      await replica.create();
    } catch (error) {
      if (isRegisteredByOther(error) && (await this.#waitForLeader(stream))) return;
      throw error;
    }
    // Wait for the first confirmation. The stream exists even if no follower catches up in time, which the log and
    // `info` report.
    if (dataNodes().length > 0) await Promise.allSettled([replica.leader?.confirmations.wait(1, 0)]);
  }

  /**
   * Converts an unreplicated stream of this node into a replicated one. `release` closes the stream, and returns the
   * state changes to store with its new row. In that row, `holder` is the replica's id, and `terms` lists the periods
   * with one leader (`home`) and the same followers.
   */
  async adopt(metadata: AdoptedStream, release: () => Promise<readonly StateChange[]>): Promise<void> {
    const { self, newId } = this.#parts;
    // The existing records form the first term.
    const terms = [{ id: newId(), number: 0, first: 1, home: self }];
    const row: HeldRow = { format: 2, ...metadata, holder: newId(), terms, isGrowing: true };
    // Write to the registry first, so that the stream stays unchanged if the registry is unreachable.
    if (metadata.definition.strict === true) await new StrictEntry(metadata.stream, this.#parts).listAlone(row);
    if (this.#isStopping || this.#replicas.has(metadata.stream)) throw this.#busyError(metadata.stream);
    await this.#add(row).adopt(async (held) => {
      try {
        await held.save({}, await release());
      } catch (error) {
        // If the new row is already in memory, the replica must stay. Its takeover writes the row again, and reports
        // the error if the disk still fails.
        if (this.#parts.store.table(heldTable).has(metadata.stream)) return;
        this.#replicas.delete(metadata.stream);
        throw error;
      }
    });
  }

  async redefine(stream: string, definition: StreamDefinition): Promise<void> {
    await this.#find(stream).redefine(definition);
  }

  /**
   * Removes a stream on all nodes. A node that does not respond learns of the removal when it next queries the others
   * for a leader.
   */
  async remove(stream: string): Promise<void> {
    const replica = this.#find(stream);
    // An *orphan* has no leader, and cannot get one on this node.
    if (replica.leader === undefined && !(await replica.isOrphan())) {
      throw new ClusterError('unavailable', `node ${this.#parts.self} is not the leader of stream ${stream}`);
    }
    await this.#removed.announce(replica.row, replica.remove());
  }

  /**
   * Reports this node's replica to another one. `resigning` names a follower that has lost files, and must be dropped.
   */
  status({ stream, id, resigning }: StatusRequest): Promise<ReplicaStatus> {
    if (resigning !== undefined) this.#replicas.get(stream)?.leader?.replicaSet.dropCorrupt(resigning);
    const tombstone = this.#removed.find(id);
    if (tombstone !== undefined) return Promise.resolve({ kind: 'removed', ...tombstone });
    return Promise.resolve(this.#replicas.get(stream)?.status() ?? { kind: 'none' });
  }

  /** Called by a leader to begin a replication session with this node, which creates its replica if it has none. */
  async open(request: ReplicationRequest): Promise<ReplicationStart> {
    const { stream, id, createdMs, home: leader } = request;
    const definition = fromStoredDefinition(request.definition);
    const { clock, directory } = this.#parts;
    const isKnown = (): boolean => directory.find(stream)?.home === leader;
    await waitUntil(clock, announceWaitMs, isKnown, (done) => directory.listen(done));
    if (this.#removed.notifyIfRemoved(leader, stream, id)) throw this.#busyError(stream);
    const replica = this.#replicas.get(stream) ?? this.#addNew({ stream, id, definition, createdMs });
    return replica.follow({ ...request, definition });
  }

  async update(update: ReplicationUpdate): Promise<void> {
    await this.#find(update.stream).update(update);
  }

  async merge(offer: MergeOffer): Promise<void> {
    const { leader } = this.#find(offer.stream);
    if (leader === undefined) throw new ClusterError('unavailable', `stream ${offer.stream} has changed its leader`);
    await leader.merge(offer);
  }

  /** `standBy` and `endRecording` are the follower's steps in taking over the recording of the stream's topics. */
  async standBy(request: StandbyRequest): Promise<void> {
    await this.#find(request.stream).standBy(request);
  }

  async endRecording(end: RecordingEnd): Promise<void> {
    await this.#find(end.stream).endRecording(end);
  }

  async read(request: RangeRequest): Promise<HeldRecords> {
    return this.#find(request.stream, request.id).read(request);
  }

  async check(request: RangeRequest): Promise<CheckedRange> {
    return this.#find(request.stream, request.id).check(request);
  }

  async tryDisk({ stream, id, needsRoom: needsSpace }: DiskRequest): Promise<void> {
    await this.#find(stream, id).tryDisk(needsSpace === true);
  }

  /** Called by the node that removes a stream. Stores a tombstone, and deletes the local replica. */
  async drop(removal: Removal): Promise<DropResponse> {
    const { stream, id } = removal;
    const replica = this.#replicas.get(stream);
    this.#removed.add(removal);
    if (replica?.row.id === id) {
      if (replica.leader !== undefined) {
        this.#parts.logger.warn('another node has removed a stream, so its leader deletes it too', { stream });
      }
      await replica.remove(removal);
    }
    return this.#removed.createDropResponse({ stream, id });
  }

  /** Tells this node of a removal that it missed. Its replica stays if the stream has been used since. */
  async dropLate(removal: Removal): Promise<void> {
    const { stream, id } = removal;
    if (await this.#find(stream, id).removeLate(removal)) {
      this.#parts.logger.warn('another node has removed a stream, so its leader deletes it too', { stream });
    }
  }

  #waitForLeader(stream: string): Promise<boolean> {
    const { clock, directory } = this.#parts;
    const hasLeader = (): boolean => directory.find(stream)?.present === true;
    return waitUntil(clock, leaderWaitMs, hasLeader, (done) => directory.listen(done));
  }

  #find(stream: string, id?: string): StreamReplica {
    const replica = this.#replicas.get(stream);
    if (replica !== undefined && (id === undefined || id === replica.row.id)) return replica;
    throw new ClusterError('unavailable', `node ${this.#parts.self} has no replica of stream ${stream}`);
  }

  #addNew(metadata: StreamMetadata): StreamReplica {
    const { local, newId } = this.#parts;
    if (this.#isStopping || local.usesLog(metadata.stream)) throw this.#busyError(metadata.stream);
    return this.#add({ format: 2, ...metadata, holder: newId(), terms: [] });
  }

  #busyError(stream: string): ClusterError {
    return new ClusterError('unavailable', `node ${this.#parts.self} cannot keep a replica of stream ${stream} now`);
  }

  /**
   * Announces that this node is leaving, and waits until no stream needs it, so that no receipt has to wait for a new
   * follower.
   */
  async #waitForReplacements(): Promise<void> {
    const { clock, directory, replicationOption } = this.#parts;
    directory.offerData({ copies: replicationOption, isLeaving: true });
    for (const replica of this.#replicas.values()) replica.leader?.replicaSet.prepareToLeave();
    const isReplaced = (): boolean => ![...this.#replicas.values()].some(({ isNeeded }) => isNeeded);
    await waitUntil(
      clock,
      leaveTimeoutMs,
      isReplaced,
      (done) => directory.listen(done),
      (done) => directory.listenToNodes(done),
    );
  }

  #checkRoles(): void {
    for (const replica of this.#replicas.values()) void replica.checkRole();
  }

  #add(row: HeldRow): StreamReplica {
    const replica = new StreamReplica(row, this.#parts, this.#removed, () => this.#replicas.delete(row.stream));
    this.#replicas.set(row.stream, replica);
    this.#scheduleCheck();
    return replica;
  }

  #scheduleCheck(): void {
    const { clock } = this.#parts;
    this.#cancelTimer ??= atGrid(clock, checkIntervalMs, () => {
      this.#cancelTimer = undefined;
      if ([...this.#replicas.values()].some(({ row }) => row.definition.strict === true)) this.#parts.degraded.check();
      this.#checkRoles();
      if (!this.#isStopping) this.#partitionSpread.check(this.#replicas);
      void this.#checkForCorruption();
      if (this.#replicas.size > 0) this.#scheduleCheck();
    });
  }

  /** Checks one part of one stream at a time, so that the load does not grow with the number of streams. */
  async #checkForCorruption(): Promise<void> {
    if (this.#isChecking || this.#isStopping) return;
    this.#isChecking = true;
    await [...this.#replicas.values()].find(({ backgroundCheck }) => backgroundCheck.isDue)?.backgroundCheck.step();
    this.#isChecking = false;
  }
}

/** True if another node has registered the same strict stream in the registry first. */
function isRegisteredByOther(error: unknown): boolean {
  return readField(error, 'code') === 'conflict' || readField(readField(error, 'details'), 'home') !== undefined;
}
