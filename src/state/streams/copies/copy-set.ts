import { isFileStream } from '../../../cluster/access/system-names.js';
import { invariant, must } from '../../../base/assert.js';
import { ClusterError } from '../../../base/errors.js';
import type { LogFields } from '../../../base/logger.js';
import type { PartitionMove } from '../machine/partition-moves.js';
import { addTerm, copiesOfTerm, type Term } from '../machine/term-history.js';
import type { DataNode } from '../stream-directory.js';
import { checkLeader } from './check-leader.js';
import type { Confirmations } from './confirmations.js';
import type { ConfirmedState } from './confirmed-state.js';
import { CopyChoice } from './copy-choice.js';
import { answerMs, type CopyParts, updateBytes } from './copy-context.js';
import type { CopyStart } from './copy-peer.js';
import { CopySender, sendableEnd } from './copy-sender.js';
import { isDiskError } from './disk-trouble.js';
import type { HeldStream } from './held-stream.js';
import { PreferredLeaders } from './preferred-leaders.js';
import type { StrictEntry } from './strict-entry.js';

/**
 * A node that gets the records. Receipts wait for it from `joining` on, and a `complete` one has every confirmed record. A degraded node that the
 * stream can do without stays `filling`, and follows at its own speed.
 */
interface Copy {
  readonly name: string;
  readonly sender: CopySender;
  stage: 'filling' | 'joining' | 'complete';
  /** Set when the node has answered. */
  start: CopyStart | undefined;
  isSending: boolean;
}

/** What the followers of a stream take from its leader. */
export interface CopySetLeader {
  readonly held: HeldStream;
  /** The term with which the leader took over. */
  readonly firstTerm: Term;
  readonly strict: StrictEntry | undefined;
  readonly state: ConfirmedState;
  readonly confirmations: Confirmations;
  /** The followers or the term have changed. */
  readonly onChange: () => void;
}

/** A node refuses a new stream until it has heard of its leader. So a follower that was not complete yet has this time to succeed without a warning. */
const quietMs = 10_000;
/** A stream for which nobody has waited in this time keeps its degraded replicas. Each file is a stream, and each change costs a write to the registry. */
export const idleMs = 600_000;
/** For this time after its answer, the registry counts as working. */
const entryFreshMs = 1000;
/** A steady stream notices within this time what its directory does not announce, such as zones that begin to count. */
const reconcileMs = 5000;
/** The pause after a move of a partition that has failed. A disk that it has filled needs a person. */
const moveAgainMs = { disk: 600_000, other: 10_000 };

/**
 * The followers of a stream, as its leader sees them. A receipt needs each follower that the term names, and for a strict stream each that the registry may
 * list. A follower that fails is taken out of both, and a new one is filled while the others go on. A degraded one is taken out before it fails.
 *
 * A takeover is safe because of three invariants, which hold whichever followers are chosen:
 * 1. Each replica that the registry may list has every confirmed record. So a follower is listed only when it is `complete`, and receipts wait for it
 *    until a list without it is stored.
 * 2. A receipt of a strict stream needs a list with a follower, which this leader has written.
 * 3. A follower that begins another session, as after its restart, is listed again before the next receipt.
 */
export class CopySet {
  /** The registry names another leader, or it is a new one. */
  isReplaced = false;
  readonly #leader: CopySetLeader;
  readonly #parts: CopyParts;
  readonly #choice: CopyChoice;
  readonly #wishes: PreferredLeaders;
  readonly #copies = new Map<string, Copy>();
  /** What the term and the registry got last. Not set while they may name a follower that is gone. */
  #agreed: readonly Copy[] | undefined;
  /** The followers of the last change that has begun. */
  #proposed: readonly Copy[] = [];
  /** A later change has begun, and may have been stored. */
  #isInDoubt = false;
  #isAlone = false;
  #isAgreeing = false;
  #isLeaving = false;
  /** The degraded nodes for which receipts should not wait. This node may be one of them. */
  #avoided: readonly string[] = [];
  /** What has failed waits for the next tick. */
  readonly #resting = new Set<'adding' | 'agreeing'>();
  #entrySeenAtMs = Number.NEGATIVE_INFINITY;
  #move: PartitionMove | undefined;
  #movesAgainAtMs = Number.NEGATIVE_INFINITY;
  #nodesRevision = 0;
  #reconcileAtMs = Number.NEGATIVE_INFINITY;
  #hasWarned = false;
  /** The last follower that has failed since the stream was full, and the time from which that is worth a warning. */
  #lack: { readonly copy: string; readonly error: ClusterError; readonly warnAtMs: number } | undefined;

  constructor(leader: CopySetLeader, parts: CopyParts) {
    this.#leader = leader;
    this.#parts = parts;
    const dataNodes = (): readonly DataNode[] => parts.dataNodes().filter((node) => this.#isSound(node));
    this.#choice = new CopyChoice(leader.held, { ...parts, dataNodes });
    this.#wishes = new PreferredLeaders(leader.held.row.stream, parts);
  }

  /** The nodes that have every confirmed record too, in the order in which they would take over. */
  get names(): readonly string[] {
    return namesOf(this.#agreed ?? []);
  }

  /** True if the stream has all its followers, and no other node is on its way to become one. */
  get isFull(): boolean {
    if (this.#wanted === 0) return this.#isAlone;
    return this.names.length >= this.#wanted && this.#copies.size === this.names.length;
  }

  /** The complete follower to which this leader should hand over; see `PreferredLeaders`. */
  get successor(): string | undefined {
    return this.#isInDoubt ? undefined : this.#wishes.nodes.find((name) => this.names.includes(name));
  }

  /** True if this node is degraded, and receipts should not wait for it. */
  get isAvoided(): boolean {
    return this.#avoided.includes(this.#parts.self);
  }

  /** The complete follower to which this leader should hand over because it `isAvoided`, or by `plan`. Work that only a leader can do must go on there. */
  get relief(): string | undefined {
    const { clock, directory } = this.#parts;
    // A leader can go on without the registry, but its successor could not begin.
    if (this.#isInDoubt || clock.now() - this.#entrySeenAtMs > entryFreshMs) return undefined;
    const planned = this.#move?.from === undefined ? this.#move?.to : undefined;
    if (!this.isAvoided && planned === undefined) return undefined;
    const { stream } = this.#leader.held.row;
    const able = directory.hasWish(stream) ? directory.findWishes(stream) : this.names;
    const heirs = this.#choice.candidates().filter(({ name, isCurrent }) => isCurrent && this.names.includes(name));
    return heirs.find(({ name }) => able.includes(name) && (this.isAvoided || name === planned))?.name;
  }

  get canConfirm(): boolean {
    return this.#isAlone || this.#agreed !== undefined;
  }

  /** True while this node should not stop yet, because its successor would have to wait for a new follower. */
  get lacksSuccessor(): boolean {
    const staying = this.#choice.candidates().map(({ name }) => name);
    const count = this.names.filter((name) => staying.includes(name)).length;
    return this.names.length > 0 && count < Math.min(this.#wanted, staying.length);
  }

  /** The number of the present term. */
  get termNumber(): number {
    return (this.#leader.held.row.terms.at(-1) ?? this.#leader.firstTerm).number;
  }

  /** Begins or ends a move of this partition. Never rejects. */
  async plan(move: PartitionMove | undefined): Promise<void> {
    const { clock, peer, logger } = this.#parts;
    const { stream, id } = this.#leader.held.row;
    this.#move = move?.from !== undefined && clock.now() >= this.#movesAgainAtMs ? move : undefined;
    if (move === undefined || move.from !== undefined) return;
    try {
      // A leader without free space would hand the stream back.
      await peer(move.to).tryDisk({ stream, id, needsRoom: true });
      await this.checkEntry();
      if (!this.#isLeaving) this.#move = move;
    } catch (error) {
      logger.debug('a stream cannot move to its replica', { stream, error });
    }
  }

  /** This node will stop. The follower that takes over then needs a follower itself. */
  prepareToLeave(): void {
    // A node of an earlier release would misread a term with two followers.
    this.#isLeaving = this.#parts.dataNodes().every(({ isCurrent }) => isCurrent);
    this.#move = undefined;
    this.tick();
  }

  tick(): void {
    const { clock, directory } = this.#parts;
    const degraded = this.#findDegraded();
    const isSteady = degraded.length === 0 && this.#isSteady;
    if (!isSteady || directory.nodesRevision !== this.#nodesRevision || clock.now() >= this.#reconcileAtMs) {
      this.#nodesRevision = directory.nodesRevision;
      this.#reconcileAtMs = clock.now() + (isSteady ? reconcileMs : 0);
      this.#reconcile(degraded);
    }
    this.wake();
  }

  /** True if the stream has its followers, and nothing is under way or waits for a time. */
  get #isSteady(): boolean {
    if (!this.isFull || this.#isInDoubt || this.#isLeaving || this.#wishes.isPending) return false;
    if (this.#resting.size > 0 || this.#avoided.length > 0) return false;
    for (const { sender } of this.#copies.values()) if (sender.isOverdue) return false;
    return this.#move === undefined && this.#lack === undefined;
  }

  /** Compares the followers with those that the stream should have. */
  #reconcile(degraded: readonly string[]): void {
    this.#resting.clear();
    this.#wishes.look(this.#isLeaving, degraded);
    this.#avoided = degraded.filter((name) => !this.#wishes.nodes.includes(name));
    for (const copy of this.#copies.values()) {
      const node = this.#findNode(copy);
      if (node !== undefined && (!node.isLeaving || copy.stage === 'complete')) continue;
      this.#lose(copy, new ClusterError('unavailable', `node ${copy.name} has stopped or failed`));
    }
    this.#dropOverdue();
    if (this.isFull) this.#lack = undefined;
    this.#warnOfLack();
    this.#review();
  }

  /** Takes a follower off the list that has lost files. Without new records, the leader would not notice that. */
  dismiss(name: string): void {
    const copy = this.#copies.get(name);
    if (copy?.stage !== 'complete') return;
    void this.#onFailure(copy, new ClusterError('damaged', `node ${name} has lost files of the stream`));
  }

  /** Sends what is new. */
  wake(): void {
    if (this.#isOver) return;
    const { held, state } = this.#leader;
    if (this.#isAlone) this.#confirmUpTo(held.log.end, state.revision, 1);
    for (const copy of this.#copies.values()) if (!copy.isSending && this.#hasWork(copy)) void this.#run(copy);
  }

  close(): void {
    for (const { sender } of this.#copies.values()) sender.close();
  }

  /** Resolves when the records that were merged are safe. */
  async confirmMerged(): Promise<void> {
    // The sender may be the only node that can keep a replica, so a leader without one cannot wait for it. A term without a follower says that no
    // other node may take these records for unconfirmed.
    if (this.#complete.length > 0) await this.#leader.confirmations.wait(this.#leader.held.log.end, 0);
    else await this.#beginTerm([]);
  }

  get #wanted(): number {
    const wanted = (this.#leader.held.row.definition.copies ?? 1) - 1;
    return this.#isLeaving && wanted === 1 ? 2 : wanted;
  }

  get #complete(): readonly Copy[] {
    return [...this.#copies.values()].filter(({ stage }) => stage === 'complete');
  }

  get #isOver(): boolean {
    return this.#leader.confirmations.isEnded || this.isReplaced;
  }

  /** The complete followers on nodes that do not stop. */
  get #staying(): readonly Copy[] {
    return this.#complete.filter((copy) => this.#findNode(copy)?.isLeaving === false);
  }

  /**
   * True if the stream does without its avoided followers. It has fewer replicas for that only if no other node can replace them, so five nodes
   * still survive two failures.
   */
  get #sparesAvoided(): boolean {
    const count = this.#staying.filter((copy) => this.#isSound(copy)).length;
    return count >= this.#wanted || (count > 0 && this.#choice.candidates().length < this.#wanted);
  }

  #findDegraded(): readonly string[] {
    const { self, clock, degraded, dataNodes } = this.#parts;
    const { strict, confirmations } = this.#leader;
    if (strict === undefined || clock.now() - confirmations.awaitedAtMs > idleMs) return [];
    return degraded.findAvoided(() => [
      ...(this.#isLeaving ? [] : [self]),
      ...dataNodes().flatMap(({ name, isLeaving }) => (isLeaving ? [] : name)),
    ]);
  }

  #isSound({ name }: { readonly name: string }): boolean {
    return !this.#avoided.includes(name);
  }

  #isSpared(copy: Copy): boolean {
    return !this.#isSound(copy) && this.#sparesAvoided;
  }

  /** True if dropping this follower would bring no receipt sooner: the stream needs one, no other is ready, and no node is left to try. */
  #isIrreplaceable(copy: Copy): boolean {
    if (this.#leader.strict === undefined) return false;
    for (const other of this.#copies.values()) {
      if (other !== copy && (other.stage === 'complete' || this.#isSpared(other))) return false;
    }
    return this.#parts.dataNodes().length <= this.#wanted;
  }

  /** Ends the long wait for a follower as soon as another one can take its place. */
  #dropOverdue(): void {
    for (const copy of this.#copies.values()) {
      if (!copy.sender.isOverdue || this.#isIrreplaceable(copy)) continue;
      const text = `node ${copy.name} did not answer within ${answerMs} ms`;
      void this.#onFailure(copy, new ClusterError('deadline-exceeded', text));
    }
  }

  /** The complete followers that the stream keeps. One that leaves counts only while there is no other. */
  #findKept(): readonly Copy[] {
    const complete = this.#complete;
    const staying = this.#staying.filter((copy) => !this.#isSpared(copy));
    const rank = ({ name }: Copy): number =>
      this.#wishes.nodes.includes(name) ? 0 : 1 + Number(name === this.#move?.from);
    const spread = this.#choice.spread(staying.length > 0 ? staying : complete);
    return spread.toSorted((one, other) => rank(one) - rank(other)).slice(0, this.#wanted);
  }

  #review(): void {
    if (this.#isOver) return;
    if (!this.#resting.has('adding')) this.#addCopies();
    if (this.#isAgreeing || this.#resting.has('agreeing')) return;
    const kept = this.#findKept();
    const isAgreed = kept.length === this.#agreed?.length && kept.every((copy) => this.#agreed?.includes(copy));
    if (isAgreed && !this.#isInDoubt) this.#dismissOthers(kept);
    else if (kept.length > 0) void this.#agree(() => this.#enter(kept));
    else if (!this.#isAlone && this.#mayGoOnAlone()) void this.#agree(() => this.#goOnAlone());
  }

  #addCopies(): void {
    for (;;) {
      const node = this.#choice.findNext([...this.#copies.keys()], this.#wanted);
      if (node === undefined) break;
      this.#add(node);
    }
    // Last, so that a successor that cannot keep a replica holds back no other node.
    const wished = this.#wishes.nodes.length > 0 || this.#move === undefined ? this.#wishes.nodes : [this.#move.to];
    const next = this.#wanted > 0 ? this.#choice.findAmong(wished, [...this.#copies.keys()]) : undefined;
    if (next !== undefined) this.#add(next);
    if (this.#avoided.length === 0 || this.#findKept().length >= this.#wanted) return;
    // A degraded node is better than none, and it can step in at once if it has followed.
    for (const node of this.#parts.dataNodes()) {
      if (!this.#isSound(node) && !this.#copies.has(node.name)) this.#add(node);
    }
  }

  #add(node: DataNode): void {
    const sender = new CopySender(node, this.#leader.held, this.#leader.state, this.#parts);
    const copy: Copy = { name: node.name, sender, stage: 'filling', start: undefined, isSending: false };
    this.#copies.set(node.name, copy);
    void this.#run(copy);
  }

  #mayGoOnAlone(): boolean {
    if (this.#hasJoiner || this.#leader.strict !== undefined) return false;
    // A stream that grows has had one disk until now.
    return this.#leader.held.row.isGrowing === true || this.#wanted === 0 || this.#choice.isHopeless;
  }

  get #hasJoiner(): boolean {
    return [...this.#copies.values()].some(({ stage }) => stage !== 'filling');
  }

  async #run(copy: Copy): Promise<void> {
    invariant(!copy.isSending, 'one update in flight for each follower');
    copy.isSending = true;
    try {
      copy.start ??= await copy.sender.open(this.#isIrreplaceable(copy));
      while (this.#hasWork(copy)) await (this.#mayJoin(copy) ? this.#fill(copy) : this.#send(copy));
    } catch (error) {
      await this.#onFailure(copy, ClusterError.from(error, 'internal'));
    }
    copy.isSending = false;
  }

  #hasWork(copy: Copy): boolean {
    return copy.sender.isBehind || this.#mayJoin(copy);
  }

  #mayJoin(copy: Copy): boolean {
    return copy.stage === 'filling' && !this.#isSpared(copy);
  }

  /** Lets a node catch up. Receipts wait for it only during the last part. */
  async #fill(copy: Copy): Promise<void> {
    const { held, confirmations } = this.#leader;
    const { sender } = copy;
    const { log } = held;
    const endBefore = log.end;
    // A follower that lost its disk is no witness of the current term any more.
    if (sender.next < confirmations.next && copiesOfTerm(held.row.terms.at(-1)).includes(copy.name)) {
      await this.#beginTerm(this.#findKept());
    }
    for (let before = Infinity; ;) {
      await this.#send(copy);
      const left = sender.next < log.end ? log.bytesFrom(sender.next) : 0;
      // Under load, a follower gets no closer unless the writers wait.
      if (left <= updateBytes / 4 || (left >= before && left <= 4 * updateBytes)) break;
      before = left;
    }
    copy.stage = 'joining';
    this.#isAlone = false;
    // Before its first confirmation, a new leader has promised nothing beyond what it had. All writers would wait for one more update.
    if (confirmations.next > 0 || sender.next < endBefore) await this.#sendUpTo(copy, log.end);
    copy.stage = 'complete';
    this.#choice.noteSuccess(copy.name);
    // The stream may not become full, because the next node restarts already.
    if (this.#lack?.copy === copy.name) this.#lack = undefined;
    this.#review();
  }

  async #sendUpTo(copy: Copy, end: number): Promise<void> {
    do await this.#send(copy);
    while (copy.sender.next < end);
  }

  async #send(copy: Copy): Promise<void> {
    this.#check([copy]);
    await copy.sender.send(this.#isIrreplaceable(copy));
    this.#check([copy]);
    this.#confirm();
  }

  async #onFailure(copy: Copy, error: ClusterError): Promise<void> {
    if (this.#isOver || !this.#has(copy)) return;
    // A complete follower is asked once more before all others. The same holds if the disk of this node is at fault.
    const isOwnDisk = isDiskError(error) && error.node === undefined;
    if (copy.stage !== 'complete' && !isOwnDisk) this.#choice.noteFailure(copy.name, error.code);
    if (copy.name === this.#move?.to) {
      this.#move = undefined;
      this.#movesAgainAtMs = this.#parts.clock.now() + moveAgainMs[isDiskError(error) ? 'disk' : 'other'];
    }
    this.#resting.add('adding');
    this.#lose(copy, error);
    this.#review();
    // Nobody takes over while this node claims the stream, not even its successor after a restart.
    if (error.code === 'conflict') await this.checkEntry();
  }

  /** Finds out whether the registry still names this leader, and keeps its entry up to date. Never rejects. */
  async checkEntry(): Promise<void> {
    const { strict, firstTerm, held } = this.#leader;
    try {
      if ((await strict?.refresh(firstTerm.id)) === false) this.isReplaced = true;
      this.#entrySeenAtMs = this.#parts.clock.now();
    } catch (error) {
      this.#parts.logger.debug('the registry did not answer for a stream', { stream: held.row.stream, error });
    }
  }

  /** See `CopiedStorage.checkLeader`. */
  async checkLeader(): Promise<void> {
    const { strict, firstTerm, held } = this.#leader;
    if (strict === undefined) return;
    const copies = this.#isInDoubt ? [] : this.names;
    await checkLeader(held.row, { copies, isReplaced: () => strict.isReplaced(firstTerm.id) }, this.#parts);
  }

  #lose(copy: Copy, error: ClusterError): void {
    const nowMs = this.#parts.clock.now();
    const mayPass = copy.stage !== 'complete' && !isDiskError(error);
    this.#lack = { copy: copy.name, error, warnAtMs: mayPass ? (this.#lack?.warnAtMs ?? nowMs + quietMs) : nowMs };
    this.#warnOfLack();
    copy.sender.close();
    this.#copies.delete(copy.name);
    if (copy.stage === 'complete') this.#agreed = undefined;
    this.#confirm();
  }

  #warnOfLack(): void {
    if (this.#lack === undefined || this.#parts.clock.now() < this.#lack.warnAtMs) return;
    const { copy, error } = this.#lack;
    this.#lack = undefined;
    this.#warn('a stream lacks a replica and looks for a node that keeps it', { copy, error });
  }

  #warn(text: string, fields: LogFields): void {
    if (!this.#hasWarned) this.#parts.logger.warn(text, { stream: this.#leader.held.row.stream, ...fields });
    this.#hasWarned = true;
  }

  /** One change of the term and the list at a time. */
  async #agree(change: () => Promise<void>): Promise<void> {
    invariant(!this.#isAgreeing, 'one change of the list at a time');
    this.#isAgreeing = true;
    try {
      await change();
    } catch (error) {
      this.#resting.add('agreeing');
      if (!this.#isOver) this.#warn('a stream cannot store which nodes keep it, and retries', { error });
    }
    this.#isAgreeing = false;
    this.#review();
    this.wake();
  }

  async #enter(kept: readonly Copy[]): Promise<void> {
    const { held, strict, firstTerm, onChange } = this.#leader;
    const { self, logger } = this.#parts;
    const isWhole = ({ sender }: Copy): boolean => sender.next >= this.#leader.confirmations.next;
    invariant(kept.every(isWhole), 'a listed copy has every confirmed record');
    // From now on the registry may list each of them, whatever it answers.
    this.#isInDoubt = true;
    this.#proposed = kept;
    if (held.row.isGrowing === true) await held.save({ isGrowing: undefined });
    const copies = kept.map(({ name, start }) => ({ name, ...must(start, 'the answer of a complete copy') }));
    const replicas = [{ name: self, holder: held.row.holder, run: held.run }, ...copies];
    if ((await strict?.list(firstTerm.id, replicas)) === false) this.isReplaced = true;
    this.#entrySeenAtMs = this.#parts.clock.now();
    if (!kept.every((copy) => this.#has(copy))) return;
    // Only now: without a majority, each try would add a term.
    await this.#beginTerm(kept);
    if (!kept.every((copy) => this.#has(copy))) return;
    this.#agreed = kept;
    this.#isInDoubt = false;
    this.#dismissOthers(kept);
    this.#hasWarned &&= !this.isFull;
    onChange();
    logger.info('the replica of a stream is in sync', { stream: held.row.stream, copy: this.names.join(', ') });
  }

  /** Ends the followers that the stream does not need any more. The registry lists none of them. */
  #dismissOthers(agreed: readonly Copy[]): void {
    const kept = this.#findKept();
    for (const copy of this.#copies.values()) {
      const isOver = copy.stage === 'complete' || (agreed.length >= this.#wanted && this.#isSpared(copy));
      if (!isOver || agreed.includes(copy) || kept.includes(copy)) continue;
      copy.sender.close();
      this.#copies.delete(copy.name);
    }
    this.#confirm();
  }

  async #goOnAlone(): Promise<void> {
    const { stream, isGrowing } = this.#leader.held.row;
    await this.#beginTerm([]);
    if (this.#hasJoiner) return;
    this.#isAlone = true;
    this.#leader.onChange();
    if (this.#wanted === 0 || isGrowing === true) return;
    const { logger, fileWarnings, clock } = this.#parts;
    const why = 'no other node has a data directory that works';
    if (!isFileStream(stream)) logger.warn(`a stream continues without its replica: ${why}`, { stream });
    else if (fileWarnings.take(why, clock.now())) logger.warn(`each file is kept without its replica: ${why}`);
  }

  async #beginTerm(copies: readonly Copy[]): Promise<void> {
    this.#check([]);
    const { held, strict } = this.#leader;
    const { row, log } = held;
    const names = namesOf(copies);
    if (copiesOfTerm(row.terms.at(-1)).join() === names.join()) {
      await this.#parts.store.stored();
      return;
    }
    // A follower that takes over adds 1. So a leader that only lost sight of its follower wins when they meet again.
    const number = this.termNumber + (strict === undefined ? 2 : 0);
    const [copy, ...others] = names;
    const partners = { ...(copy !== undefined && { copy }), ...(others.length > 0 && { others }) };
    const term = { id: this.#parts.newId(), number, first: log.end, home: this.#parts.self, ...partners };
    await held.save({ terms: addTerm(row.terms, term, log.first) });
    this.#check([]);
  }

  #confirm(): void {
    if (this.#agreed === undefined || this.#isOver) return;
    const { terms } = this.#leader.held.row;
    let [next, revision, count] = [Infinity, Infinity, 1];
    for (const { stage, sender } of this.#copies.values()) {
      if (stage === 'filling') continue;
      // A follower that has not reached the term would take its newest records for unconfirmed.
      if (!sender.hasReached(terms)) return;
      next = Math.min(next, sender.next);
      revision = Math.min(revision, sender.revision);
      count += 1;
    }
    // Without a follower `next` has no bound, and would confirm all later records.
    invariant(count > 1, 'that the agreed followers are among the copies');
    this.#assertHeld(this.#agreed, next);
    this.#assertHeld(this.#proposed, next);
    this.#confirmUpTo(next, revision, count);
  }

  #assertHeld(listed: readonly Copy[], next: number): void {
    for (const copy of listed) {
      invariant(this.#has(copy), 'no receipt after the session of a listed follower has ended');
      invariant(copy.sender.next >= next, 'a confirmed record on each follower that may be listed');
    }
  }

  #confirmUpTo(next: number, revision: number, copies: number): void {
    const { held, confirmations, strict } = this.#leader;
    // Only a listed follower can tell a successor of this receipt.
    invariant(copies > 1 || strict === undefined, 'two disks for a receipt of a strict stream');
    invariant(next <= sendableEnd(held.log), 'a confirmed record on the disk of the leader');
    held.keepFrom(Math.max(next, confirmations.next));
    confirmations.confirm(next, revision, copies);
  }

  #has(copy: Copy): boolean {
    return this.#copies.get(copy.name) === copy;
  }

  #findNode({ sender: { node } }: Copy): DataNode | undefined {
    return this.#parts.dataNodes().find(({ name, epoch }) => name === node.name && epoch === node.epoch);
  }

  #check(copies: readonly Copy[]): void {
    if (!this.#isOver && copies.every((copy) => this.#has(copy))) return;
    throw new ClusterError(
      'unavailable',
      `stream ${this.#leader.held.row.stream} has changed its leader or its replicas`,
    );
  }
}

function namesOf(copies: readonly Copy[]): readonly string[] {
  return copies.map(({ name }) => name).toSorted();
}
