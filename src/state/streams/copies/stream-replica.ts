import { invariant } from '../../../base/assert.js';
import { ClusterError } from '../../../base/errors.js';
import { classifyFailure } from '../../../base/failures.js';
import { keptFromOf } from '../../../io/storage/hidden-records.js';
import { addTerm, findFork, recallTerms, type Candidate } from '../machine/term-history.js';
import type { StreamDefinition } from '../api.js';
import { partitionOf } from '../keeping.js';
import { isSpare, type StreamPlace } from '../stream-directory.js';
import { ReplicatedLeader } from './replicated-leader.js';
import { type CopyParts, updateBytes } from './copy-context.js';
import type {
  CheckedRange,
  CopyRequest,
  CopyStart,
  CopyUpdate,
  HeldRecords,
  ReplicaStatus,
  LeaderStatus,
  RecordingEnd,
  Removal,
  RemovalNote,
  StandbyRequest,
} from './copy-peer.js';
import { idleMs } from './copy-policy.js';
import type { SequenceRange } from './damage.js';
import { BackgroundCheck, SuccessorCheck } from './damage-checks.js';
import { isDiskError, isDiskFull } from './disk-trouble.js';
import { describeChange, type HeldRow, HeldStream } from './held-stream.js';
import { logDisagreement } from './log-disagreement.js';
import { askOthers } from './other-replicas.js';
import { Standby } from './recording-handover.js';
import { chooseNotes, type RemovedStreams } from './removed-streams.js';
import { isNextLeader, isReplaceableCopy, mayLackRecords, shouldDepose, type Standing } from './standing.js';
import { type FoundEntry, StrictEntry, type Succession } from './strict-entry.js';
import { giveUpTail } from './tail.js';

/** How long a node that may lack records waits for the other node of its last term, before it takes over. */
const partnerWaitMs = 10_000;
/** How long a replica of a strict stream lets another one go first although it has all confirmed records itself. */
const patienceMs = 2000;
/** How long it lets one begin that the registry names already. It is shorter than the wait of `#mayDrop`. */
const enteredWaitMs = 15_000;

/** The leader whose updates this node takes. */
interface Session {
  readonly id: string;
  readonly home: string;
  isNew: boolean;
}

/**
 * One stream with followers on this node, which is its leader, keeps a replica, or has records left from earlier. Steps that change the role or the files
 * run one after the other.
 */
export class StreamReplica {
  readonly backgroundCheck: BackgroundCheck;
  readonly #successorCheck: SuccessorCheck;
  readonly #held: HeldStream;
  readonly #parts: CopyParts;
  readonly #entry: StrictEntry;
  readonly #removed: RemovedStreams;
  readonly #onDeleted: () => void;
  #leader: ReplicatedLeader | undefined;
  #session: Session | undefined;
  #standby: Standby | undefined;
  #steps: Promise<unknown> = Promise.resolve();
  /** Until then this node does not take over while its partner is away. 0 while it has everything. */
  #waitsUntilMs: number;
  #updatedAtMs = Number.NEGATIVE_INFINITY;
  /** When this node first saw that the stream has no leader. */
  #vacantSinceMs: number | undefined;
  /** This node gave up being the leader, and has stored nothing since. The follower must not wait for it. */
  #hasDiskFailed = false;
  /** The disk has not closed the log since then, and no step runs before it does. */
  #isHanging = false;
  /** See `Candidate.successor`. Set until the stream has a leader again. */
  #successor: string | undefined;
  #isLooking = false;
  #isEnded = false;
  #isRemoved = false;
  #lastFault = '';

  constructor(row: HeldRow, parts: CopyParts, removed: RemovedStreams, onDeleted: () => void) {
    this.#held = new HeldStream(row, parts, (isFull) => this.#mayDrop(isFull));
    this.backgroundCheck = new BackgroundCheck(this.#held, parts);
    this.#successorCheck = new SuccessorCheck(this.#held, parts);
    this.#parts = parts;
    this.#removed = removed;
    this.#onDeleted = onDeleted;
    this.#entry = new StrictEntry(row.stream, parts);
    this.#waitsUntilMs = parts.clock.now() + partnerWaitMs;
  }

  get row(): HeldRow {
    return this.#held.row;
  }

  /** Set while this node is the leader. */
  get leader(): ReplicatedLeader | undefined {
    return this.#leader;
  }

  /** True while a graceful shutdown of this node would make receipts wait for a new follower that another node can still get. */
  get isNeeded(): boolean {
    return this.#leader?.copies.policy.delaysShutdown ?? isReplaceableCopy(this.row, this.#parts);
  }

  status(): ReplicaStatus {
    const { id, holder: replica, terms } = this.row;
    const [lastTerm, isStopping] = [terms.at(-1)?.number, this.#isEnded];
    if (isStopping || this.#hasDiskFailed) return { kind: 'none', isFailing: true, isStopping, lastTerm };
    const { history, isDamaged, isProven } = this.#held;
    return this.#leader === undefined
      ? { kind: 'holder', id, holder: replica, isDamaged, isProven, successor: this.#successor, ...history }
      : { kind: 'home', id, isStrict: this.#strict !== undefined, ...this.#leader.copyNames, ...history };
  }

  /** See `CopyPeer.read`. It is no step, because a step of this node may be waiting for the one that asks. */
  read(range: SequenceRange): Promise<HeldRecords> {
    return this.#held.read(range);
  }

  /** See `CopyPeer.check`. */
  check(range: SequenceRange): Promise<CheckedRange> {
    return this.#held.repairs.check(range, 8 * updateBytes);
  }

  /** Makes this node the first leader. */
  create(): Promise<void> {
    return this.#step(async () => {
      await this.#held.save({});
      try {
        await this.#takeOver();
      } catch (error) {
        // The registry may have entered this node although its answer was lost. Then the next look goes on.
        const isUnknown = error instanceof ClusterError && classifyFailure({ code: error.code }) === 'unknown';
        if (!isUnknown && this.row.terms.length === 0) await this.#delete();
        throw error;
      }
    });
  }

  /** Makes this node the leader of a stream that it had without followers. `replace` stores the row. */
  adopt(replace: (held: HeldStream) => Promise<void>): Promise<void> {
    // No step may open the log before that.
    const replaced = this.#steps.then(() => replace(this.#held));
    this.#steps = replaced.catch(() => void (this.#isEnded = true));
    const hosted = this.#step(() => this.#takeOver()).catch((error: unknown) => {
      // The next look goes on.
      if (!this.#isEnded && this.#leader === undefined) this.#parts.directory.withdraw(this.row.stream);
      throw error;
    });
    return Promise.all([replaced, hosted]).then(() => undefined);
  }

  /** Compares the role of this node with what the cluster says. Never rejects: the next look retries. */
  async look(): Promise<void> {
    this.#leader?.tick();
    const isSettled = this.#isSettled();
    if (isSettled) this.#endVacancy();
    if (isSettled || this.#isLooking) return;
    this.#isLooking = true;
    try {
      await this.#step(() => this.#settle());
      this.#lastFault = '';
    } catch (error) {
      if (!this.#isEnded) this.#lastFault = logDisagreement(this.row.stream, error, this.#lastFault, this.#parts);
    }
    this.#isLooking = false;
  }

  /** See `CopyPeer.open`. */
  follow({ home: leader, session, format, ...facts }: CopyRequest): Promise<CopyStart> {
    if (this.#isHanging) {
      return Promise.reject(new ClusterError('disk-failed', `the disk of node ${this.#parts.self} hangs`));
    }
    return this.#step(async () => {
      const place = this.#parts.directory.find(facts.stream);
      if (place?.home !== leader || this.#held.isOlderThan(place)) throw this.#refusal();
      await this.#stepDown();
      const found = this.#strict?.readAhead();
      if (this.#held.lacksFiles || (await this.#align(leader, found)) === undefined) throw this.#refusal();
      if (!(await this.#held.follow(facts, format))) {
        // Both halves of a partition defined the stream. The leader has all records of this one now.
        await this.#delete();
        throw this.#refusal();
      }
      this.#standby?.stop();
      this.#endVacancy();
      this.#session = { id: session, home: leader, isNew: true };
      const start = { next: this.#held.log.next, holder: this.row.holder, run: this.#held.run };
      return this.#parts.local.owners?.isDiskLow() === true ? { ...start, skipsHidden: true } : start;
    });
  }

  /** See `CopyPeer.update`. */
  update(update: CopyUpdate): Promise<void> {
    return this.#step(async () => {
      const session = this.#session;
      // A deposed leader has an earlier session, and must not get a confirmation.
      if (session?.id !== update.session || this.#held.lacksFiles) throw this.#refusal();
      invariant(this.#leader === undefined, 'that a leader takes no update of another one');
      await this.#held.apply(update, session.isNew);
      if (update.confirmed !== undefined) void this.#held.markConfirmed(update.confirmed);
      session.isNew = false;
      this.#updatedAtMs = this.#parts.clock.now();
      this.#hasDiskFailed = false;
      this.#waitsUntilMs = this.#held.noteIfComplete() ? 0 : this.#parts.clock.now() + partnerWaitMs;
    });
  }

  /** See `CopyPeer.tryDisk`. */
  tryDisk(needsSpace: boolean): Promise<void> {
    return this.#step(() => (needsSpace ? this.#held.checkSpace() : this.#held.tryWrite()));
  }

  /** See `CopyPeer.standBy`. */
  async standBy(request: StandbyRequest): Promise<void> {
    const { topics } = this.row.definition;
    if (this.#isEnded || this.#session === undefined || topics === undefined) throw this.#refusal();
    this.#standby?.stop();
    const stream = partitionOf(this.row.definition)?.group ?? request.stream;
    this.#standby = new Standby({ ...request, stream }, topics, this.#parts);
    await this.#standby.ready();
  }

  /** See `CopyPeer.endRecording`. */
  async endRecording(end: RecordingEnd): Promise<void> {
    if (this.#standby?.isEnded !== false) throw this.#refusal();
    await this.#standby.complete(end);
  }

  /** Opens the stream with another definition. The others do not see the leader leave, so nobody takes over. */
  redefine(definition: StreamDefinition): Promise<void> {
    return this.#step(() => this.#redefine(definition));
  }

  /** True for a stream without a leader, if the disk here is too full for a takeover, or if it is strict and the registry knows nothing of it. */
  async isOrphan(): Promise<boolean> {
    const isStuck =
      (await isDiskFull(this.#parts.readHeadroom)) || (await this.#strict?.isUnknown(this.row.id)) === true;
    return isStuck && this.#parts.directory.find(this.row.stream)?.present !== true;
  }

  /** Deletes the stream here. Without the `note` of another node, also in the registry. It opens no log, because the disk may refuse that. */
  remove(note?: RemovalNote): Promise<void> {
    return this.#inTurn(async () => (this.#isRemoved ? undefined : this.#remove(note)));
  }

  /** See `CopyPeer.dropLate`. Resolves with false if the stream goes on. */
  removeLate({ id, ...note }: Removal): Promise<boolean> {
    return this.#step(async () => {
      if (id !== this.row.id) throw this.#refusal();
      await this.#removeUnlessInUse([note]);
      if (this.#leader !== undefined) await this.#redefine(this.row.definition);
      return this.#isRemoved;
    });
  }

  /** Deletes a removed stream here. No other step may be running. */
  discard(note?: RemovalNote): Promise<void> {
    this.#isEnded = this.#isRemoved = true;
    this.#leave(new ClusterError('not-found', `stream ${this.row.stream} was removed`));
    this.#onDeleted();
    this.#removed.addHeld(this.row, note);
    return this.#parts.local.closed.delete(this.row.stream, this.#held.close());
  }

  /** The follower takes over at once. */
  async stop(): Promise<void> {
    const error = new ClusterError('unavailable', `node ${this.#parts.self}, the leader of this stream, stops`);
    await this.#leader?.handOverRecording();
    await this.#leader?.drain(error);
    this.#isEnded = true;
    await this.#steps;
    this.#leave(error);
    await this.#held.markStopped();
    await this.#held.close();
  }

  get #strict(): StrictEntry | undefined {
    return this.row.definition.strict === true ? this.#entry : undefined;
  }

  #step<T>(run: () => Promise<T>): Promise<T> {
    return this.#inTurn(async () => {
      this.#checkOpen();
      await this.#held.open();
      return run();
    });
  }

  #inTurn<T>(run: () => Promise<T>): Promise<T> {
    const result = this.#steps.then(run);
    // The caller gets the error.
    this.#steps = result.catch(() => undefined);
    return result;
  }

  async #redefine(definition: StreamDefinition): Promise<void> {
    const leader = this.#leader;
    if (leader === undefined) throw this.#refusal();
    const error = new ClusterError('unavailable', `stream ${this.row.stream} gets a new definition`);
    const { row } = this;
    const [wasStrict, isStrict] = [row.definition.strict === true, definition.strict === true];
    // A registry that does not answer leaves the stream as it is.
    if (isStrict && !wasStrict) await this.#entry.listAlone(row);
    else if (wasStrict && !(await this.#entry.isListed(row))) throw this.#refusal();
    await leader.drain(error);
    leader.stop(error);
    try {
      // A follower that misses the change must not take over.
      if (wasStrict && !isStrict) await this.#entry.listAlone(row);
      await this.#held.save({ definition, ...describeChange(row, definition) });
      await this.#takeOver();
    } catch (fault) {
      this.#leave(error);
      throw fault;
    }
    if (wasStrict && !isStrict) await this.#entry.delete(row.id);
  }

  #isSettled(): boolean {
    const { self, directory } = this.#parts;
    const place = directory.find(this.row.stream);
    if (place?.present !== true) return false;
    const leader = this.#leader;
    if (leader !== undefined) return place.home === self && !leader.mustLeave;
    if (this.#shouldDepose(place)) return false;
    return place.home === this.#session?.home && !isSpare(self, place) && !this.#held.lacksFiles;
  }

  #shouldDepose({ home: leader }: StreamPlace): boolean {
    return this.#parts.clock.now() - this.#updatedAtMs <= idleMs && shouldDepose(leader, this.#held, this.#parts);
  }

  async #settle(): Promise<void> {
    if (this.#isSettled()) return;
    if (this.#leader !== undefined) this.#successor = await this.#leader.prepareHandover();
    await this.#stepDown();
    const place = this.#parts.directory.find(this.row.stream);
    const isOlder = place?.present === true && this.#held.isOlderThan(place);
    if (place?.present !== true || place.term === undefined || isOlder || (await this.#outranks(place))) {
      await this.#succeed(isOlder);
      return;
    }
    if (this.#shouldDepose(place)) {
      if (await this.#entry.isListed(this.row)) await this.#succeed(false, place.home);
      return;
    }
    this.#endVacancy();
    const status = await this.#align(place.home);
    if (status !== undefined) await this.#giveUpFiles(place.home, status);
  }

  /** For a node that has lost files or is not needed. It may have records that the replicas cannot read, so these check them first. */
  async #giveUpFiles(leader: string, status: LeaderStatus): Promise<void> {
    invariant(this.#leader === undefined, 'that a leader keeps its files');
    const term = status.terms.at(-1)?.id;
    if (this.#held.lacksFiles) {
      this.#session = undefined;
      if (await this.#successorCheck.step(term, [leader])) await this.#held.beginAgain();
    } else if (status.copy !== undefined && isSpare(this.#parts.self, status)) {
      const replicas = [leader, ...(status.copies ?? [status.copy])];
      if (await this.#successorCheck.step(term, replicas)) await this.#delete();
    }
  }

  /** Takes over if this node is the right one. The `silent` leader is not asked. */
  async #succeed(isOlder: boolean, silent?: string): Promise<void> {
    const { clock } = this.#parts;
    const found = this.#vacantSinceMs === undefined ? this.#strict?.readAhead() : undefined;
    const sinceMs = (this.#vacantSinceMs ??= clock.now());
    const others = await askOthers(this.row, this.#candidate, this.#parts, silent);
    this.#entry.review(others);
    if (others.removals.length > 0) return this.#removeUnlessInUse(chooseNotes(others.removals, this.row));
    const { isProven, stoppedRun, history } = this.#held;
    const isPatient = clock.now() < sinceMs + (isProven && this.#strict !== undefined ? patienceMs : partnerWaitMs);
    if (!isNextLeader(this.#standing, others, isPatient, this.#parts.logger)) return;
    const awaitsEntered = clock.now() < sinceMs + enteredWaitMs;
    try {
      await this.#takeOver({ others, isOlder, isPatient, awaitsEntered, isProven, stoppedRun, history, found });
    } catch (error) {
      // The others must not wait for this one. After a restart they go on as if it were away, which needs two of them.
      if (others.ids.length > (isProven ? 0 : 1) && isDiskError(error)) this.#giveUp();
      throw error;
    }
  }

  /** True if that leader has missed that the stream became strict. It must give way, so that records keep their sequences. */
  async #outranks({ definition }: StreamPlace): Promise<boolean> {
    return definition.strict !== true && (await this.#strict?.isListed(this.row)) === true;
  }

  /** A replica with space takes over within its time to wait. If none does, only deleting gives the stream a leader again. */
  #mayDrop(isFull: boolean): boolean {
    const vacantMs = this.#parts.clock.now() - (this.#vacantSinceMs ?? Infinity);
    return this.#leader?.space.mayDrop(isFull) ?? vacantMs > 2 * partnerWaitMs;
  }

  #endVacancy(): void {
    this.#vacantSinceMs = this.#successor = undefined;
  }

  #giveUp(): void {
    this.#hasDiskFailed = true;
    this.#waitsUntilMs = this.#parts.clock.now() + partnerWaitMs;
  }

  get #candidate(): Candidate {
    const { isDamaged, history } = this.#held;
    return { node: this.#parts.self, isDamaged, successor: this.#successor, ...history };
  }

  get #standing(): Standing {
    const mayWait = this.#parts.clock.now() < this.#waitsUntilMs;
    return { held: this.#held, hasAll: this.#waitsUntilMs === 0, hasDiskFailed: this.#hasDiskFailed, mayWait };
  }

  async #takeOver(succession?: Succession): Promise<void> {
    invariant(this.#leader?.confirmations.isEnded !== false, 'that a leadership ends before the next one begins');
    const { self, newId, logger } = this.#parts;
    const held = this.#held;
    this.#session = undefined;
    const id = newId();
    const strict = this.#strict;
    const entered = await strict?.takeOver(this.row, id, succession);
    if (strict !== undefined && entered === undefined) return;
    const number = entered?.number ?? (this.row.terms.at(-1)?.number ?? 0) + 1;
    await this.#held.reopenWhole();
    const isDoubtful =
      entered?.isDoubtful ?? (succession !== undefined && mayLackRecords(this.#standing, succession.others));
    const term = { id, number, first: held.log.next, home: self, ...(isDoubtful && { isDoubtful }) };
    const terms = addTerm(this.row.terms, term, keptFromOf(held.log));
    await held.save({ terms, mended: this.#parts.store.damageId });
    held.noteTakeOver();
    this.#hasDiskFailed = false;
    this.#endVacancy();
    // oxlint-disable-next-line typescript/no-unnecessary-condition -- the compiler ignores what can run during the awaits
    invariant(this.#session === undefined, 'no session of an earlier leader after a takeover');
    this.#leader = new ReplicatedLeader(held, term, this.#strict, this.#parts);
    await this.#leader.start(this.#standby);
    logger.info('this node is the leader of a stream now', { stream: this.row.stream, term: number });
  }

  async #stepDown(): Promise<void> {
    if (this.#leader === undefined) return;
    this.#hasDiskFailed = this.#leader.mustHandOver;
    if (this.#hasDiskFailed) {
      const text = 'the disk is full, hangs or has failed, so a stream moves to its replica: check the disk';
      this.#parts.logger.error(text, { stream: this.row.stream });
    }
    this.#leave(new ClusterError('unavailable', `stream ${this.row.stream} has changed its leader`));
    this.#waitsUntilMs = this.#parts.clock.now() + partnerWaitMs;
    this.#isHanging = this.#hasDiskFailed;
    try {
      await this.#held.reopenWhole();
    } finally {
      this.#isHanging = false;
    }
  }

  #leave(error: ClusterError): void {
    const leader = this.#leader;
    this.#leader = undefined;
    this.#standby?.stop();
    this.#entry.clearConcern();
    leader?.stop(error);
    if (leader !== undefined) this.#parts.directory.withdraw(this.row.stream);
  }

  /** Makes the log here a beginning of the leader's log. Resolves with `undefined` if that node is not the leader, if its stream was removed, or if the files here were deleted. */
  async #align(leader: string, found?: Promise<FoundEntry>): Promise<LeaderStatus | undefined> {
    const status = await this.#parts.peer(leader).status(this.#held.statusRequest);
    if (status.kind === 'removed') await this.#removeUnlessInUse([status]);
    if (status.kind !== 'home' || this.#removed.tellIfRemoved(leader, this.row.stream, status.id)) return undefined;
    if (status.isStrict !== false) await this.#strict?.checkLeader(leader, status.terms, found);
    else if ((await this.#strict?.isListed(this.row)) === true) throw this.#refusal();
    this.#entry.clearConcern();
    this.#held.wasLeader = false;
    const { history } = this.#held;
    const fork = findFork(recallTerms(this.#candidate, status), status);
    if (fork >= history.next) return status;
    this.#session = undefined;
    invariant(this.#leader === undefined, 'that a leader never cuts its log');
    const handover = { home: leader, status, fork, own: this.#candidate, strict: this.#strict, check: this.#checkOpen };
    if (await giveUpTail(this.#held, handover, this.#parts)) return status;
    await this.#delete();
    return undefined;
  }

  readonly #checkOpen = (): void => {
    if (this.#isEnded) throw this.#refusal();
  };

  async #removeUnlessInUse(notes: readonly RemovalNote[]): Promise<void> {
    this.#checkOpen();
    if (!(await this.#removed.keepIfInUse(this.#held, notes, this.#leader !== undefined))) await this.#remove(notes[0]);
  }

  async #remove(note?: RemovalNote): Promise<void> {
    this.#checkOpen();
    const isFirst = note === undefined;
    // A full replica enters itself in the registry, and then fails to take over.
    if (isFirst || this.#entry.hasEntered || this.#leader !== undefined) await this.#strict?.delete(this.row.id);
    await this.discard(note);
  }

  /** Gives up the replica here, while the stream goes on. */
  async #delete(): Promise<void> {
    this.#leave(new ClusterError('not-found', `stream ${this.row.stream} was removed`));
    await this.#held.delete();
    this.#isEnded = true;
    this.#onDeleted();
  }

  #refusal(): ClusterError {
    const text = `node ${this.#parts.self} cannot keep stream ${this.row.stream} for this leader`;
    return new ClusterError('unavailable', text);
  }
}
