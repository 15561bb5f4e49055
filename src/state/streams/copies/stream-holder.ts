import { ClusterError } from '../../../core/errors.js';
import {
  addTerm,
  findConfirmedEnd,
  findFork,
  hasHomeLostTail,
  isTailUnconfirmed,
  reachedTerms,
  recallTerms,
  type Candidate,
} from '../machine/term-history.js';
import type { StreamDefinition } from '../api.js';
import { textOf } from '../definition.js';
import { isBefore, type StreamPlace } from '../stream-directory.js';
import { CopiedHome } from './copied-home.js';
import { type CopyParts, updateBytes } from './copy-context.js';
import type {
  CheckedRange,
  CopyRequest,
  CopyStart,
  CopyUpdate,
  HeldRecords,
  HolderStatus,
  HomeStatus,
  RecordingEnd,
  StandbyRequest,
} from './copy-peer.js';
import type { SequenceRange } from './damage.js';
import { BackgroundCheck, SuccessorCheck } from './damage-checks.js';
import { type HeldRow, HeldStream } from './held-stream.js';
import { isSameStream, OtherHolders } from './other-holders.js';
import { Standby } from './recording-handover.js';
import { StrictEntry, type Succession } from './strict-entry.js';

/** How long a node that may lack records waits for the other node of its last term, before it takes over. */
const partnerWaitMs = 10_000;

const tailTexts = {
  unconfirmed: 'records that never got a receipt were taken back',
  forked: 'a stream had two homes; the records of this node were added with new sequences',
  lost: 'the disk of the home of a stream had lost records; they were added again from this copy',
} as const;

/** The home whose updates this node takes. */
interface Session {
  readonly id: string;
  readonly home: string;
  isNew: boolean;
}

/**
 * One stream with copies on this node, which is its home, keeps its copy, or has records left from earlier. Steps that change the role or the files
 * run one after the other.
 */
export class StreamHolder {
  readonly backgroundCheck: BackgroundCheck;
  readonly #successorCheck: SuccessorCheck;
  readonly #held: HeldStream;
  readonly #parts: CopyParts;
  readonly #strict: StrictEntry | undefined;
  readonly #onDeleted: (isRemoved: boolean) => void;
  #home: CopiedHome | undefined;
  #session: Session | undefined;
  #standby: Standby | undefined;
  #steps: Promise<unknown> = Promise.resolve();
  /** Until then this node does not take over while its partner is away. 0 while it has everything. */
  #waitsUntilMs: number;
  /** This node gave up being the home, and has stored nothing since. The copy must not wait for it. */
  #hasDiskFailed = false;
  /** The disk has not closed the log since then, and no step runs before it does. */
  #isHanging = false;
  #isLooking = false;
  #isEnded = false;
  #lastFault = '';

  constructor(row: HeldRow, parts: CopyParts, onDeleted: (isRemoved: boolean) => void) {
    this.#held = new HeldStream(row, parts);
    this.backgroundCheck = new BackgroundCheck(this.#held, parts);
    this.#successorCheck = new SuccessorCheck(this.#held, parts);
    this.#parts = parts;
    this.#onDeleted = onDeleted;
    this.#strict = row.definition.strict === true ? new StrictEntry(row.stream, parts) : undefined;
    this.#waitsUntilMs = parts.clock.now() + partnerWaitMs;
  }

  get row(): HeldRow {
    return this.#held.row;
  }

  /** Set while this node is the home. */
  get home(): CopiedHome | undefined {
    return this.#home;
  }

  status(): HolderStatus {
    if (this.#isEnded || this.#hasDiskFailed) return { kind: 'none' };
    const { history } = this.#held;
    const { id, holder } = this.row;
    return this.#home === undefined
      ? { kind: 'holder', id, holder, isDamaged: this.#isDamaged, ...history }
      : { kind: 'home', id, copy: this.#home.copy, ...history };
  }

  /** See `CopyPeer.read`. It is no step, because a step of this node may be waiting for the one that asks. */
  async read(range: SequenceRange): Promise<HeldRecords> {
    const { history, repairs } = this.#held;
    const batches = await repairs.readOwn(range);
    // After a cut, the history would not fit the records.
    if (this.#held.repairs !== repairs) throw this.#refusal();
    return { history, batches };
  }

  /** See `CopyPeer.check`. */
  check(range: SequenceRange): Promise<CheckedRange> {
    return this.#held.repairs.check(range, 8 * updateBytes);
  }

  /** Makes this node the first home. */
  create(): Promise<void> {
    return this.#step(async () => {
      await this.#held.save({});
      try {
        await this.#takeOver();
      } catch (error) {
        // The registry may have entered this node although its answer was lost. Then the next look goes on.
        const isUnknown = error instanceof ClusterError && ['deadline-exceeded', 'link-lost'].includes(error.code);
        if (!isUnknown && this.row.terms.length === 0) await this.#delete(false);
        throw error;
      }
    });
  }

  /** Compares the role of this node with what the cluster says. Never rejects: the next look tries again. */
  async look(): Promise<void> {
    this.#home?.tick();
    if (this.#isLooking || this.#isSettled()) return;
    this.#isLooking = true;
    try {
      await this.#step(() => this.#settle());
      this.#lastFault = '';
    } catch (error) {
      const { code } = ClusterError.from(error, 'internal');
      const text = 'the nodes of a stream with copies have not agreed on its home yet';
      if (code !== this.#lastFault && !this.#isEnded) this.#parts.logger.warn(text, { stream: this.row.stream, error });
      this.#lastFault = code;
    }
    this.#isLooking = false;
  }

  /** See `CopyPeer.open`. */
  follow({ home, session, ...facts }: CopyRequest): Promise<CopyStart> {
    if (this.#isHanging) {
      return Promise.reject(new ClusterError('disk-failed', `the disk of node ${this.#parts.self} hangs`));
    }
    return this.#step(async () => {
      const place = this.#parts.directory.find(facts.stream);
      if (place?.home !== home || this.#isOlderThan(place)) throw this.#refusal();
      await this.#stepDown();
      if ((await this.#align(home)) === undefined) throw this.#refusal();
      if (facts.id !== this.row.id) {
        // Both halves of a partition defined the stream. The home has all records of this one now.
        await this.#delete(false);
        throw this.#refusal();
      }
      if (textOf(facts.definition) !== textOf(this.row.definition)) {
        await this.#held.save({ definition: facts.definition });
        await this.#held.reopen();
      }
      this.#standby?.stop();
      this.#session = { id: session, home, isNew: true };
      return { next: this.#held.log.next, holder: this.row.holder };
    });
  }

  /** See `CopyPeer.update`. */
  update(update: CopyUpdate): Promise<void> {
    return this.#step(async () => {
      const session = this.#session;
      if (session?.id !== update.session) throw this.#refusal();
      await this.#held.apply(update, session.isNew);
      session.isNew = false;
      this.#hasDiskFailed = false;
      const last = this.row.terms.at(-1);
      const isComplete = last?.copy === this.#parts.self && last.first <= this.#held.log.next;
      this.#waitsUntilMs = isComplete ? 0 : this.#parts.clock.now() + partnerWaitMs;
    });
  }

  /** See `CopyPeer.tryDisk`. */
  tryDisk(): Promise<void> {
    return this.#step(() => this.#held.save({}));
  }

  /** See `CopyPeer.standBy`. */
  async standBy(request: StandbyRequest): Promise<void> {
    const { topics } = this.row.definition;
    if (this.#isEnded || this.#session === undefined || topics === undefined) throw this.#refusal();
    this.#standby?.stop();
    this.#standby = new Standby(request, topics, this.#parts);
    await this.#standby.ready();
  }

  /** See `CopyPeer.endRecording`. */
  async endRecording(end: RecordingEnd): Promise<void> {
    if (this.#standby?.isEnded !== false) throw this.#refusal();
    await this.#standby.complete(end);
  }

  /** Opens the stream with another definition. The others do not see the home leave, so nobody takes over. */
  redefine(definition: StreamDefinition): Promise<void> {
    return this.#step(async () => {
      const home = this.#home;
      if (home === undefined) throw this.#refusal();
      const error = new ClusterError('unavailable', `stream ${this.row.stream} gets a new definition`);
      await home.drain(error);
      home.stop(error);
      try {
        await this.#held.save({ definition });
        await this.#takeOver();
      } catch (fault) {
        this.#leave(error);
        throw fault;
      }
    });
  }

  /** True for a strict stream that has no home, and of which the registry knows nothing. */
  async isOrphan(): Promise<boolean> {
    const { directory } = this.#parts;
    return (await this.#strict?.isUnknown(this.row.id)) === true && directory.find(this.row.stream)?.present !== true;
  }

  /** Deletes the stream here, and in the registry if this is its home. */
  remove(): Promise<void> {
    return this.#step(async () => {
      if (this.#home !== undefined) await this.#strict?.delete(this.row.id);
      await this.#delete(true);
    });
  }

  /** The copy takes over at once. */
  async stop(): Promise<void> {
    const error = new ClusterError('unavailable', `node ${this.#parts.self}, the home of this stream, stops`);
    await this.#home?.handOverRecording();
    await this.#home?.drain(error);
    this.#isEnded = true;
    await this.#steps;
    this.#leave(error);
    await this.#held.close();
  }

  #step<T>(run: () => Promise<T>): Promise<T> {
    const result = this.#steps.then(async () => {
      if (this.#isEnded) throw this.#refusal();
      await this.#held.open();
      return run();
    });
    // The caller gets the error.
    this.#steps = result.catch(() => undefined);
    return result;
  }

  #isSettled(): boolean {
    const { self, directory } = this.#parts;
    const place = directory.find(this.row.stream);
    if (place?.present !== true) return false;
    if (this.#home !== undefined) return place.home === self && !this.#home.isReplaced && !this.#home.mustHandOver;
    return place.home === this.#session?.home && (place.copy ?? self) === self;
  }

  async #settle(): Promise<void> {
    if (this.#isSettled()) return;
    await this.#stepDown();
    const { self, directory } = this.#parts;
    const place = directory.find(this.row.stream);
    const isOlder = place?.present === true && this.#isOlderThan(place);
    if (place?.present !== true || place.term === undefined || isOlder) {
      const others = await this.#askOthers();
      if (others.isRemoved) await this.#delete(true);
      else if (await this.#isNextHome(others)) await this.#takeOver({ others, isOlder });
      return;
    }
    const status = await this.#align(place.home);
    if (status?.copy === undefined || status.copy === self) return;
    if (await this.#successorCheck.step(status.terms.at(-1)?.id, [place.home, status.copy])) await this.#delete(false);
  }

  /** True if that home has begun the stream anew, because it knew nothing of this one. It must give way, so that records keep their sequences. */
  #isOlderThan(place: StreamPlace): boolean {
    const { definition, createdMs } = this.row;
    const term = reachedTerms(this.#held.history).at(-1)?.number;
    if (term === undefined || createdMs === place.createdMs) return false;
    return isBefore({ home: this.#parts.self, definition, createdMs, term }, place);
  }

  get #candidate(): Candidate {
    return { node: this.#parts.self, isDamaged: this.#isDamaged, ...this.#held.history };
  }

  get #isDamaged(): boolean {
    return this.#parts.store.damageId !== undefined;
  }

  /** Asks every node with a data folder. Rejects while one of them does not answer: it may have more. */
  async #askOthers(): Promise<OtherHolders> {
    const { dataNodes } = this.#parts;
    const answers = await Promise.all(
      dataNodes().map(async ({ name }) => ({ node: name, status: await this.#ask(name) })),
    );
    return new OtherHolders(this.row, this.#candidate, answers);
  }

  async #isNextHome(others: OtherHolders): Promise<boolean> {
    const mayWait = this.#parts.clock.now() < this.#waitsUntilMs;
    if (others.hasHome || (this.#hasDiskFailed && mayWait)) return false;
    const isComplete = this.#waitsUntilMs === 0;
    if (!isComplete && (await this.#strict?.mustWait(this.row, others, mayWait)) === true) return false;
    // The terms that name the partner may be lost.
    if (mayWait && this.#isDamaged && others.ids.length === 0) return false;
    // A better node goes first. If the registry does not list that node, this wait must end.
    if (this.#strict !== undefined && !mayWait) return true;
    return others.better.length === 0 && (isComplete || this.#mayGoOn(others, mayWait));
  }

  /** False while this node waits for the other node of its last term. */
  #mayGoOn(others: OtherHolders, mayWait: boolean): boolean {
    const { self, logger } = this.#parts;
    const last = this.row.terms.at(-1);
    const partner = last?.home === self ? last.copy : last?.home;
    if (partner === undefined || others.nodes.includes(partner)) return true;
    if (mayWait) return false;
    const text = 'a stream goes on without a node that may have more records; they are added when it is back';
    logger.warn(text, { stream: this.row.stream, node: partner });
    return true;
  }

  async #takeOver(succession?: Succession): Promise<void> {
    const { self, newId, logger } = this.#parts;
    const held = this.#held;
    this.#session = undefined;
    const id = newId();
    const entered = await this.#strict?.takeOver(this.row, id, succession);
    const number = entered ?? (this.row.terms.at(-1)?.number ?? 0) + 1;
    await held.reopen();
    const doubt =
      succession !== undefined && this.#mayLackRecords(succession.others) ? { isDoubtful: true } : undefined;
    const term = { id, number, first: held.log.next, home: self, ...doubt };
    await held.save({ terms: addTerm(this.row.terms, term, held.log.first) });
    this.#hasDiskFailed = false;
    this.#home = new CopiedHome(held, term, this.#strict, this.#parts);
    await this.#home.start(this.#standby);
    logger.info('this node is the home of a stream now', { stream: this.row.stream, term: number });
  }

  #mayLackRecords({ ids, missing }: OtherHolders): boolean {
    const isAlone = ids.length === 0 || missing.length > 0;
    return isAlone && this.#waitsUntilMs !== 0 && (this.#isDamaged || this.#held.hasLostEnd);
  }

  async #stepDown(): Promise<void> {
    if (this.#home === undefined) return;
    this.#hasDiskFailed = this.#home.mustHandOver;
    if (this.#hasDiskFailed) {
      const text =
        'the disk is full, hangs or has failed, so a stream moves to its copy: check the disk, and restart this node if it has failed';
      this.#parts.logger.error(text, { stream: this.row.stream });
    }
    this.#leave(new ClusterError('unavailable', `stream ${this.row.stream} has changed its home`));
    this.#waitsUntilMs = this.#parts.clock.now() + partnerWaitMs;
    this.#isHanging = this.#hasDiskFailed;
    try {
      await this.#held.reopen();
    } finally {
      this.#isHanging = false;
    }
  }

  #leave(error: ClusterError): void {
    const home = this.#home;
    this.#home = undefined;
    this.#standby?.stop();
    this.#strict?.clearConcern();
    home?.stop(error);
    if (home !== undefined) this.#parts.directory.withdraw(this.row.stream);
  }

  /** Makes the log here a beginning of the home's log. Resolves with `undefined` if that node is not the home, or if the files here were deleted. */
  async #align(home: string): Promise<HomeStatus | undefined> {
    const status = await this.#ask(home);
    if (status.kind === 'removed') await this.#delete(true);
    if (status.kind !== 'home') return undefined;
    await this.#strict?.checkHome(home, status.terms);
    this.#strict?.clearConcern();
    const { history } = this.#held;
    const fork = findFork(recallTerms(this.#candidate, status), status);
    if (fork >= history.next) return status;
    this.#session = undefined;
    const tail = this.#judgeTail(status, fork);
    if (tail !== 'unconfirmed') await this.#handIn(home, status, fork);
    // A record that is taken back may have replaced an older one of its topic. Only a new copy brings that back.
    if (tail === 'unconfirmed' && this.row.definition.retention?.eventsPerTopic !== undefined) {
      // The registry may still list this holder. After a crash, a part of its files must not count as the whole stream.
      await this.#held.save({ holder: this.#parts.newId() });
      await this.#delete(false);
      return undefined;
    }
    await this.#held.cut(fork);
    const fields = { stream: this.row.stream, home, from: fork, records: history.next - fork };
    this.#parts.logger[tail === 'unconfirmed' ? 'info' : 'warn'](tailTexts[tail], fields);
    if (tail !== 'unconfirmed') this.#strict?.reportMoved(home, { first: fork, next: history.next });
    return status;
  }

  /** Says why the home lacks the last records of this node. */
  #judgeTail(home: HomeStatus, fork: number): keyof typeof tailTexts {
    const own = this.#candidate;
    if (!isSameStream(this.row, home)) return 'forked';
    if (hasHomeLostTail(own, home)) return 'lost';
    const isSynced = (this.row.definition.sync ?? 'always') === 'always';
    if (this.#strict === undefined && !(isSynced && isTailUnconfirmed(own, home))) return 'forked';
    return fork < findConfirmedEnd(own, this.row.confirmed) ? 'lost' : 'unconfirmed';
  }

  async #handIn(home: string, status: HomeStatus, fork: number): Promise<void> {
    const { log, row, repairs } = this.#held;
    const consumers = [...this.#parts.store.table(`consumers/${row.stream}`).entries()];
    const offer = { stream: row.stream, consumers, term: status.terms.at(-1)?.id ?? '', fork, terms: row.terms };
    const reader = repairs.read(fork);
    try {
      while (reader.position < log.end) {
        if (this.#isEnded) throw this.#refusal();
        await this.#parts.peer(home).merge({ ...offer, batches: await reader.next(updateBytes) });
      }
    } finally {
      reader.close();
    }
  }

  #ask(node: string): Promise<HolderStatus> {
    const { stream, id } = this.row;
    return this.#parts.peer(node).status({ stream, id });
  }

  async #delete(isRemoved: boolean): Promise<void> {
    this.#leave(new ClusterError('not-found', `stream ${this.row.stream} was removed`));
    if (isRemoved) this.#parts.directory.forgetHome(this.row.stream);
    await this.#held.delete();
    this.#isEnded = true;
    this.#onDeleted(isRemoved);
  }

  #refusal(): ClusterError {
    return new ClusterError(
      'unavailable',
      `node ${this.#parts.self} cannot keep stream ${this.row.stream} for this home`,
    );
  }
}
