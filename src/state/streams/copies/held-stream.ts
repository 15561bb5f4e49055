import { invariant } from '../../../base/assert.js';
import { isFileStream } from '../../../cluster/access/system-names.js';
import { ClusterError } from '../../../base/errors.js';
import { bytesToText, textToBytes } from '../../../base/text.js';
import {
  type ConfirmedMark,
  copiesOfTerm,
  reachedTerms,
  type Term,
  type TermHistory,
} from '../machine/term-history.js';
import { toNextId } from '../machine/removal-history.js';
import type { Log, LogGrace, LogHold } from '../../../io/storage/log.js';
import type { StateChange } from '../../../io/storage/state-store.js';
import type { StreamDefinition } from '../api.js';
import { logName, repairsLogName, textOf, toLogOptions } from '../definition.js';
import { isKeptAlike, toEarlier } from '../keeping.js';
import { heldTable, listStateDeletions } from '../opening/stream-rows.js';
import { isBefore, type StreamPlace } from '../stream-directory.js';
import { StreamLeader } from '../stream-leader.js';
import type { CopyParts } from './copy-context.js';
import type { CopyUpdate, HeldRecords, StatusRequest, StreamFacts } from './copy-peer.js';
import { keepFileReserve } from './keep-file-reserve.js';
import { createPlaceholder, type SequenceRange } from './damage.js';
import { type Repair, Repairs } from './repairs.js';

/** So much free space is enough for a stream of any size. */
const regainedBytes = 0x4000_0000;

/** What a node stores about a replicated stream. */
export interface HeldRow extends StreamFacts {
  /** 2 once the stream is kept in a way that earlier releases do not know. They then get no replica, and do not open the folder. */
  readonly format: 1 | 2;
  /** The random id of this replica. A node that lost its disk comes back with its old name, but as another replica. */
  readonly holder: string;
  readonly terms: readonly Term[];
  /** Set from the first repair on. */
  readonly repairs?: readonly Repair[];
  /** A leader notes it from time to time and after a merge, and its followers too. A successor that lacks such records has lost them, for example through a restore. */
  readonly confirmed?: ConfirmedMark;
  /** The stream had one replica, and its first follower is not complete yet. */
  readonly isGrowing?: true | undefined;
  /** The `damageId` of the state store when the consumers and positions here were last known to be whole. */
  readonly mended?: number | undefined;
  /** The last run that has ended gracefully with a whole disk, and the end of its log. A backup from before that moment lacks this note. */
  readonly stopped?: { readonly run: string; readonly next: number };
}

/** Throws `incompatible` for the row of a newer release. */
export function bytesToHeldRow(stream: string, bytes: Uint8Array): HeldRow {
  const row: unknown = JSON.parse(bytesToText(bytes));
  if (isHeldRow(row)) return row;
  throw new ClusterError(
    'incompatible',
    `a newer release wrote stream ${stream} in this data directory: update scalebus`,
  );
}

function isHeldRow(row: unknown): row is HeldRow {
  return typeof row === 'object' && row !== null && 'format' in row && (row.format === 1 || row.format === 2);
}

/** What a row must note besides a new definition. */
export function describeChange(
  { definition: old, isGrowing }: HeldRow,
  definition: StreamDefinition,
): Partial<HeldRow> {
  if (isKeptAlike(old, definition) && toEarlier(definition) === definition) return {};
  const grows = (isGrowing === true || (old.copies ?? 1) === 1) && (definition.copies ?? 1) > 1;
  return { format: 2, isGrowing: grows ? true : undefined };
}

/** The records, terms and positions of a replicated stream, on the disk of this node. */
export class HeldStream {
  /** Random. It names the time from the start of this replica to its stop. */
  readonly run: string;
  /** See `CopyUpdate.released`. */
  released = 0;
  /** An opening has found the end of the log incomplete, and no leader has completed it since. */
  hasLostEnd = false;
  /** See `Succession.isProven`. */
  isProven = false;
  /** This node is the leader, or has compared its log with no other leader since it was. */
  wasLeader = false;
  readonly #parts: CopyParts;
  #row: HeldRow;
  #log: Log | undefined;
  #repairs: Repairs | undefined;
  #hold: LogHold | undefined;
  #writer: StreamLeader | undefined;
  /** See `Log.missingFrom`. It outlasts an opening. */
  #missingFrom: number | undefined;
  readonly #mayDropAlone: (isFull: boolean) => boolean;
  /** The oldest record of the leader, as its last update said. */
  #leaderFirst = 0;
  /** See `CopyUpdate.grace`. */
  #leaderGrace: LogGrace | undefined;
  /** The last call of `keepFrom`. It outlasts an opening. */
  #keptFrom = 0;
  /** This node has deleted records for its disk, and has had little space since. */
  #hasDropped = false;

  /** `mayDropAlone` says whether a disk that is nearly full may take records that no other leader has given up. */
  constructor(row: HeldRow, parts: CopyParts, mayDropAlone: (isFull: boolean) => boolean) {
    this.run = parts.newId();
    this.#row = row;
    this.#parts = parts;
    this.#mayDropAlone = mayDropAlone;
  }

  get row(): HeldRow {
    return this.#row;
  }

  /** Throws `unavailable` while it is closed. */
  get log(): Log {
    if (this.#log !== undefined) return this.#log;
    throw this.#closedError();
  }

  /** Reads the log with its repairs. Throws `unavailable` while it is closed. */
  get repairs(): Repairs {
    if (this.#repairs !== undefined) return this.#repairs;
    throw this.#closedError();
  }

  /** True if damage may have taken consumers, positions or terms. */
  get isDamaged(): boolean {
    const { damageId } = this.#parts.store;
    return damageId !== undefined && damageId !== this.#row.mended;
  }

  /** True if files were deleted under this node. It is no replica then, until `beginAgain`. */
  get lacksFiles(): boolean {
    return this.#missingFrom !== undefined;
  }

  /** The run at whose end this disk still is, if it has lost nothing since. */
  get stoppedRun(): string | undefined {
    const { stopped } = this.#row;
    const isWhole = stopped !== undefined && this.log.next >= stopped.next && !this.isDamaged && !this.lacksFiles;
    return isWhole ? stopped.run : undefined;
  }

  get statusRequest(): StatusRequest {
    const { stream, id } = this.#row;
    return this.lacksFiles ? { stream, id, resigning: this.#parts.self } : { stream, id };
  }

  get history(): TermHistory {
    return { terms: this.#row.terms, next: this.log.next };
  }

  /** True if that leader has begun the stream anew, because it knew nothing of this one. It must give way, so that records keep their sequences. */
  isOlderThan(place: StreamPlace): boolean {
    const { definition, createdMs } = this.row;
    const term = reachedTerms(this.history).at(-1)?.number;
    if (term === undefined || createdMs === place.createdMs) return false;
    return isBefore({ home: this.#parts.self, definition, createdMs, term }, place);
  }

  async open(): Promise<void> {
    if (this.#log !== undefined) return;
    const { stream, definition } = this.#row;
    this.#log = await this.#parts.logs.open(logName(stream), {
      ...toLogOptions(definition, this.#parts.ownCopies !== undefined),
      mayDrop: (next, isFull) => this.#mayDrop(next, isFull),
      findGrace: () => this.#leaderGrace,
    });
    const log = this.#log;
    // A grace period may have kept what an earlier definition has released.
    this.released = Math.min(this.released, log.first);
    this.hasLostEnd ||= log.loss !== undefined;
    log.listenMissing?.(() => {
      this.#missingFrom = Math.min(this.#missingFrom ?? Infinity, log.missingFrom ?? log.first);
      this.isProven = false;
    });
    this.#use(log);
  }

  /** See `CopyPeer.read`. */
  async read(range: SequenceRange): Promise<HeldRecords> {
    const { history, repairs } = this;
    const batches = await repairs.readOwn(range);
    // After a cut, the history would not fit the records.
    if (this.#repairs !== repairs) throw this.#closedError();
    return { history, batches };
  }

  /** Comes when the term of this leader is stored. */
  noteTakeOver(): void {
    this.hasLostEnd = false;
    this.isProven = this.wasLeader = true;
  }

  /** Comes after an update. Returns true if this node is a complete follower now. */
  noteIfComplete(): boolean {
    const last = this.#row.terms.at(-1);
    const isComplete = this.#isCopy() && (last?.first ?? 0) <= this.log.next;
    this.isProven ||= isComplete;
    if (isComplete) this.hasLostEnd = false;
    return isComplete;
  }

  /** Becomes another replica, which has only the records before its first missing file. The leader MUST have all later ones. */
  async beginAgain(): Promise<void> {
    await this.save({ holder: this.#parts.newId() });
    await this.reopen();
    const { first, next } = this.log;
    const missingFrom = this.#missingFrom;
    const from = Math.max(first, Math.min(next, missingFrom ?? next));
    this.hasLostEnd = true;
    await this.cut(from);
    // An older file may have gone meanwhile.
    if (this.#missingFrom === missingFrom) this.#missingFrom = undefined;
  }

  /** Rejects with `disk-full` if this node would have to delete records as the leader. */
  async checkSpace(): Promise<void> {
    const { readHeadroom, self } = this.#parts;
    const headroom = await readHeadroom?.();
    // The space of one deleted file does not count. Otherwise two full replicas would hand the stream back and forth.
    const neededBytes = this.#hasDropped ? Math.min(this.log.bytes / 2, regainedBytes) : 0;
    if (headroom !== undefined && headroom.untilShortBytes < neededBytes) {
      throw new ClusterError('disk-full', `the disk of node ${self} is nearly full`);
    }
    this.#hasDropped = false;
  }

  /** Rejects if the disk refuses a write. That of a shrinking stream would go to the reserve, and prove nothing. */
  tryWrite(): Promise<void> {
    return this.#isShrinking ? this.checkSpace() : this.save({});
  }

  /** Retention may delete the records before this one. */
  keepFrom(sequence: number): void {
    this.#keptFrom = sequence;
    this.#hold?.move(sequence);
  }

  async close(): Promise<void> {
    const log = this.#log;
    const repairs = this.#repairs;
    this.#log = undefined;
    this.#repairs = undefined;
    this.#hold = undefined;
    this.#writer?.release();
    this.#writer = undefined;
    this.#leaderFirst = 0;
    this.#leaderGrace = undefined;
    const results = await Promise.allSettled([log?.close(), repairs?.close()]);
    for (const result of results) if (result.status === 'rejected') throw result.reason;
  }

  /** Ends all readers, holds and cleaners, and syncs the log. */
  async reopen(): Promise<void> {
    // An opening cannot know that the oldest file is missing.
    await this.#log?.checkFiles?.();
    await this.close();
    await this.open();
  }

  /** Like `reopen`, but rejects if the files have lost records while they were open. Another replica may still have those. */
  async reopenWhole(): Promise<void> {
    const { end } = this.log;
    await this.reopen();
    if (this.log.next >= end) return;
    this.hasLostEnd = true;
    this.isProven = false;
    throw new ClusterError('unavailable', `the files of stream ${this.#row.stream} have lost records: check the disk`);
  }

  /**
   * Stores a change of the row, together with other changes. A full state store takes them, because a stream gets no leader and no follower without
   * that. The heap limits the number of rows, and the store of the leader has accepted the consumers and positions.
   */
  async save(change: Partial<HeldRow>, others: readonly StateChange[] = []): Promise<void> {
    const row = { ...this.#row, ...change };
    const { store } = this.#parts;
    store.write([...others, { table: heldTable, key: row.stream, value: textToBytes(JSON.stringify(row)) }], 'exempt');
    this.#row = row;
    await store.stored();
  }

  /** Takes the id and the definition of the leader, whose log begins with the one here. Resolves with false if that is another stream. */
  async follow({ id, definition }: StreamFacts, format: 2 | undefined): Promise<boolean> {
    if (id === toNextId(this.#row.id)) await this.save({ id });
    if (id !== this.#row.id) return false;
    if (textOf(definition) !== textOf(this.#row.definition) || (format ?? 1) > this.#row.format) {
      this.#parts.local.owners?.noteChange(this.#row.stream, this.#row.definition, definition);
      await this.save({ definition, format: format ?? this.#row.format });
      await this.reopenWhole();
    }
    return true;
  }

  /** See `HeldRow.confirmed`. Never rejects. */
  markConfirmed(confirmed: ConfirmedMark): Promise<void> {
    return this.#note({ confirmed });
  }

  /** See `HeldRow.stopped`. This run MUST NOT take part in any later receipt. Never rejects. */
  async markStopped(): Promise<void> {
    if (this.#log === undefined || !this.isProven || this.#row.definition.strict !== true) return;
    await this.#note({ stopped: { run: this.run, next: this.#log.end } });
  }

  /** See `Log.cutEnd`. */
  async cut(from: number): Promise<void> {
    await this.reopen();
    const { log, repairs } = this;
    // Other records get these sequences, so no repair for them may stay or arrive.
    this.#repairs = undefined;
    try {
      await repairs.close();
      const known = this.#row.repairs ?? [];
      if (known.some(({ next }) => next > from)) {
        const kept = known.filter(({ first }) => first < from);
        await this.save({ repairs: kept.map(({ first, next, at }) => ({ first, next: Math.min(next, from), at })) });
      }
      invariant(this.#row.repairs?.some(({ next }) => next > from) !== true, 'no repair of a record that is cut');
      await log.cutEnd(from);
    } finally {
      this.released = this.#keptFrom = 0;
      this.#use(log);
    }
  }

  /** Stores an update of the leader. With `isFirst`, its state replaces the one here. */
  apply(update: CopyUpdate, isFirst: boolean): Promise<void> {
    // First, because a full disk refuses the rest until it has deleted these records.
    this.#leaderFirst = update.first;
    this.#leaderGrace = update.grace;
    if (this.#isShrinking) this.keepFrom(update.first);
    if (!isFileStream(this.#row.stream) || this.#isCopy()) return this.#store(update, isFirst);
    return keepFileReserve(this.#parts, update.batches, () => this.#store(update, isFirst));
  }

  async #store({ first, released = first, batches, changes, terms }: CopyUpdate, isFirst: boolean): Promise<void> {
    const { store, local } = this.#parts;
    const { stream, definition } = this.#row;
    // Terms are safe before their records come, or these would count as records of the term before.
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
      if (batch.kind === 'gap' && batch.reason === 'removed' && !this.#keepsOlder(released)) await this.cut(batch.next);
      else {
        this.#writer ??= new StreamLeader(stream, definition, this.log, local.leaderParts);
        this.#writer.writeBatch(batch.kind === 'gap' ? createPlaceholder(batch) : batch);
      }
    }
    await (changes.length > 0 ? Promise.all([this.log.stored(), store.stored()]) : this.log.stored());
    this.keepFrom(first);
    // This also applies the limits of the stream, but to the files here. What the leader deleted only for its full disk stays.
    if (first > this.log.first) this.log.trim(released);
  }

  async delete(): Promise<void> {
    const { logs, store } = this.#parts;
    const { stream } = this.#row;
    // A full disk refuses the last write of the log, which nobody needs now.
    await Promise.allSettled([this.close()]);
    if (this.#row.repairs !== undefined) await logs.remove(repairsLogName(stream));
    await logs.remove(logName(stream));
    store.write([...listStateDeletions(store, stream), { table: heldTable, key: stream }]);
    await store.stored();
  }

  /** Stores what the stream can do without. */
  async #note(change: Partial<HeldRow>): Promise<void> {
    try {
      await this.save(change);
    } catch (error) {
      this.#parts.logger.debug('a replica could not note how far it has its stream', {
        stream: this.#row.stream,
        error,
      });
    }
  }

  /** True if the last term counts on this node. */
  #isCopy(): boolean {
    return copiesOfTerm(this.#row.terms.at(-1)).includes(this.#parts.self);
  }

  /** A follower deletes only what its leader has deleted. With less, it would lose the rest for all readers when it takes over. */
  #mayDrop(next: number, isFull: boolean): boolean {
    const mayDrop = next <= this.#leaderFirst || this.#mayDropAlone(isFull);
    this.#hasDropped ||= mayDrop;
    return mayDrop;
  }

  #use(log: Log): void {
    this.#repairs = new Repairs(this, log, this.#parts);
    this.#hold?.release();
    // The leader decides what may be deleted. Only old records of a topic are deleted by each node itself.
    if (this.#row.definition.retention?.eventsPerTopic === undefined) this.#hold = log.hold(log.first);
    // Full followers confirm nothing until the leader has deleted, so it cannot wait for the next confirmation.
    if (this.#isShrinking) this.keepFrom(Math.min(log.end, Math.max(this.#keptFrom, this.#row.confirmed?.next ?? 0)));
  }

  get #isShrinking(): boolean {
    return this.#parts.local.owners?.isShrinking(this.#row.stream) === true;
  }

  /** True if this follower has records that the leader can only have deleted for its full disk. */
  #keepsOlder(released: number): boolean {
    const { ageMs, bytes, events } = this.#row.definition.retention ?? {};
    const { first, next } = this.log;
    return (ageMs ?? bytes ?? events) === undefined && Math.max(first, released) < next;
  }

  #closedError(): ClusterError {
    return new ClusterError('unavailable', `stream ${this.#row.stream} is not open on node ${this.#parts.self}`);
  }
}
