import { invariant } from '../../../base/assert.ts';
import { ClusterError } from '../../../base/errors.ts';
import { classifyFailure } from '../../../base/failures.ts';
import { firstRetainedOf } from '../../../io/storage/hidden-records.ts';
import { addTerm, findFork, restoreLostTerms, type Candidate } from '../machine/term-history.ts';
import type { StreamDefinition } from '../api.ts';
import { partitionOf } from '../replication-settings.ts';
import { isSpare, type StreamPlace } from '../stream-directory.ts';
import { ReplicatedLeader } from './replicated-leader.ts';
import { type ReplicationParts, updateBytes } from './replication-context.ts';
import type {
  CheckedRange,
  ReplicationRequest,
  ReplicationStart,
  ReplicationUpdate,
  HeldRecords,
  ReplicaStatus,
  LeaderStatus,
  RecordingEnd,
  Removal,
  RemovalNote,
  StandbyRequest,
} from './replication-peer.ts';
import { idleMs } from './replication-policy.ts';
import type { SequenceRange } from './corruption.ts';
import { BackgroundCheck, SuccessorCheck } from './corruption-checks.ts';
import { isDiskError, isDiskFull } from './disk-monitor.ts';
import { rowChangesForDefinition, type HeldRow, HeldStream } from './held-stream.ts';
import { logDisagreement } from './log-disagreement.ts';
import { queryOtherReplicas } from './other-replicas.ts';
import { Standby } from './recording-handover.ts';
import { selectBestTombstones, type RemovedStreams } from './removed-streams.ts';
import { isNextLeader, isReplaceableFollower, mayMissRecords, shouldDepose, type Standing } from './standing.ts';
import { type FoundEntry, StrictEntry, type ElectionResult } from './strict-entry.ts';
import { discardTail } from './tail.ts';

/** How long a node that may be missing records waits for the other nodes of its last term before it takes over. */
const partnerWaitMs = 10_000;
/** How long a replica of a strict stream that has all confirmed records still defers to another replica. */
const deferMs = 2000;
/** How long a replica waits for another one to start leading, after that one has written its name to the registry. */
const registeredLeaderWaitMs = 15_000;

/**
 * A follower's session with the leader (`home`) whose updates it accepts. `isNew` is true until the first update is
 * stored.
 */
interface Session {
  readonly id: string;
  readonly home: string;
  isNew: boolean;
}

/**
 * The role of this node in one replicated stream: it runs elections, takes over, follows a leader, and steps down.
 * `ReplicatedStreams` routes the calls of other nodes to it, and calls `checkRole` periodically, which compares the
 * role with the stream directory and corrects it. See docs/internals/replication.md.
 *
 * A _term_ is a period with one leader and the same followers. A record is _confirmed_ when all in-sync replicas have
 * it. A _strict_ stream names its leader and those replicas in a registry entry, so that it never has two leaders.
 *
 * The roles:
 * - *waiting*: the node has records, but neither `#leader` nor `#session`. If the stream has no leader, it queries the
 *   other nodes and may take over. If the stream has enough other replicas, it deletes its files.
 * - *follower*: it stores the updates of `#session`.
 * - *leader*: `#leader` serves the stream, until it is outranked or must hand over.
 * - *ended*: the replica was stopped or deleted, and rejects further steps.
 *
 * Invariants:
 * - *Steps*, which change the role or the files, run one at a time. Only a leader whose redefinition hangs on the disk
 *   resigns during that step.
 * - A leader has no session, and never truncates its log or gives up its files.
 * - A follower rejects updates of earlier sessions, so a deposed leader gets no confirmation.
 * - A follower's log is a prefix of the leader's before a session begins.
 */
export class StreamReplica {
  readonly backgroundCheck: BackgroundCheck;
  readonly #successorCheck: SuccessorCheck;
  /** The local files of the stream: its log, and its stored metadata (`row`). */
  readonly #held: HeldStream;
  readonly #parts: ReplicationParts;
  readonly #registryEntry: StrictEntry;
  readonly #removedStreams: RemovedStreams;
  readonly #onDeleted: () => void;
  /** Set while this node is the leader. */
  #leader: ReplicatedLeader | undefined;
  #session: Session | undefined;
  /** Buffers events while the leader hands the recording of topics over to this node. */
  #standby: Standby | undefined;
  /** Set while `#redefine` replaces `leader`. `reject` fails the caller before that step has ended. */
  #redefinition: { readonly leader: ReplicatedLeader; readonly reject?: (error: ClusterError) => void } | undefined;
  /** Tail of the queue of steps. It never rejects. */
  #steps: Promise<unknown> = Promise.resolve();
  /**
   * Until this time, the node does not take over while another node of its last term is offline, because that node may
   * have more records. The special value 0 means that this node had every confirmed record at its last update, and need
   * not wait.
   */
  #waitsUntilMs: number;
  /** When the last update from a leader was stored. */
  #updatedAtMs = Number.NEGATIVE_INFINITY;
  /** When this node first saw that the stream has no leader. */
  #vacantSinceMs: number | undefined;
  /**
   * True if this node failed as the leader because of its disk, and has stored nothing since. The other replicas must
   * not wait for it.
   */
  #hasDiskFailed = false;
  /**
   * True while the log is being reopened after a disk failure. That may hang and block all steps, so `follow` rejects
   * immediately.
   */
  #isReopeningFailedLog = false;
  /** The node to which this one has handed the stream over. Set until the stream has a leader again. */
  #successor: string | undefined;
  #isCheckingRole = false;
  #isEnded = false;
  #isRemoved = false;
  /** The last logged reason why the stream has no leader, so that it is not logged again. */
  #lastLoggedReason = '';

  constructor(row: HeldRow, parts: ReplicationParts, removed: RemovedStreams, onDeleted: () => void) {
    this.#held = new HeldStream(row, parts);
    this.backgroundCheck = new BackgroundCheck(this.#held, parts);
    this.#successorCheck = new SuccessorCheck(this.#held, parts);
    this.#parts = parts;
    this.#removedStreams = removed;
    this.#onDeleted = onDeleted;
    this.#registryEntry = new StrictEntry(row.stream, parts);
    this.#waitsUntilMs = parts.clock.now() + partnerWaitMs;
  }

  get row(): HeldRow {
    return this.#held.row;
  }

  /** Set while this node is the leader. */
  get leader(): ReplicatedLeader | undefined {
    return this.#leader;
  }

  /**
   * True while a graceful shutdown of this node would make appends wait for a new follower, and another node could
   * still become one beforehand.
   */
  get isNeeded(): boolean {
    return this.#leader?.replicaSet.policy.delaysShutdown ?? isReplaceableFollower(this.row, this.#parts);
  }

  /**
   * Reports this node's role. On the wire, the kind `home` is the leader and `holder` any other replica. The field
   * `holder` is the id of the replica.
   */
  status(): ReplicaStatus {
    const { id, holder: replica, terms } = this.row;
    const [lastTerm, isStopping] = [terms.at(-1)?.number, this.#isEnded];
    if (isStopping || this.#hasDiskFailed) return { kind: 'none', isFailing: true, isStopping, lastTerm };
    const { history, isDamaged, isProven } = this.#held;
    return this.#leader === undefined
      ? { kind: 'holder', id, holder: replica, isDamaged, isProven, successor: this.#successor, ...history }
      : { kind: 'home', id, isStrict: this.#entryIfStrict !== undefined, ...this.#leader.followerNames, ...history };
  }

  /**
   * Reads records for another replica that repairs its log. It bypasses the queue of steps, because a step of this node
   * may be waiting for the caller.
   */
  read(range: SequenceRange): Promise<HeldRecords> {
    return this.#held.read(range);
  }

  /** Reads and repairs the beginning of a range, for an old replica that wants to delete its files. */
  check(range: SequenceRange): Promise<CheckedRange> {
    return this.#held.repairs.check(range, 8 * updateBytes);
  }

  /** Makes this node the first leader. */
  create(): Promise<void> {
    return this.#enqueueStep(async () => {
      await this.#held.save({});
      try {
        await this.#takeOver();
      } catch (error) {
        // The registry may have recorded this node although its response was lost. Keep the replica in that case, so
        // that the next `checkRole` continues.
        const isOutcomeUnknown = error instanceof ClusterError && classifyFailure({ code: error.code }) === 'unknown';
        if (!isOutcomeUnknown && this.row.terms.length === 0) await this.#delete();
        throw error;
      }
    });
  }

  /** Makes this node the leader of a stream that it has hosted without replication so far. */
  adopt(storeRow: (held: HeldStream) => Promise<void>): Promise<void> {
    // Queue this outside `#enqueueStep`, because the log must not be opened before the row is replaced.
    const rowStored = this.#steps.then(() => storeRow(this.#held));
    this.#steps = rowStored.catch(() => void (this.#isEnded = true));
    const hosted = this.#enqueueStep(() => this.#takeOver()).catch((error: unknown) => {
      // The next `checkRole` retries the takeover.
      if (!this.#isEnded && this.#leader === undefined) this.#parts.directory.withdraw(this.row.stream);
      throw error;
    });
    return Promise.all([rowStored, hosted]).then(() => undefined);
  }

  /** Compares the role of this node with the directory, and corrects it. Never rejects: the next call retries. */
  async checkRole(): Promise<void> {
    this.#leader?.tick();
    this.#resignIfRedefinitionHangs();
    const isRoleCorrect = this.#isRoleCorrect();
    if (isRoleCorrect) this.#endVacancy();
    if (isRoleCorrect || this.#isCheckingRole) return;
    this.#isCheckingRole = true;
    try {
      await this.#enqueueStep(() => this.#correctRole());
      this.#lastLoggedReason = '';
    } catch (error) {
      if (!this.#isEnded) {
        this.#lastLoggedReason = logDisagreement(this.row.stream, error, this.#lastLoggedReason, this.#parts);
      }
    }
    this.#isCheckingRole = false;
  }

  /** Serves a leader's `open` call: aligns the log with the leader's, and begins a session. */
  follow({ home: leader, session, ...metadata }: ReplicationRequest): Promise<ReplicationStart> {
    if (this.#isReopeningFailedLog) {
      return Promise.reject(new ClusterError('disk-failed', `the disk of node ${this.#parts.self} hangs`));
    }
    return this.#enqueueStep(async () => {
      const leaderInfo = this.#parts.directory.find(metadata.stream);
      // Refuse unless the directory names the caller as the leader. Also refuse a leader that has created the stream
      // anew without knowing this older one, because that leader must step down.
      if (leaderInfo?.home !== leader || this.#held.isOlderThan(leaderInfo)) throw this.#createRefusalError();
      await this.#stepDown();
      const prefetchedEntry = this.#entryIfStrict?.readAhead();
      if (this.#held.hasMissingFiles || (await this.#align(leader, prefetchedEntry)) === undefined) {
        throw this.#createRefusalError();
      }
      if (!(await this.#held.follow(metadata))) {
        // Both sides of a partition defined the stream, so the local one has another id. `#align` has submitted all its
        // records to the leader, so it can be deleted.
        await this.#delete();
        throw this.#createRefusalError();
      }
      await this.#held.repairTornWrite(leader);
      this.#standby?.stop();
      this.#endVacancy();
      this.#session = { id: session, home: leader, isNew: true };
      const start = { next: this.#held.log.next, holder: this.row.holder, run: this.#held.run };
      return this.#parts.local.owners?.isDiskLow() === true ? { ...start, skipsHidden: true } : start;
    });
  }

  /** Stores an update from the leader. Rejects unless it belongs to the current session. */
  update(update: ReplicationUpdate): Promise<void> {
    return this.#enqueueStep(async () => {
      const session = this.#session;
      // A deposed leader has an earlier session, and must not get a confirmation.
      if (session?.id !== update.session || this.#held.hasMissingFiles) throw this.#createRefusalError();
      invariant(this.#leader === undefined, 'that a leader takes no update of another one');
      await this.#held.apply(update, session.isNew);
      if (update.confirmed !== undefined) void this.#held.markConfirmed(update.confirmed);
      session.isNew = false;
      this.#updatedAtMs = this.#parts.clock.now();
      this.#hasDiskFailed = false;
      this.#waitsUntilMs = this.#held.noteIfComplete() ? 0 : this.#parts.clock.now() + partnerWaitMs;
    });
  }

  /** Resolves if this node's disk accepts a write or, with `needsSpace`, has enough free space to lead the stream. */
  tryDisk(needsSpace: boolean): Promise<void> {
    return this.#enqueueStep(() => (needsSpace ? this.#held.checkSpace() : this.#held.tryWrite()));
  }

  /**
   * Subscribes to the stream's topics and buffers their events, because the leader is about to hand over to this node.
   */
  async standBy(request: StandbyRequest): Promise<void> {
    const { topics } = this.row.definition;
    if (this.#isEnded || this.#session === undefined || topics === undefined) throw this.#createRefusalError();
    this.#standby?.stop();
    const stream = partitionOf(this.row.definition) ?? request.stream;
    this.#standby = new Standby(stream, request.marker, topics, this.#parts);
    await this.#standby.ready();
  }

  /** Completes the handover of the recording: the leader has stored all events that this node will not record. */
  async endRecording(end: RecordingEnd): Promise<void> {
    if (this.#standby?.isEnded !== false) throw this.#createRefusalError();
    await this.#standby.complete(end);
  }

  /**
   * Reopens the stream with a new definition. The leader keeps its claim in the directory meanwhile, so nobody takes
   * over, unless its disk hangs.
   */
  redefine(definition: StreamDefinition): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#enqueueStep(() => this.#redefine(definition, reject)).then(resolve, reject);
    });
  }

  /**
   * True if the stream has no leader and cannot get one here: the local disk is too full for a takeover, or the stream
   * is strict and unknown to the registry.
   */
  async isOrphan(): Promise<boolean> {
    const isStuck =
      (await isDiskFull(this.#parts.readHeadroom)) || (await this.#entryIfStrict?.isUnknown(this.row.id)) === true;
    return isStuck && this.#parts.directory.find(this.row.stream)?.present !== true;
  }

  /**
   * Deletes the stream on this node. Without a `tombstone` from another node, also deletes its registry entry. It does
   * not open the log, because the disk may refuse that.
   */
  remove(tombstone?: RemovalNote): Promise<void> {
    return this.#serialize(async () => (this.#isRemoved ? undefined : this.#remove(tombstone)));
  }

  /** Handles a removal that this node has missed. Resolves with false if the stream continues, because it is in use. */
  removeLate({ id, ...tombstone }: Removal): Promise<boolean> {
    return this.#enqueueStep(async () => {
      if (id !== this.row.id) throw this.#createRefusalError();
      await this.#removeUnlessInUse([tombstone]);
      if (this.#leader !== undefined) await this.#redefine(this.row.definition);
      return this.#isRemoved;
    });
  }

  /** Deletes a removed stream on this node. No other step may be running. */
  discard(tombstone?: RemovalNote): Promise<void> {
    this.#isEnded = this.#isRemoved = true;
    this.#endLeadership(new ClusterError('not-found', `stream ${this.row.stream} was removed`));
    this.#onDeleted();
    this.#removedStreams.addForReplica(this.row, tombstone);
    return this.#parts.local.closed.delete(this.row.stream, this.#held.close());
  }

  /**
   * Shuts down gracefully. A leader hands over its recording and drains, so that a follower can take over immediately.
   */
  async stop(): Promise<void> {
    const error = new ClusterError('unavailable', `node ${this.#parts.self}, the leader of this stream, stops`);
    const recordedUntilMs = this.#leader?.recordedUntilMs;
    await this.#leader?.handOverRecording();
    await this.#leader?.drain(error);
    this.#isEnded = true;
    await this.#steps;
    this.#endLeadership(error);
    if (recordedUntilMs !== undefined) await this.#held.markRecorded(recordedUntilMs);
    await this.#held.markStopped();
    await this.#held.close();
  }

  get #entryIfStrict(): StrictEntry | undefined {
    return this.row.definition.strict === true ? this.#registryEntry : undefined;
  }

  /** Queues a step that needs the log, and opens the log first. Rejects if the replica has ended. */
  #enqueueStep<T>(run: () => Promise<T>): Promise<T> {
    return this.#serialize(async () => {
      this.#checkOpen();
      await this.#held.open();
      return run();
    });
  }

  #serialize<T>(run: () => Promise<T>): Promise<T> {
    const result = this.#steps.then(run);
    // Keep the queue alive. The caller gets the error from `result`.
    this.#steps = result.catch(() => undefined);
    return result;
  }

  async #redefine(definition: StreamDefinition, reject?: (error: ClusterError) => void): Promise<void> {
    const leader = this.#leader;
    if (leader === undefined) throw this.#createRefusalError();
    const error = new ClusterError('unavailable', `stream ${this.row.stream} gets a new definition`);
    const { row } = this;
    const [wasStrict, isStrict] = [row.definition.strict === true, definition.strict === true];
    // Use the registry first, so that the stream stays unchanged if it is unreachable.
    if (isStrict && !wasStrict) await this.#registryEntry.listAlone(row);
    else if (wasStrict && !(await this.#registryEntry.isListed(row))) throw this.#createRefusalError();
    this.#redefinition = { leader, ...(reject && { reject }) };
    try {
      await leader.drain(error);
      this.#checkNotResigned();
      leader.stop(error);
      // A follower that misses the change must not take over.
      if (wasStrict && !isStrict) await this.#registryEntry.listAlone(row);
      await this.#awaitDisk(this.#held.save({ definition, ...rowChangesForDefinition(row, definition) }));
      await this.#takeOver();
    } catch (cause) {
      if (this.#leader === undefined) await this.#reopenAfterResigning();
      else this.#endLeadership(error);
      throw cause;
    } finally {
      this.#redefinition = undefined;
    }
    if (wasStrict && !isStrict) await this.#registryEntry.delete(row.id);
  }

  /** Lets a follower take over from a redefinition whose disk hangs. A step cannot do that, because it would wait too. */
  #resignIfRedefinitionHangs(): void {
    if (this.#redefinition === undefined) return;
    const { leader, reject } = this.#redefinition;
    if (leader !== this.#leader || !leader.isDiskHanging || !leader.mustHandOver) return;
    this.#resign(leader);
    const message = `the disk of node ${this.#parts.self} hangs, so it no longer leads stream ${this.row.stream}; the definition may or may not be stored`;
    reject?.(new ClusterError('link-lost', message));
  }

  /** Awaits disk work of a takeover or a redefinition. The leader that is being replaced, if any, watches it. */
  async #awaitDisk(work: Promise<void>): Promise<void> {
    await (this.#leader?.watchDisk(work) ?? work);
    this.#checkNotResigned();
  }

  /** Ends a redefinition whose leader has resigned, because another node may lead by now. */
  #checkNotResigned(): void {
    if (this.#redefinition !== undefined && this.#leader === undefined) throw this.#createRefusalError();
  }

  /** True if the role of this node matches the directory, so that `checkRole` has nothing to do. */
  #isRoleCorrect(): boolean {
    const { self, directory } = this.#parts;
    const leaderInfo = directory.find(this.row.stream);
    // `present` is true while the leader is online and announces the stream.
    if (leaderInfo?.present !== true) return false;
    const leader = this.#leader;
    if (leader !== undefined) return leaderInfo.home === self && !leader.mustStepDown;
    if (this.#shouldDepose(leaderInfo)) return false;
    // A spare replica is one that the stream no longer needs, because it has enough others.
    return leaderInfo.home === this.#session?.home && !isSpare(self, leaderInfo) && !this.#held.hasMissingFiles;
  }

  /** True if this follower should replace an unresponsive leader. The leader of an idle stream is left alone. */
  #shouldDepose({ home: leader }: StreamPlace): boolean {
    return this.#parts.clock.now() - this.#updatedAtMs <= idleMs && shouldDepose(leader, this.#held, this.#parts);
  }

  async #correctRole(): Promise<void> {
    if (this.#isRoleCorrect()) return;
    if (this.#leader !== undefined) this.#successor = await this.#leader.prepareHandover();
    await this.#stepDown();
    const leaderInfo = this.#parts.directory.find(this.row.stream);
    const hasOlderStream = leaderInfo?.present === true && this.#held.isOlderThan(leaderInfo);
    // Run an election if the stream has no online leader, or if the announced one must step down: its stream is
    // unreplicated (no `term`), younger than the local one, or not yet strict.
    if (
      leaderInfo?.present !== true ||
      leaderInfo.term === undefined ||
      hasOlderStream ||
      (await this.#hasLeaderMissedStrict(leaderInfo))
    ) {
      await this.#runElection(hasOlderStream);
      return;
    }
    if (this.#shouldDepose(leaderInfo)) {
      if (await this.#registryEntry.isListed(this.row)) await this.#runElection(false, leaderInfo.home);
      return;
    }
    this.#endVacancy();
    const status = await this.#align(leaderInfo.home);
    if (status !== undefined) await this.#discardFiles(leaderInfo.home, status);
  }

  /**
   * Discards the local files of a node that has lost some or is no longer needed. It may have the only intact version
   * of some records, so `#successorCheck` first verifies that the remaining replicas can read them. `status.copy` is
   * set once the stream has all its replicas.
   */
  async #discardFiles(leader: string, status: LeaderStatus): Promise<void> {
    invariant(this.#leader === undefined, 'that a leader keeps its files');
    const term = status.terms.at(-1)?.id;
    if (this.#held.hasMissingFiles) {
      this.#session = undefined;
      if (await this.#successorCheck.step(term, [leader])) await this.#held.restartAsNewReplica();
    } else if (status.copy !== undefined && isSpare(this.#parts.self, status)) {
      const replicas = [leader, ...(status.copies ?? [status.copy])];
      if (await this.#successorCheck.step(term, replicas)) await this.#delete();
    }
  }

  /**
   * Runs the election, and takes over if this node wins. `hasOlderStream` is true if the announced leader has a younger
   * stream of the same name. `unresponsive` names a leader that is being deposed, and is not queried.
   */
  async #runElection(hasOlderStream: boolean, unresponsive?: string): Promise<void> {
    const { clock } = this.#parts;
    const prefetchedEntry = this.#vacantSinceMs === undefined ? this.#entryIfStrict?.readAhead() : undefined;
    const sinceMs = (this.#vacantSinceMs ??= clock.now());
    const others = await queryOtherReplicas(this.row, this.#candidate, this.#parts, unresponsive);
    this.#registryEntry.clearWarningIfOutdated(others);
    if (others.removals.length > 0) {
      await this.#removeUnlessInUse(selectBestTombstones(others.removals, this.row));
      return;
    }
    // For a limited time after the stream has lost its leader, wait for missing responses and let a higher-ranked
    // replica go first. The time is shorter for a strict stream if this replica `isProven`: it has had every confirmed
    // record at some time since its start, so its disk is not an old backup.
    const { isProven, stoppedRun, history } = this.#held;
    const defersToHigherRanked =
      clock.now() < sinceMs + (isProven && this.#entryIfStrict !== undefined ? deferMs : partnerWaitMs);
    if (!isNextLeader(this.#standing, others, defersToHigherRanked, this.#parts.logger)) return;
    const awaitsRegisteredLeader = clock.now() < sinceMs + registeredLeaderWaitMs;
    try {
      await this.#takeOver({
        others,
        hasOlderStream,
        defersToHigherRanked,
        awaitsRegisteredLeader,
        isProven,
        stoppedRun,
        history,
        prefetchedEntry,
      });
    } catch (error) {
      // If the takeover failed on this node's disk, report the disk as failed, so that the other replicas stop waiting
      // for this node. Do that only if enough of them have responded (`others.ids`) to elect a leader without it. That
      // takes one other replica if this one is proven, and otherwise two.
      if (others.ids.length > (isProven ? 0 : 1) && isDiskError(error)) this.#markDiskFailed();
      throw error;
    }
  }

  /**
   * True if the announced leader has missed that the stream became strict. That leader must step down, so that records
   * keep their sequences.
   */
  async #hasLeaderMissedStrict({ definition }: StreamPlace): Promise<boolean> {
    return definition.strict !== true && (await this.#entryIfStrict?.isListed(this.row)) === true;
  }

  /** Clears the state that applies only while the stream has no leader. */
  #endVacancy(): void {
    this.#vacantSinceMs = this.#successor = undefined;
  }

  #markDiskFailed(): void {
    this.#hasDiskFailed = true;
    this.#waitsUntilMs = this.#parts.clock.now() + partnerWaitMs;
  }

  get #candidate(): Candidate {
    const { isDamaged, history } = this.#held;
    return { node: this.#parts.self, isDamaged, successor: this.#successor, ...history };
  }

  get #standing(): Standing {
    const mayWait = this.#parts.clock.now() < this.#waitsUntilMs;
    return { held: this.#held, hasAllConfirmed: this.#waitsUntilMs === 0, hasDiskFailed: this.#hasDiskFailed, mayWait };
  }

  /**
   * Begins a new term with this node as the leader. `succession` is the outcome of the election, if there was one. For
   * a strict stream, it does nothing if the registry entry makes this node defer to another replica.
   */
  async #takeOver(succession?: ElectionResult): Promise<void> {
    invariant(this.#leader?.confirmations.isEnded !== false, 'that a leadership ends before the next one begins');
    const { self, newId, logger } = this.#parts;
    const held = this.#held;
    this.#session = undefined;
    const id = newId();
    const strict = this.#entryIfStrict;
    const admission = await strict?.takeOver(this.row, id, succession);
    if (strict !== undefined && admission === undefined) return;
    const number = admission?.number ?? (this.row.terms.at(-1)?.number ?? 0) + 1;
    await this.#awaitDisk(held.reopenIntact());
    if (succession !== undefined) await held.truncateTornWrite(succession.others.replicas);
    // A doubtful term may lack confirmed records, so a returning replica submits its extra records instead of
    // truncating them.
    const isDoubtful =
      admission?.isDoubtful ?? (succession !== undefined && mayMissRecords(this.#standing, succession.others));
    const term = { id, number, first: held.log.next, home: self, ...(isDoubtful && { isDoubtful }) };
    const terms = addTerm(this.row.terms, term, firstRetainedOf(held.log));
    // The leader's consumers and positions are authoritative from now on, even if the state store was corrupt earlier.
    // Storing the id of that corruption in `mended` makes the replica count as intact again.
    await this.#awaitDisk(held.save({ terms, mended: this.#parts.store.damageId }));
    held.noteTakeOver();
    this.#hasDiskFailed = false;
    this.#endVacancy();
    // oxlint-disable-next-line typescript/no-unnecessary-condition -- the compiler ignores what can run during the awaits
    invariant(this.#session === undefined, 'no session of an earlier leader after a takeover');
    this.#leader = new ReplicatedLeader(held, term, this.#entryIfStrict, this.#parts);
    await this.#leader.start(this.#standby);
    logger.info('this node is the leader of a stream now', { stream: this.row.stream, term: number });
  }

  async #stepDown(): Promise<void> {
    if (this.#leader === undefined) return;
    this.#resign(this.#leader);
    await this.#reopenAfterResigning();
  }

  #resign(leader: ReplicatedLeader): void {
    this.#hasDiskFailed = leader.mustHandOver;
    if (this.#hasDiskFailed) {
      const message = 'the disk is full, hangs or has failed, so a stream moves to its replica: check the disk';
      this.#parts.logger.error(message, { stream: this.row.stream });
    }
    this.#endLeadership(new ClusterError('unavailable', `stream ${this.row.stream} has changed its leader`));
    this.#waitsUntilMs = this.#parts.clock.now() + partnerWaitMs;
    this.#isReopeningFailedLog = this.#hasDiskFailed;
  }

  async #reopenAfterResigning(): Promise<void> {
    try {
      await this.#held.reopenIntact();
    } finally {
      this.#isReopeningFailedLog = false;
    }
  }

  #endLeadership(error: ClusterError): void {
    const leader = this.#leader;
    this.#leader = undefined;
    this.#standby?.stop();
    this.#registryEntry.clearWarning();
    leader?.stop(error);
    if (leader !== undefined) this.#parts.directory.withdraw(this.row.stream);
  }

  /**
   * Truncates the local log to a prefix of the leader's log. Resolves with `undefined` if that node is not the leader,
   * if its stream was removed, or if the local files were deleted.
   */
  async #align(leader: string, prefetchedEntry?: Promise<FoundEntry>): Promise<LeaderStatus | undefined> {
    const status = await this.#parts.peer(leader).status(this.#held.statusRequest);
    if (status.kind === 'removed') await this.#removeUnlessInUse([status]);
    if (status.kind !== 'home' || this.#removedStreams.notifyIfRemoved(leader, this.row.stream, status.id)) {
      return undefined;
    }
    // The registry must name the leader of a strict stream. Refuse a leader that has missed the change to strict, if
    // the registry lists this replica.
    if (status.isStrict) await this.#entryIfStrict?.checkLeader(leader, status.terms, prefetchedEntry);
    else if ((await this.#entryIfStrict?.isListed(this.row)) === true) throw this.#createRefusalError();
    this.#registryEntry.clearWarning();
    this.#held.wasLeader = false;
    const { history } = this.#held;
    // The fork is the first sequence at which the two logs differ. Local records from there on must be discarded.
    const fork = findFork(restoreLostTerms(this.#candidate, status), status);
    if (fork >= history.next) return status;
    this.#session = undefined;
    invariant(this.#leader === undefined, 'that a leader never cuts its log');
    const handover = {
      home: leader,
      status,
      fork,
      own: this.#candidate,
      strict: this.#entryIfStrict,
      checkOpen: this.#checkOpen,
    };
    if (await discardTail(this.#held, handover, this.#parts)) return status;
    await this.#delete();
    return undefined;
  }

  readonly #checkOpen = (): void => {
    if (this.#isEnded) throw this.#createRefusalError();
  };

  async #removeUnlessInUse(tombstones: readonly RemovalNote[]): Promise<void> {
    this.#checkOpen();
    if (!(await this.#removedStreams.keepIfInUse(this.#held, tombstones, this.#leader !== undefined))) {
      await this.#remove(tombstones[0]);
    }
  }

  async #remove(tombstone?: RemovalNote): Promise<void> {
    this.#checkOpen();
    const isInitiator = tombstone === undefined;
    // The registry entry is deleted by the node that starts the removal, and by a node that the entry names as the
    // leader. That includes a replica that wrote its name there (`hasRegistered`), and then failed to take over because
    // its disk was full.
    if (isInitiator || this.#registryEntry.hasRegistered || this.#leader !== undefined) {
      await this.#entryIfStrict?.delete(this.row.id);
    }
    await this.discard(tombstone);
  }

  /** Deletes the local replica. The stream continues on other nodes. */
  async #delete(): Promise<void> {
    this.#endLeadership(new ClusterError('not-found', `stream ${this.row.stream} was removed`));
    await this.#held.delete();
    this.#isEnded = true;
    this.#onDeleted();
  }

  #createRefusalError(): ClusterError {
    const message = `node ${this.#parts.self} cannot keep stream ${this.row.stream} for this leader`;
    return new ClusterError('unavailable', message);
  }
}
