import { invariant } from '../../../base/assert.ts';
import { isFileStream } from '../../../cluster/access/system-names.ts';
import { ClusterError } from '../../../base/errors.ts';
import { bytesToText, textToBytes } from '../../../base/text.ts';
import { isTrimmedOnlyIn040 } from '../../../host/upgrade-from-0.4.ts';
import {
  type Candidate,
  type ConfirmedMark,
  followersOfTerm,
  isProvenUnconfirmed,
  reachedTerms,
  type Term,
  type TermHistory,
} from '../machine/term-history.ts';
import { toNextId } from '../machine/removal-history.ts';
import type { Log, LogGrace, LogHold } from '../../../io/storage/log.ts';
import type { StateChange } from '../../../io/storage/state-store.ts';
import type { StreamDefinition } from '../api.ts';
import { logName, repairsLogName, formatValue, fromStoredDefinition, toLogOptions } from '../definition.ts';
import { syncOf } from '../replication-settings.ts';
import { heldTable, listStateDeletions } from '../opening/stream-rows.ts';
import { outranks, type StreamPlace } from '../stream-directory.ts';
import { StreamLeader } from '../stream-leader.ts';
import type { ReplicationParts } from './replication-context.ts';
import type { ReplicationUpdate, HeldRecords, StatusRequest, StreamMetadata } from './replication-peer.ts';
import { keepFileReserve } from './keep-file-reserve.ts';
import { createPlaceholder, type SequenceRange } from './corruption.ts';
import { type Repair, Repairs } from './repairs.ts';

/** The row that a node stores for each replicated stream. */
export interface HeldRow extends StreamMetadata {
  readonly format: 2;
  /** The random id of this replica. A node that lost its disk comes back with its old name, but as another replica. */
  readonly holder: string;
  readonly terms: readonly Term[];
  /** The ranges that were repaired from other replicas. Set once the log of repairs exists. */
  readonly repairs?: readonly Repair[];
  /**
   * How far the records are known to be confirmed. The leader stores it periodically and after a merge, and replicates
   * it. A successor without these records has lost them, for example through a restore.
   */
  readonly confirmed?: ConfirmedMark;
  /** Set while a stream that had one replica waits for its first follower to become complete. */
  readonly isGrowing?: true | undefined;
  /**
   * The state store gives each corruption that it finds an id (`damageId`). This field holds the id that was current
   * when this replica last got intact consumers and positions from a leader, or became the leader itself. If the
   * store's id differs now, there has been a new corruption since.
   */
  readonly mended?: number | undefined;
  /**
   * The graceful-shutdown marker: the id of the last run (from start to stop) that ended with an intact disk, and the
   * end of its log. A disk that was restored from an earlier backup does not have this marker.
   */
  readonly stopped?: { readonly run: string; readonly next: number };
  /**
   * Set by a leader that shuts down gracefully: it recorded the stream's topics until `untilMs`, and the log then ended
   * at `next`. It says nothing about a log with another end.
   */
  readonly recorded?: { readonly untilMs: number; readonly next: number };
}

/** Decodes a row. Format 1 has the same fields as format 2. Throws `incompatible` for the row of a newer release. */
export function bytesToHeldRow(stream: string, bytes: Uint8Array): HeldRow {
  const row: unknown = JSON.parse(bytesToText(bytes));
  if (isHeldRow(row)) return { ...row, format: 2, definition: fromStoredDefinition(row.definition) };
  throw new ClusterError(
    'incompatible',
    `a newer release wrote stream ${stream} in this data directory: update scalebus`,
  );
}

function isHeldRow(row: unknown): row is Omit<HeldRow, 'format'> {
  return typeof row === 'object' && row !== null && 'format' in row && (row.format === 1 || row.format === 2);
}

/** Returns the fields of a row that must change together with a new definition. */
export function rowChangesForDefinition(
  { definition: old, isGrowing }: HeldRow,
  definition: StreamDefinition,
): Partial<HeldRow> {
  const grows = (isGrowing === true || (old.copies ?? 1) === 1) && (definition.copies ?? 1) > 1;
  return { isGrowing: grows ? true : undefined };
}

/**
 * The storage of one replicated stream on this node: its log, its repairs and its row. `StreamReplica` owns it in every
 * role, and serializes the calls that change files. A leader appends through `ConfirmedLog`, and a follower stores
 * updates with `apply`.
 *
 * The _row_ is the replica's metadata in the state store, such as its id and its _terms_, the periods with one leader
 * and the same followers. _Repairs_ are replacements for corrupt records, fetched from other replicas. A record is
 * _confirmed_ when all in-sync replicas have it, and a follower is _complete_ when it has all such records.
 *
 * It is either open or closed, and `log` and `repairs` throw while it is closed. Reopening replaces both objects and
 * ends their readers.
 *
 * Invariants:
 * - A follower stores a term before the records of that term.
 * - A replica that has lost files gets a new id (`holder`) before it follows again.
 * - A truncation first removes the repairs of the truncated records.
 * - A follower's retention deletes only records that its leader has deleted.
 */
export class HeldStream {
  /** Random id of this run of the replica, which lasts from its start to its stop. */
  readonly run: string;
  /**
   * On the leader: the records before this sequence were deleted with `Log.trim` because nobody needs them any more, so
   * followers may delete them too. It does not advance when the leader deletes records for its retention limits,
   * because each follower applies the limits itself.
   */
  trimmedBefore = 0;
  /**
   * True from when this replica finds that its disk has lost its newest records, until it is a complete follower or the
   * leader again.
   */
  hasLostNewestRecords = false;
  /**
   * True if this replica has had every confirmed record at some time since its start, and has lost no files since. That
   * proves that its disk is not an old backup and has not lost records, which a replica that has just started cannot
   * know.
   */
  isProven = false;
  /** True from a takeover until this node aligns its log with another leader. */
  wasLeader = false;
  readonly #parts: ReplicationParts;
  #row: HeldRow;
  #log: Log | undefined;
  #repairs: Repairs | undefined;
  /** Keeps retention from deleting records that are still needed. `keepFrom` moves it. */
  #retentionHold: LogHold | undefined;
  /** Appends the batches of updates while this node is a follower. */
  #writer: StreamLeader | undefined;
  /** The lowest `Log.missingFrom` seen: where the oldest deleted or replaced file began. It survives a reopening. */
  #missingFrom: number | undefined;
  /** `Log.tailHoleAt`, until this node leads or follows. It survives a reopening. */
  #tailHoleAt: number | undefined;
  /**
   * The grace period of the leader's log, as of its last update: the earlier retention limits, which still apply on
   * disk after they were lowered.
   */
  #leaderGrace: LogGrace | undefined;
  /** The argument of the last `keepFrom`. It survives a reopening. */
  #retainedFrom = 0;

  constructor(row: HeldRow, parts: ReplicationParts) {
    this.run = parts.newId();
    this.#row = row;
    this.#parts = parts;
  }

  get row(): HeldRow {
    return this.#row;
  }

  /** The open log. Throws `unavailable` while the stream is closed. */
  get log(): Log {
    if (this.#log !== undefined) return this.#log;
    throw this.#closedError();
  }

  /** Reads the log with its repairs. Throws `unavailable` while the stream is closed. */
  get repairs(): Repairs {
    if (this.#repairs !== undefined) return this.#repairs;
    throw this.#closedError();
  }

  /** True if corruption of the state store may have destroyed consumers, positions or terms. */
  get isDamaged(): boolean {
    const { damageId } = this.#parts.store;
    return damageId !== undefined && damageId !== this.#row.mended;
  }

  /**
   * True if files of the log were deleted externally. The node does not count as a replica then, until
   * `restartAsNewReplica`.
   */
  get hasMissingFiles(): boolean {
    return this.#missingFrom !== undefined;
  }

  /** The id of the run that last stopped gracefully, if the disk has lost nothing since. */
  get stoppedRun(): string | undefined {
    const { stopped } = this.#row;
    const isIntact = stopped !== undefined && this.log.next >= stopped.next && !this.isDamaged && !this.hasMissingFiles;
    return isIntact ? stopped.run : undefined;
  }

  /** The request with which this replica queries others. `resigning` tells the leader to stop counting on this one. */
  get statusRequest(): StatusRequest {
    const { stream, id } = this.#row;
    return this.hasMissingFiles ? { stream, id, resigning: this.#parts.self } : { stream, id };
  }

  get history(): TermHistory {
    return { terms: this.#row.terms, next: this.log.next };
  }

  /**
   * True if the leader in the directory entry `place` has created the stream anew, because it did not know this older
   * one. That leader must step down, so that records keep their sequences.
   */
  isOlderThan(place: StreamPlace): boolean {
    const { definition, createdMs } = this.row;
    const term = reachedTerms(this.history).at(-1)?.number;
    if (term === undefined || createdMs === place.createdMs) return false;
    return outranks({ home: this.#parts.self, definition, createdMs, term }, place);
  }

  async open(): Promise<void> {
    if (this.#log !== undefined) return;
    const { stream, definition } = this.#row;
    this.#log = await this.#parts.logs.open(logName(stream), {
      ...toLogOptions(definition),
      findGrace: () => this.#leaderGrace,
    });
    const log = this.#log;
    // After the retention was lowered, the log keeps discarded records on disk for a grace period. If the change was
    // rolled back, they are readable again, and followers must not be told to delete them.
    this.trimmedBefore = Math.min(this.trimmedBefore, log.first);
    this.hasLostNewestRecords ||= log.loss !== undefined;
    this.#tailHoleAt ??= log.tailHoleAt;
    log.listenMissing?.(() => {
      this.#missingFrom = Math.min(this.#missingFrom ?? Infinity, log.missingFrom ?? log.first);
      this.isProven = false;
    });
    this.#attachLog(log);
  }

  /** Reads this node's own records for a replica that repairs its log. */
  async read(range: SequenceRange): Promise<HeldRecords> {
    const { history, repairs } = this;
    const batches = await repairs.readOwn(range);
    // If the log was truncated or reopened meanwhile, the history may not match the records.
    if (this.#repairs !== repairs) throw this.#closedError();
    return { history, batches };
  }

  /**
   * Before a takeover, truncates the log at a hole in its last write, if the other `replicas` prove that the write was
   * never confirmed. The records after the hole would otherwise overtake those in it, which their writers send again.
   */
  async truncateTornWrite(replicas: readonly Candidate[]): Promise<void> {
    const from = this.#tailHoleAt;
    const { definition, confirmed } = this.#row;
    // A follower that does not sync can lose confirmed records, and a corrupt store may have lost later terms.
    if (from === undefined || syncOf(definition) !== 'always' || this.isDamaged) return;
    // With `eventsPerTopic`, a record after the hole may have caused the deletion of an older one.
    if (definition.retention?.eventsPerTopic !== undefined) return;
    if (!isProvenUnconfirmed(this.history, confirmed, from, replicas)) return;
    await this.truncate(from);
    this.#tailHoleAt = undefined;
  }

  /**
   * Before this node follows, fetches the records of a hole in its last write. The leader takes the end of the log as
   * proof that this node has all earlier records, and confirms them. So it rejects if the hole stays because `leader` has
   * not responded.
   */
  async repairTornWrite(leader: string): Promise<void> {
    if (this.#tailHoleAt === undefined) return;
    await this.repairs.check({ first: this.#tailHoleAt, next: this.log.end }, Infinity, leader);
    this.#tailHoleAt = undefined;
  }

  /** Called when this node has stored its term as the new leader. */
  noteTakeOver(): void {
    this.#tailHoleAt = undefined;
    this.hasLostNewestRecords = false;
    this.isProven = this.wasLeader = true;
    // `HostedStream` applies the limits before the first read, which the hold of a reopened log would prevent.
    this.#releaseConfirmed(this.log);
  }

  /** Called after an update. Returns true if this node is now a complete follower. */
  noteIfComplete(): boolean {
    const last = this.#row.terms.at(-1);
    const isComplete = this.#isFollower() && (last?.first ?? 0) <= this.log.next;
    this.isProven ||= isComplete;
    if (isComplete) this.hasLostNewestRecords = false;
    return isComplete;
  }

  /**
   * Restarts as a new replica, with a new id and only the records before its first missing file. The leader MUST have
   * all later ones.
   */
  async restartAsNewReplica(): Promise<void> {
    await this.save({ holder: this.#parts.newId() });
    await this.reopen();
    const { first, next } = this.log;
    const missingFrom = this.#missingFrom;
    const from = Math.max(first, Math.min(next, missingFrom ?? next));
    this.hasLostNewestRecords = true;
    await this.truncate(from);
    // Keep the mark if an older file has disappeared meanwhile.
    if (this.#missingFrom === missingFrom) this.#missingFrom = undefined;
  }

  /** Rejects with `disk-full` if the disk is nearly full, so that this node should not become the leader. */
  async checkSpace(): Promise<void> {
    const { readHeadroom, self } = this.#parts;
    const headroom = await readHeadroom?.();
    // `untilShortBytes` is the space left before the disk counts as nearly full.
    if (headroom !== undefined && headroom.untilShortBytes < 0) {
      throw new ClusterError('disk-full', `the disk of node ${self} is nearly full`);
    }
  }

  /**
   * Rejects if the disk refuses a write. While the stream must shrink urgently, it checks the free space instead,
   * because the write would succeed from the disk's reserve and prove nothing.
   */
  tryWrite(): Promise<void> {
    return this.#isShrinking ? this.checkSpace() : this.save({});
  }

  /** Lets retention delete the records before `sequence`. */
  keepFrom(sequence: number): void {
    this.#retainedFrom = sequence;
    this.#retentionHold?.move(sequence);
  }

  async close(): Promise<void> {
    const log = this.#log;
    const repairs = this.#repairs;
    this.#log = undefined;
    this.#repairs = undefined;
    this.#retentionHold = undefined;
    this.#writer?.releaseIndexes();
    this.#writer = undefined;
    this.#leaderGrace = undefined;
    const results = await Promise.allSettled([log?.close(), repairs?.close()]);
    for (const result of results) if (result.status === 'rejected') throw result.reason;
  }

  /** Ends all readers, holds and cleaners, and syncs the log. */
  async reopen(): Promise<void> {
    // Check the files while the log is open. A new opening cannot detect that the oldest file is missing.
    await this.#log?.checkFiles?.();
    await this.close();
    await this.open();
  }

  /**
   * Like `reopen`, but rejects if the files have lost records while they were open. Another replica may still have
   * those.
   */
  async reopenIntact(): Promise<void> {
    const { end } = this.log;
    await this.reopen();
    if (this.log.next >= end) return;
    this.hasLostNewestRecords = true;
    this.isProven = false;
    throw new ClusterError('unavailable', `the files of stream ${this.#row.stream} have lost records: check the disk`);
  }

  /**
   * Stores a change of the row, together with other changes. The write is exempt from the size limit of the state
   * store, because without it a stream gets neither a leader nor a follower. The data stays bounded: the heap limits
   * the number of rows, and the leader's store has accepted the consumers and positions.
   */
  async save(change: Partial<HeldRow>, others: readonly StateChange[] = []): Promise<void> {
    const row = { ...this.#row, ...change };
    const { store } = this.#parts;
    store.write([...others, { table: heldTable, key: row.stream, value: textToBytes(JSON.stringify(row)) }], 'exempt');
    this.#row = row;
    await store.stored();
  }

  /**
   * Adopts the id and the definition of the leader, of whose log the local one is a prefix. Resolves with false if the
   * leader has a different stream.
   */
  async follow({ id, definition }: StreamMetadata): Promise<boolean> {
    // A stream that was in use after a removal continues under the next id.
    if (id === toNextId(this.#row.id)) await this.save({ id });
    if (id !== this.#row.id) return false;
    if (formatValue(definition) !== formatValue(this.#row.definition)) {
      this.#parts.local.owners?.noteChange(this.#row.stream, this.#row.definition, definition);
      await this.save({ definition });
      await this.reopenIntact();
    }
    return true;
  }

  /** Stores `HeldRow.confirmed`. Never rejects. */
  markConfirmed(confirmed: ConfirmedMark): Promise<void> {
    return this.#trySave({ confirmed });
  }

  /**
   * Stores the graceful-shutdown marker `HeldRow.stopped`. The marker states that the disk is final for this run, so
   * the replica MUST NOT help to confirm any record afterwards. Never rejects.
   */
  async markStopped(): Promise<void> {
    if (this.#log === undefined || !this.isProven || this.#row.definition.strict !== true) return;
    await this.#trySave({ stopped: { run: this.run, next: this.#log.end } });
  }

  /** Stores `HeldRow.recorded`. Never rejects: without it, the next gap only begins earlier. */
  async markRecorded(untilMs: number): Promise<void> {
    if (this.#log !== undefined) await this.#trySave({ recorded: { untilMs, next: this.#log.end } });
  }

  /** Truncates the log, so that its next record gets the sequence `from`. */
  async truncate(from: number): Promise<void> {
    await this.reopen();
    const { log, repairs } = this;
    // These sequences will be reused, so remove their repairs and prevent new ones.
    this.#repairs = undefined;
    try {
      await repairs.close();
      const oldRepairs = this.#row.repairs ?? [];
      if (oldRepairs.some(({ next }) => next > from)) {
        const retained = oldRepairs.filter(({ first }) => first < from);
        await this.save({
          repairs: retained.map(({ first, next, at }) => ({ first, next: Math.min(next, from), at })),
        });
      }
      invariant(this.#row.repairs?.some(({ next }) => next > from) !== true, 'no repair of a record that is cut');
      await log.cutEnd(from);
    } finally {
      this.trimmedBefore = this.#retainedFrom = 0;
      this.#attachLog(log);
    }
  }

  /** Stores an update from the leader. With `isFirst`, its consumers and positions replace the local ones. */
  apply(update: ReplicationUpdate, isFirst: boolean): Promise<void> {
    // Do this before writing, because a full disk refuses the update until a lowered retention has made space.
    this.#leaderGrace = update.grace;
    if (this.#isShrinking) this.keepFrom(update.first);
    // Uploaded files are stored as streams. A new replica of one must leave a reserve of disk space free.
    if (!isFileStream(this.#row.stream) || this.#isFollower()) return this.#storeUpdate(update, isFirst);
    return keepFileReserve(this.#parts, update.batches, () => this.#storeUpdate(update, isFirst));
  }

  async #storeUpdate({ first, released, batches, changes, terms }: ReplicationUpdate, isFirst: boolean): Promise<void> {
    const { store, local } = this.#parts;
    const { stream, definition } = this.#row;
    // Store terms before their records, which would otherwise count as records of the previous term.
    if (terms !== undefined && isFirst) {
      await this.save({ terms, mended: store.damageId, isGrowing: undefined }, [
        ...listStateDeletions(store, stream),
        ...changes,
      ]);
    } else if (terms !== undefined) await this.save({ terms }, changes);
    else if (changes.length > 0) store.write(changes, 'exempt');
    for (const batch of batches) {
      if (batch.first !== this.log.next) {
        throw new ClusterError(
          'conflict',
          `the replica of stream ${stream} ends at ${this.log.next}, not ${batch.first}`,
        );
      }
      // The leader has deleted these records, so restart the log after them. Any other gap gets a placeholder.
      if (batch.kind === 'gap' && batch.reason === 'removed' && !this.#hasOlderRecordsToKeep(released)) {
        await this.truncate(batch.next);
      } else {
        this.#writer ??= new StreamLeader(stream, definition, this.log, local.leaderParts);
        this.#writer.writeBatch(batch.kind === 'gap' ? createPlaceholder(batch) : batch);
      }
    }
    await (changes.length > 0 ? Promise.all([this.log.stored(), store.stored()]) : this.log.stored());
    this.keepFrom(first);
    // `trim` also applies the stream's limits to the local files. Records that a leader of 0.4.0 deleted only for its
    // own full disk stay here.
    if (first > this.log.first) this.log.trim(released);
  }

  async delete(): Promise<void> {
    const { logs, store } = this.#parts;
    const { stream } = this.#row;
    // Ignore errors of closing. A full disk refuses the last write of the log, which is no longer needed.
    await Promise.allSettled([this.close()]);
    if (this.#row.repairs !== undefined) await logs.remove(repairsLogName(stream));
    await logs.remove(logName(stream));
    store.write([...listStateDeletions(store, stream), { table: heldTable, key: stream }]);
    await store.stored();
  }

  /** Stores an optional change of the row. A failure is only logged. */
  async #trySave(change: Partial<HeldRow>): Promise<void> {
    try {
      await this.save(change);
    } catch (error) {
      this.#parts.logger.debug('a replica could not note how far it has its stream', {
        stream: this.#row.stream,
        error,
      });
    }
  }

  /** True if the last term names this node as a follower. */
  #isFollower(): boolean {
    return followersOfTerm(this.#row.terms.at(-1)).includes(this.#parts.self);
  }

  #attachLog(log: Log): void {
    this.#repairs = new Repairs(this, log, this.#parts);
    this.#retentionHold?.release();
    // Hold all records until `keepFrom` releases them, because the leader decides what may be deleted. The exception is
    // a stream with `eventsPerTopic`, which each replica compacts itself.
    if (this.#row.definition.retention?.eventsPerTopic === undefined) this.#retentionHold = log.hold(log.first);
    // Normally the hold advances as records are confirmed. That can deadlock on full disks: followers confirm nothing
    // until they have space, and they delete only what the leader has deleted. So let retention delete the records that
    // are already known to be confirmed right away.
    if (this.#isShrinking) this.#releaseConfirmed(log);
  }

  /** Lets retention discard the records that are known to be confirmed. */
  #releaseConfirmed(log: Log): void {
    this.keepFrom(Math.min(log.end, Math.max(this.#retainedFrom, this.#row.confirmed?.next ?? 0)));
  }

  /** True if the disk is low and the stream's limits were lowered, so that deleting records is urgent. */
  get #isShrinking(): boolean {
    return this.#parts.local.owners?.isShrinking(this.#row.stream) === true;
  }

  /**
   * True if this follower has records that a leader of 0.4.0 has deleted only because of its own full disk: the stream
   * has no retention limits, and the leader has not trimmed them (`released`).
   */
  #hasOlderRecordsToKeep(released: number): boolean {
    const { first, next } = this.log;
    return isTrimmedOnlyIn040(this.#row.definition.retention) && Math.max(first, released) < next;
  }

  #closedError(): ClusterError {
    return new ClusterError('unavailable', `stream ${this.#row.stream} is not open on node ${this.#parts.self}`);
  }
}
