import { ClusterError } from '../../../base/errors.ts';
import { expectedAtStop } from '../../../base/expected-at-stop.ts';
import { isTransient } from '../../../base/failures.ts';
import { findTerm, replicasOfTerm, type Term } from '../machine/term-history.ts';
import type { HostedStream } from '../hosted-stream.ts';
import type { FollowerNames } from '../stream-directory.ts';
import { Confirmations } from './confirmations.ts';
import { ConfirmedLog } from './confirmed-log.ts';
import { ConfirmedState } from './confirmed-state.ts';
import type { ReplicationParts } from './replication-context.ts';
import type { MergeOffer } from './replication-peer.ts';
import { ReplicaSet } from './replica-set.ts';
import { DiskMonitor, isDiskFull } from './disk-monitor.ts';
import type { HeldStream } from './held-stream.ts';
import { OwnLog } from './own-log.ts';
import { handOverRecording, type Standby } from './recording-handover.ts';
import { StreamMerger } from './stream-merger.ts';
import type { StrictEntry } from './strict-entry.ts';

/** For this time, all appends that a full disk refuses share one query of the followers. */
const spaceQueryMs = 500;
/**
 * How long a `StreamMerger` stays in memory after its last use. It indexes the stream's records, to find those of a
 * returning replica that are missing here.
 */
const mergerIdleMs = 60_000;
/** Interval at which the leader of a strict stream checks that the registry still names it. */
const registryCheckMs = 10_000;
/** Interval of the registry check for a degraded leader, which hands over as soon as the registry responds. */
const degradedCheckMs = 500;
/** Interval at which a leader stores how far its records are confirmed, if that has changed. */
const markIntervalMs = 5000;

/**
 * Runs a replicated stream while this node is its leader. `StreamReplica` creates one per takeover, calls `start`, then
 * `tick` periodically, and finally `stop`. It is never reused.
 *
 * It hosts the stream in `LocalStreams` on a `ConfirmedLog`, so that writers and readers see only _confirmed_ records,
 * which all in-sync replicas have. `ReplicaSet` does the replication. The leader announces its followers and its
 * _term_, the current period with these followers, in the directory. It also appends the records that only a returning
 * replica has (`merge`), and watches its own disk.
 *
 * A _strict_ stream must never have two leaders, so its leader is also named in the registry, and is _deposed_ once the
 * registry names another one.
 *
 * It never steps down by itself. It sets `mustStepDown` when it is deposed, its start or its disk has failed, or a
 * follower should lead instead, and `StreamReplica` then ends it. After `stop`, nothing more is confirmed.
 */
export class ReplicatedLeader {
  readonly confirmations: Confirmations;
  readonly replicaSet: ReplicaSet;
  /** This node's storage of the stream. Its `row` has the stored metadata. */
  readonly #held: HeldStream;
  readonly #parts: ReplicationParts;
  readonly #state: ConfirmedState;
  readonly #diskMonitor: DiskMonitor;
  #log: ConfirmedLog | undefined;
  #hosted: HostedStream | undefined;
  #merger: StreamMerger | undefined;
  #lastMergeAtMs = 0;
  /**
   * The end of the records that `merge` has appended while no follower could confirm them. They count as confirmed
   * anyway, because the replica that submitted them has deleted its own.
   */
  #mergedEnd = 0;
  #registryCheckedAtMs: number;
  #confirmedSavedAtMs: number;
  #isProbingFollowers = false;
  #hasStartFailed = false;
  /** A follower that could store a change while the local disk was full or hanging. */
  #healthyFollower: string | undefined;
  /** The latest query of the followers for free space. */
  #spaceQuery: { readonly atMs: number; readonly results: Promise<readonly boolean[]> } | undefined;
  /** The term and followers last announced in the directory, as JSON, so that an unchanged claim is not repeated. */
  #lastAnnounced = '';

  constructor(held: HeldStream, term: Term, strict: StrictEntry | undefined, parts: ReplicationParts) {
    this.#held = held;
    this.#parts = parts;
    this.confirmations = new Confirmations(held.row.stream, parts.clock, () => this.#wake());
    this.#diskMonitor = new DiskMonitor(parts.clock);
    this.#state = new ConfirmedState(parts.store, this.confirmations, this.#diskMonitor);
    const leader = { held, firstTerm: term, strict, state: this.#state, confirmations: this.confirmations };
    this.replicaSet = new ReplicaSet({ ...leader, onChange: () => this.#announce() }, parts);
    this.#registryCheckedAtMs = parts.clock.now();
    this.#confirmedSavedAtMs = parts.clock.now();
  }

  /** The follower that is first in line to take over. */
  get copy(): string | undefined {
    return this.replicaSet.inSync.names[0];
  }

  /**
   * The followers as they are announced to other nodes. `copies` lists those in sync. `copy` is set only if the stream
   * is fully replicated: it is the first follower, or this node if the stream needs none.
   */
  get followerNames(): FollowerNames {
    const { names } = this.replicaSet.inSync;
    return { copy: this.replicaSet.isFullyReplicated ? (names[0] ?? this.#parts.self) : undefined, copies: names };
  }

  /** True if the local disk has failed, is full, hangs or has lost files, and a follower can take over. */
  get mustHandOver(): boolean {
    const hasFailed = this.#log?.hasFailed === true || this.#held.hasMissingFiles;
    return this.#electable.some((name) => hasFailed || name === this.#healthyFollower);
  }

  get isDiskHanging(): boolean {
    return this.#diskMonitor.isHanging;
  }

  /** The time until which this leader has recorded the topics of the stream, or `undefined` if it records none. */
  get recordedUntilMs(): number | undefined {
    return this.#hosted?.recorder?.recordedUntilMs;
  }

  /** True if this node must step down: its start has failed, it is deposed, or a follower should lead instead. */
  get mustStepDown(): boolean {
    return (
      this.#hasStartFailed || this.replicaSet.inSync.isDeposed || this.mustHandOver || this.#nextLeader !== undefined
    );
  }

  /**
   * Starts serving the stream immediately. Receipts and readers wait for the first confirmation. `standby` has the
   * events that this node has buffered during a handover, if there was one.
   */
  async start(standby: Standby | undefined): Promise<void> {
    const { row } = this.#held;
    const { confirmations } = this;
    const log = new ConfirmedLog(this.#held, confirmations, this.#diskMonitor);
    this.#log = log;
    const hosting = this.#parts.local.host(row.stream, row.definition, {
      log,
      repairAwaitingLog: { read: (from) => log.readWaitingForRepair(from) },
      localLog: new OwnLog(this.#held, this.#diskMonitor),
      state: this.#state,
      replicaCount: () => confirmations.replicaCount,
      inSyncFollowers: () => this.replicaSet.inSync.names,
      isStranded: () => this.replicaSet.policy.isStranded,
      checkLeader: () => this.replicaSet.inSync.checkLeader(),
      hasSuccessorForFullDisk: () => this.#hasSuccessorForFullDisk(),
      isImpaired: () =>
        this.replicaSet.inSync.state === 'stale' ||
        this.#diskMonitor.isHanging ||
        this.replicaSet.policy.isLeaderAvoided,
      isNew: row.terms.length === 1,
      stoppedMs: row.recorded?.next === this.#held.log.end ? row.recorded.untilMs : undefined,
      findEarlyFeed: () => (standby?.isEnded === false ? standby : undefined),
    });
    try {
      this.#hosted = await hosting;
    } finally {
      this.#hasStartFailed = this.#hosted === undefined;
    }
    this.#announce();
    this.replicaSet.tick();
  }

  tick(): void {
    this.confirmations.expire();
    if (this.#parts.clock.now() - this.#lastMergeAtMs > mergerIdleMs) this.#setMerger(undefined);
    if (this.#diskMonitor.isBlocked && !this.#isProbingFollowers) void this.#probeFollowers();
    // The leader is *avoided* while its node is degraded, for example by a slow disk.
    const checkMs = this.replicaSet.policy.isLeaderAvoided ? degradedCheckMs : registryCheckMs;
    if (this.#parts.clock.now() - this.#registryCheckedAtMs > checkMs) void this.#checkRegistryEntry();
    if (this.#parts.clock.now() - this.#confirmedSavedAtMs > markIntervalMs) this.#saveConfirmedMark();
    if (this.#hosted === undefined) return;
    if (!this.mustHandOver) this.#healthyFollower = undefined;
    this.#hosted.recorder?.writeDeferredGap();
    this.replicaSet.tick();
    this.#announce();
  }

  /** Awaits an operation of the local disk, so that `tick` notices if it hangs. That also works after `stop`. */
  watchDisk(work: Promise<void>): Promise<void> {
    return this.#diskMonitor.watch(work);
  }

  /** Lets the follower record the topics of the stream from now on. Never rejects. */
  async handOverRecording(follower = this.copy): Promise<void> {
    if (this.#hosted === undefined || follower === undefined) return;
    try {
      await handOverRecording(this.#hosted, follower, this.#parts);
    } catch (error) {
      const text = 'the replica of a stream has not taken over the recording, so the stream will show a gap';
      // The follower may be stopping too. Readers learn of the loss from the gap.
      this.#parts.logger.warn(text, expectedAtStop({ stream: this.#held.row.stream, error }, isTransient(error)));
    }
  }

  /** Rejects new work, and resolves when the pending writes are confirmed or have failed. */
  async drain(reason: ClusterError): Promise<void> {
    await this.#hosted?.finishDeliveries(0);
    this.#hosted?.retire(reason);
    if (this.replicaSet.inSync.state === 'stale') return;
    // Errors are ignored here, because the writers get them.
    await Promise.allSettled([this.#hosted?.leader.stored(), this.#state.stored()]);
  }

  /** If the stream should move to a particular follower, drains it and resolves with that follower. */
  async prepareHandover(): Promise<string | undefined> {
    const nextLeader = this.#nextLeader;
    const { isDeposed } = this.replicaSet.inSync;
    const { self, directory } = this.#parts;
    const { stream } = this.#held.row;
    if (nextLeader === undefined || isDeposed || this.mustHandOver || directory.find(stream)?.home !== self) {
      return undefined;
    }
    if (nextLeader === this.replicaSet.policy.handoverTarget) await this.handOverRecording(nextLeader);
    await this.drain(this.#movedError());
    return nextLeader;
  }

  stop(error: ClusterError): void {
    this.#saveConfirmedMark();
    this.confirmations.end();
    this.#parts.local.unhost(this.#held.row.stream, error);
    this.replicaSet.close();
  }

  /**
   * Appends those records of a returning replica that the stream does not have yet. Resolves when the sender may delete
   * them.
   */
  async merge({ term, fork, terms, consumers, batches }: MergeOffer): Promise<void> {
    const hosted = this.#hosted;
    const { log, row } = this.#held;
    if (hosted === undefined || !row.terms.some(({ id }) => id === term)) throw this.#movedError();
    this.#lastMergeAtMs = this.#parts.clock.now();
    const currentMerger = this.#merger;
    // `fork` is the first sequence at which the two logs differ. A merger can be reused if its index starts no later.
    const merger =
      currentMerger !== undefined && currentMerger.fork <= fork
        ? currentMerger
        : new StreamMerger(log, fork, hosted.leader.indexOwner);
    this.#setMerger(merger);
    try {
      await merger.ready;
      if (this.#merger !== merger) throw new ClusterError('overloaded', `stream ${row.stream} runs another merge`);
      for (const [name, settings] of consumers) await hosted.adoptConsumer(name, settings);
      merger.addTerms(this.#held.row.terms, log.next);
      for (const batch of batches) {
        if (batch.kind === 'records') for (const part of merger.select(batch, terms)) hosted.writeMerged(part);
        else if (batch.reason === 'damaged') hosted.writeLost(row.id, batch.next - batch.first);
      }
      await log.stored('synced');
    } catch (error) {
      // Discard the merger, because it may have indexed records that were not stored.
      if (this.#merger === merger) this.#setMerger(undefined);
      throw error;
    }
    const { end } = log;
    await this.replicaSet.confirmMerged();
    if (this.confirmations.next < end) await this.#markMergedAsConfirmed(end);
  }

  /**
   * Stores that the merged records are confirmed, although no follower has them yet. Their sender deletes them next,
   * which leaves this node with the only instance. If this node were replaced as the leader now, it would truncate them
   * as unconfirmed when it rejoins. With the stored mark, it submits them to the new leader instead.
   */
  async #markMergedAsConfirmed(end: number): Promise<void> {
    const next = (this.#mergedEnd = Math.max(this.#mergedEnd, end));
    const term = findTerm(this.#held.row.terms, next - 1)?.id;
    if (term !== undefined) await this.#held.save({ confirmed: { term, next } });
  }

  /** The follower to hand over to, by the most urgent reason: work that needs the leader, and then speed or balance. */
  get #nextLeader(): string | undefined {
    return this.replicaSet.policy.preferredLeader ?? this.replicaSet.policy.handoverTarget;
  }

  /**
   * The nodes that could take over. These are normally the in-sync followers, but a new leader with a bad disk cannot
   * bring any follower in sync. Until its first confirmation, the earlier replicas of a strict stream still have every
   * record, so they qualify, and the registry decides among them.
   */
  get #electable(): readonly string[] {
    const { names } = this.replicaSet.inSync;
    const { definition, terms } = this.#held.row;
    if (names.length > 0 || definition.strict !== true || this.confirmations.next > 0) return names;
    const last = terms.findLast(({ copy }) => copy !== undefined);
    return last === undefined ? [] : replicasOfTerm(last).filter((name) => name !== this.#parts.self);
  }

  /**
   * Searches for a follower whose disk works. If there is none, the stream stays here, because nobody could read it
   * without a leader.
   */
  async #probeFollowers(): Promise<void> {
    const { stream, id } = this.#held.row;
    this.#isProbingFollowers = true;
    for (const name of this.#findSuccessorsForBadDisk()) {
      try {
        await this.#parts.peer(name).tryDisk({ stream, id });
        // Check again: after a pause of this process, the disk only seemed to hang.
        if (this.#diskMonitor.isBlocked) this.#healthyFollower = name;
        break;
      } catch (error) {
        this.#parts.logger.debug('a stream cannot move to its replica', { stream, error });
      }
    }
    this.#diskMonitor.reset();
    this.#isProbingFollowers = false;
  }

  /** True if the local disk is full, and a follower with free space can take over. */
  async #hasSuccessorForFullDisk(): Promise<boolean> {
    if (!(await isDiskFull(this.#parts.readHeadroom))) return false;
    const nowMs = this.#parts.clock.now();
    if (this.#spaceQuery === undefined || nowMs - this.#spaceQuery.atMs >= spaceQueryMs) {
      const queries = this.#findSuccessorsForBadDisk().map((name) => this.#hasSpace(name));
      this.#spaceQuery = { atMs: nowMs, results: Promise.all(queries) };
    }
    return (await this.#spaceQuery.results).includes(true);
  }

  async #hasSpace(node: string): Promise<boolean> {
    const { stream, id } = this.#held.row;
    try {
      await this.#parts.peer(node).tryDisk({ stream, id, needsRoom: true });
      return true;
    } catch (error) {
      this.#parts.logger.debug('a stream cannot move to its replica', { stream, error });
      return false;
    }
  }

  /**
   * The nodes to which a disk problem may move the stream. If this node has work that only the leader can do, such as
   * sending the queue of a bridge, only nodes with the same work qualify. On any other node the queue would never be
   * sent, and so would never shrink. If the local disk hangs, any electable node will do.
   */
  #findSuccessorsForBadDisk(): readonly string[] {
    const { directory } = this.#parts;
    const { stream } = this.#held.row;
    if (this.#diskMonitor.isHanging || !directory.isPreferredLeader(stream)) return this.#electable;
    const eligible = directory.findPreferredLeaders(stream);
    return this.#electable.filter((name) => eligible.includes(name));
  }

  /**
   * Checks that the registry still names this leader. This also detects a registry that was recreated and has lost the
   * entry. The leader then steps down, and the election registers the stream again. That must happen early, while all
   * replicas are online: without an entry, no replica takes over while another one that may have records is missing.
   */
  async #checkRegistryEntry(): Promise<void> {
    this.#registryCheckedAtMs = this.#parts.clock.now();
    if (this.copy !== undefined) await this.replicaSet.inSync.checkRegistry();
  }

  /** Stores how far the records are confirmed, unless that is unchanged or would lower the mark of merged records. */
  #saveConfirmedMark(): void {
    this.#confirmedSavedAtMs = this.#parts.clock.now();
    const { next, isEnded } = this.confirmations;
    const { terms, confirmed } = this.#held.row;
    const term = findTerm(terms, next - 1)?.id;
    const isMarked = next < this.#mergedEnd || (term === confirmed?.term && next === confirmed?.next);
    if (isEnded || term === undefined || isMarked) return;
    void this.#held.markConfirmed({ term, next });
  }

  #setMerger(merger: StreamMerger | undefined): void {
    if (this.#merger !== merger) this.#merger?.ids.release();
    this.#merger = merger;
    this.#hosted?.leader.watch(merger);
  }

  #wake(): void {
    if (this.#hosted !== undefined) this.replicaSet.wake();
  }

  #announce(): void {
    const { stream, definition, createdMs } = this.#held.row;
    const changing = { term: this.replicaSet.inSync.termNumber, ...this.followerNames };
    const text = JSON.stringify(changing);
    if (this.confirmations.isEnded || text === this.#lastAnnounced) return;
    this.#lastAnnounced = text;
    this.#parts.directory.claim(stream, { definition, createdMs, ...changing });
  }

  #movedError(): ClusterError {
    return new ClusterError('unavailable', `stream ${this.#held.row.stream} has changed its leader`);
  }
}
