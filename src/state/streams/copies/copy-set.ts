/**
 * The leader's side of replicating one stream. The leader syncs each batch and then sends it to its followers. A record is *confirmed*, and its writer
 * gets a *receipt*, when all in-sync followers have stored it. No majority decides, so one silent follower stops all receipts. The leader therefore
 * takes it off the list of in-sync followers, goes on with the rest, and fills another node in the background.
 *
 * The list is stored in a *term*: a stretch of the log with one leader and the same followers. A *strict* stream also keeps the list in the registry,
 * which lets only a listed node take over, and it gives no receipt without a follower. Any other stream goes on alone while it gets its first follower,
 * if there is no candidate, or if all have failed and one because of its disk. Its logs are merged after a partition.
 * In stored and wire names, `home` is the leader and `copy` a follower.
 *
 * `CopyPolicy` says which followers the stream should have. `InSyncList` stores the list and confirms records, and has the invariants. `CopySet` runs a
 * session with each follower, and changes the list until it matches the policy. `ReplicatedLeader` calls `tick` periodically, and `wake` for new records.
 *
 * A follower goes through three stages, and never back:
 *
 * - `filling`: it catches up, and receipts do not wait for it. A degraded node that the stream can do without stays here, as a *learner*. A complete
 *   follower becomes one only in a new session.
 * - `joining`: it gets the last part, and receipts wait for it. Otherwise a busy stream would always have confirmed more than it has.
 * - `complete`: it has every confirmed record, and receipts still wait for it. Only now may it be listed.
 *
 * A session ends in one of two ways. A *surplus* follower is removed after a list without it is stored, so receipts go on meanwhile. A *lost* one is
 * removed at once, and if it was complete, receipts stop until a new list is stored. If the node is chosen again, a new session begins with `filling`.
 */
import { isFileStream } from '../../../cluster/access/system-names.js';
import { invariant } from '../../../base/assert.js';
import { ClusterError } from '../../../base/errors.js';
import type { LogFields } from '../../../base/logger.js';
import { copiesOfTerm } from '../machine/term-history.js';
import type { DataNode } from '../stream-directory.js';
import { answerMs, type CopyParts, updateBytes } from './copy-context.js';
import { CopyPolicy } from './copy-policy.js';
import { CopySender } from './copy-sender.js';
import { isDiskError } from './disk-trouble.js';
import { type Follower, InSyncList, type Leadership } from './in-sync-list.js';

/**
 * A node refuses a new stream until it has heard of its leader, so even a healthy start can lose a follower. One that was not complete has this time to
 * succeed without a warning. Set in 200a60a95, which cites no measurement.
 */
const warningDelayMs = 10_000;
/**
 * A steady stream notices within this time what its directory does not announce, such as zones that begin to count. Reconciling in every tick would be
 * the largest periodic work of an idle node (59d3fad13).
 */
const reconcileMs = 5000;
/** A follower joins when it lags by no more than this, so that writers wait for one small update. Set in 5d8024e71, which cites no measurement. */
const joinLagBytes = updateBytes / 4;
/** Under load a follower may get no closer unless the writers wait. It then joins from this lag. Set in 0c2eab807, which cites no measurement. */
const stalledJoinLagBytes = 4 * updateBytes;

/** The followers of a stream, for as long as this node leads it. */
export class CopySet {
  readonly inSync: InSyncList;
  readonly policy: CopyPolicy;
  readonly #leader: Leadership;
  readonly #parts: CopyParts;
  /** The open sessions by node. `inSync` and `policy` read this map. */
  readonly #followers = new Map<string, Follower>();
  /** The list has one write at a time. A failed one is retried in the next tick, because a retry at once could spin. */
  #listWrite: 'idle' | 'running' | 'failed' = 'idle';
  /** For the same reason, no session is opened between a failed one and the next tick. */
  #isAddingPaused = false;
  #nodesRevision = 0;
  #reconcileAtMs = Number.NEGATIVE_INFINITY;
  /** The last follower that was lost. A delayed warning is dropped if that one catches up, or the stream is fully replicated, in time. */
  #pendingWarning: { readonly copy: string; readonly error: ClusterError; readonly atMs: number } | undefined;
  /** One warning is enough until the stream is fully replicated again. */
  #hasWarned = false;

  constructor(leader: Leadership, parts: CopyParts) {
    this.#leader = leader;
    this.#parts = parts;
    this.inSync = new InSyncList(leader, this.#followers, parts);
    this.policy = new CopyPolicy(leader, this.#followers, this.inSync, parts);
  }

  /** True if the stream has all its followers in sync, and no other node is on its way to become one. */
  get isFullyReplicated(): boolean {
    if (this.policy.wantedCount === 0) return this.inSync.state === 'alone';
    const { length } = this.inSync.names;
    return length >= this.policy.wantedCount && this.#followers.size === length;
  }

  /** Reacts to changes of the cluster, and retries what has failed. */
  tick(): void {
    const { clock, directory } = this.#parts;
    const degraded = this.policy.findDegraded();
    const isSteady = degraded.length === 0 && this.#isSteady;
    if (!isSteady || directory.nodesRevision !== this.#nodesRevision || clock.now() >= this.#reconcileAtMs) {
      this.#nodesRevision = directory.nodesRevision;
      this.#reconcileAtMs = clock.now() + (isSteady ? reconcileMs : 0);
      this.#isAddingPaused = false;
      if (this.#listWrite === 'failed') this.#listWrite = 'idle';
      this.policy.update(degraded);
      this.#checkFollowers();
      this.#reconcile();
    }
    this.wake();
  }

  /** Sends what is new. A leader that is alone confirms it at once. */
  wake(): void {
    if (!this.inSync.isLeading) return;
    this.inSync.confirmAlone();
    for (const follower of this.#followers.values()) {
      if (!follower.isSending && this.#hasWork(follower)) void this.#replicate(follower);
    }
  }

  /** This node will stop. The follower that takes over then needs a follower itself. */
  prepareToLeave(): void {
    this.policy.noteLeaving();
    this.tick();
  }

  /** A follower reports that it has lost files. Without new records, the leader would not notice that. */
  dropDamaged(name: string): void {
    const follower = this.#followers.get(name);
    if (follower?.stage !== 'complete') return;
    void this.#onFailure(follower, new ClusterError('damaged', `node ${name} has lost files of the stream`));
  }

  /** A returning replica has handed in records that only it had, and the leader has appended them. Resolves when they are safe. */
  async confirmMerged(): Promise<void> {
    const hasComplete = [...this.#followers.values()].some(({ stage }) => stage === 'complete');
    // The sender may be the only node that can keep a replica, so a leader without one cannot wait for it. A term without a follower says that no
    // other node may take these records for unconfirmed.
    if (hasComplete) await this.#leader.confirmations.wait(this.#leader.held.log.end, 0);
    else await this.inSync.beginTerm([]);
  }

  close(): void {
    for (const { sender } of this.#followers.values()) sender.close();
  }

  // Making the list match the policy

  /** True if the stream has its followers, and nothing is under way or waits for a time. */
  get #isSteady(): boolean {
    if (!this.isFullyReplicated || this.inSync.state === 'changing' || !this.policy.isSteady) return false;
    for (const { sender } of this.#followers.values()) if (sender.isOverdue) return false;
    return !this.#isAddingPaused && this.#listWrite !== 'failed' && this.#pendingWarning === undefined;
  }

  get #awaitsFollower(): boolean {
    return [...this.#followers.values()].some(({ stage }) => stage !== 'filling');
  }

  /** Takes the next step. It runs again whenever a follower is complete or fails, and after each write of the list. */
  #reconcile(): void {
    const { inSync, policy } = this;
    if (!inSync.isLeading) return;
    if (!this.#isAddingPaused) policy.chooseNew((node) => this.#add(node));
    if (this.#listWrite !== 'idle') return;
    const chosen = policy.chooseInSync();
    if (inSync.isStored(chosen)) this.#removeSurplus(chosen);
    else if (chosen.length > 0) void this.#writeList(() => inSync.store(chosen, () => this.#onListed(chosen)));
    else if (inSync.state !== 'alone' && !this.#awaitsFollower && policy.allowsAlone) {
      void this.#writeList(() => this.#goOnAlone());
    }
  }

  async #writeList(write: () => Promise<void>): Promise<void> {
    invariant(this.#listWrite === 'idle', 'one change of the list at a time');
    this.#listWrite = 'running';
    try {
      await write();
      this.#listWrite = 'idle';
    } catch (error) {
      this.#listWrite = 'failed';
      if (this.inSync.isLeading) this.#warnOnce('a stream cannot store which nodes keep it, and retries', { error });
    }
    this.#reconcile();
    this.wake();
  }

  #onListed(listed: readonly Follower[]): void {
    this.#removeSurplus(listed);
    this.#hasWarned &&= !this.isFullyReplicated;
    this.#leader.onChange();
    const { stream } = this.#leader.held.row;
    this.#parts.logger.info('the replica of a stream is in sync', { stream, copy: this.inSync.names.join(', ') });
  }

  async #goOnAlone(): Promise<void> {
    const { stream, isGrowing } = this.#leader.held.row;
    await this.inSync.beginTerm([]);
    if (this.#awaitsFollower) return;
    this.inSync.becomeAlone();
    this.#leader.onChange();
    if (this.policy.wantedCount === 0 || isGrowing === true) return;
    const { logger, fileWarnings, clock } = this.#parts;
    const why = 'no other node has a data directory that works';
    if (!isFileStream(stream)) logger.warn(`a stream continues without its replica: ${why}`, { stream });
    else if (fileWarnings.take(why, clock.now())) logger.warn(`each file is kept without its replica: ${why}`);
  }

  // Running a session

  #add(node: DataNode): void {
    const sender = new CopySender(node, this.#leader.held, this.#leader.state, this.#parts);
    const follower: Follower = { name: node.name, sender, stage: 'filling', start: undefined, isSending: false };
    this.#followers.set(node.name, follower);
    void this.#replicate(follower);
  }

  /** Sends until the follower has everything. The calls to an irreplaceable follower get a longer timeout. */
  async #replicate(follower: Follower): Promise<void> {
    invariant(!follower.isSending, 'one update in flight for each follower');
    follower.isSending = true;
    try {
      follower.start ??= await follower.sender.open(this.policy.isIrreplaceable(follower));
      while (this.#hasWork(follower)) await (this.#mayJoin(follower) ? this.#catchUp(follower) : this.#send(follower));
    } catch (error) {
      await this.#onFailure(follower, ClusterError.from(error, 'internal'));
    }
    follower.isSending = false;
  }

  #hasWork(follower: Follower): boolean {
    return follower.sender.isBehind || this.#mayJoin(follower);
  }

  #mayJoin(follower: Follower): boolean {
    return follower.stage === 'filling' && !this.policy.shouldBeLearner(follower);
  }

  /** Takes a follower from `filling` to `complete`. */
  async #catchUp(follower: Follower): Promise<void> {
    const { held, confirmations } = this.#leader;
    const { name, sender } = follower;
    const { log } = held;
    const endBefore = log.end;
    // The term says that this node has every confirmed record, but it has lost some. Later records need a term that does not name it.
    if (sender.next < confirmations.next && copiesOfTerm(held.row.terms.at(-1)).includes(name)) {
      await this.inSync.beginTerm(this.policy.chooseInSync());
    }
    for (let lagBefore = Infinity; ;) {
      await this.#send(follower);
      const lag = sender.next < log.end ? log.bytesFrom(sender.next) : 0;
      if (lag <= joinLagBytes || (lag >= lagBefore && lag <= stalledJoinLagBytes)) break;
      lagBefore = lag;
    }
    follower.stage = 'joining';
    if (this.inSync.state === 'alone') this.inSync.becomeStale();
    // Before its first confirmation, a new leader has promised nothing beyond `endBefore`. It then skips this update, for which all writers would wait.
    if (confirmations.next > 0 || sender.next < endBefore) await this.#sendUpTo(follower, log.end);
    follower.stage = 'complete';
    this.policy.noteComplete(follower);
    // In a rolling restart, the next node may go before the stream is fully replicated.
    if (this.#pendingWarning?.copy === name) this.#pendingWarning = undefined;
    this.#reconcile();
  }

  async #sendUpTo(follower: Follower, end: number): Promise<void> {
    do await this.#send(follower);
    while (follower.sender.next < end);
  }

  async #send(follower: Follower): Promise<void> {
    this.inSync.requireLeading(follower);
    await follower.sender.send(this.policy.isIrreplaceable(follower));
    this.inSync.requireLeading(follower);
    this.inSync.confirmReplicated();
  }

  // Ending a session

  /** Finds the followers that are lost although no call has failed. */
  #checkFollowers(): void {
    for (const follower of this.#followers.values()) {
      if (!this.policy.isGone(follower)) continue;
      this.#removeLost(follower, new ClusterError('unavailable', `node ${follower.name} has stopped or failed`));
    }
    // The longer timeout of an irreplaceable follower ends as soon as another one can take its place.
    for (const follower of this.#followers.values()) {
      if (!follower.sender.isOverdue || this.policy.isIrreplaceable(follower)) continue;
      const text = `node ${follower.name} did not answer within ${answerMs} ms`;
      void this.#onFailure(follower, new ClusterError('deadline-exceeded', text));
    }
    if (this.isFullyReplicated) this.#pendingWarning = undefined;
    this.#warnIfDue();
  }

  async #onFailure(follower: Follower, error: ClusterError): Promise<void> {
    if (!this.inSync.isLeading || !this.inSync.hasSession(follower)) return;
    this.policy.noteFailure(follower, error);
    this.#isAddingPaused = true;
    this.#removeLost(follower, error);
    this.#reconcile();
    // The follower may know a newer leader. This node must find out, because nobody takes over while it claims the stream, not even that leader after a restart.
    if (error.code === 'conflict') await this.inSync.checkRegistry();
  }

  #removeLost(follower: Follower, error: ClusterError): void {
    const nowMs = this.#parts.clock.now();
    const mayBeTransient = follower.stage !== 'complete' && !isDiskError(error);
    const atMs = mayBeTransient ? (this.#pendingWarning?.atMs ?? nowMs + warningDelayMs) : nowMs;
    this.#pendingWarning = { copy: follower.name, error, atMs };
    this.#warnIfDue();
    follower.sender.close();
    this.#followers.delete(follower.name);
    // Any complete follower may be listed, if only by a write whose answer was lost. A joining one is not, and may have held receipts back.
    if (follower.stage === 'complete') this.inSync.becomeStale();
    this.inSync.confirmReplicated();
  }

  /** Removes the complete followers that are neither listed nor about to be, and the learners once the list is full. The list MUST be `stored`. */
  #removeSurplus(listed: readonly Follower[]): void {
    const chosen = this.policy.chooseInSync();
    const isListFull = listed.length >= this.policy.wantedCount;
    for (const follower of this.#followers.values()) {
      const mayGo = follower.stage === 'complete' || (isListFull && this.policy.shouldBeLearner(follower));
      if (!mayGo || listed.includes(follower) || chosen.includes(follower)) continue;
      follower.sender.close();
      this.#followers.delete(follower.name);
    }
    this.inSync.confirmReplicated();
  }

  #warnIfDue(): void {
    if (this.#pendingWarning === undefined || this.#parts.clock.now() < this.#pendingWarning.atMs) return;
    const { copy, error } = this.#pendingWarning;
    this.#pendingWarning = undefined;
    this.#warnOnce('a stream lacks a replica and looks for a node that keeps it', { copy, error });
  }

  #warnOnce(text: string, fields: LogFields): void {
    if (!this.#hasWarned) this.#parts.logger.warn(text, { stream: this.#leader.held.row.stream, ...fields });
    this.#hasWarned = true;
  }
}
