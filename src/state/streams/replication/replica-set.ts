/**
 * The leader's side of replicating one stream. The leader syncs each batch and then sends it to its followers. A record
 * is *confirmed*, and its writer gets a *receipt*, when all in-sync followers have stored it. No majority decides, so
 * one unresponsive follower blocks all receipts. The leader therefore removes it from the list of in-sync followers,
 * continues with the rest, and lets another node catch up in the background.
 *
 * The list is stored in a *term*: a stretch of the log with one leader and the same followers. A *strict* stream also
 * stores the list in the registry, which lets only a listed node take over, and it issues no receipt without a
 * follower. Any other stream continues alone while it gets its first follower, if there is no candidate, or if all have
 * failed and one because of its disk. Its logs are merged after a partition. In stored and wire names, `home` is the
 * leader and `copy` a follower.
 *
 * `ReplicationPolicy` decides which followers the stream should have. `InSyncList` stores the list, confirms records,
 * and has the invariants. `ReplicaSet` runs a session with each follower, and changes the list until it matches the
 * policy. `ReplicatedLeader` calls `tick` periodically, and `wake` for new records.
 *
 * A follower goes through three stages, and never back:
 *
 * - `filling`: it catches up, and receipts do not wait for it. A degraded node that the stream can do without stays
 *   here, as a *learner*. A complete follower becomes one only in a new session.
 * - `joining`: it gets the last part, and receipts wait for it. Otherwise it would never catch up with a busy stream.
 * - `complete`: it has every confirmed record, and receipts still wait for it. Only now may it be listed.
 *
 * A session ends in one of two ways. A *surplus* follower is removed after a list without it is stored, so receipts
 * continue meanwhile. A *lost* one is removed immediately, and if it was complete, receipts stop until a new list is
 * stored. If the node is chosen again, a new session begins with `filling`.
 */
import { isFileStream } from '../../../cluster/access/system-names.ts';
import { invariant } from '../../../base/assert.ts';
import { ClusterError } from '../../../base/errors.ts';
import { expectedAtStop } from '../../../base/expected-at-stop.ts';
import type { LogFields } from '../../../base/logger.ts';
import { followersOfTerm } from '../machine/term-history.ts';
import type { DataNode } from '../stream-directory.ts';
import { responseTimeoutMs, type ReplicationParts, updateBytes } from './replication-context.ts';
import { ReplicationPolicy } from './replication-policy.ts';
import { ReplicationSender } from './replication-sender.ts';
import { isDiskError } from './disk-monitor.ts';
import { type Follower, InSyncList, type Leadership } from './in-sync-list.ts';

/**
 * Delay of the warning about a lost follower that was not complete yet. A node refuses a new stream until it has
 * learned of its leader, so even a healthy start can lose a follower.
 */
const warningDelayMs = 10_000;
/**
 * Interval at which a stream without pending changes is compared with its policy. It catches changes that the directory
 * does not announce, such as zones becoming relevant for the choice of followers. Doing that in every tick would be the
 * largest periodic work of an idle node.
 */
const reconcileMs = 5000;
/** A follower joins when it lags by no more than this, so that writers wait for only one small update. */
const joinLagBytes = updateBytes / 4;
/**
 * A follower whose lag has stopped shrinking joins if it lags by no more than this. Under load it may get no closer
 * unless the writers wait.
 */
const stalledJoinLagBytes = 4 * updateBytes;

/** The followers of a stream, for as long as this node leads it. */
export class ReplicaSet {
  readonly inSync: InSyncList;
  readonly policy: ReplicationPolicy;
  readonly #leader: Leadership;
  readonly #parts: ReplicationParts;
  /** The open sessions by node. `inSync` and `policy` read this map. */
  readonly #followers = new Map<string, Follower>();
  /**
   * State of the write of the in-sync list, of which only one runs at a time. A failed write is retried in the next
   * tick, because an immediate retry could spin.
   */
  #listWrite: 'idle' | 'running' | 'failed' = 'idle';
  /**
   * True from a failed session until the next tick. No session is opened meanwhile, because an immediate retry could
   * spin.
   */
  #isAddingPaused = false;
  /** The directory's `nodesRevision` at the last reconciliation in `tick`. */
  #nodesRevision = 0;
  #reconcileAtMs = Number.NEGATIVE_INFINITY;
  /**
   * The delayed warning about the last lost follower. It is dropped if that follower catches up in time, or the stream
   * is fully replicated again.
   */
  #pendingWarning: { readonly copy: string; readonly error: ClusterError; readonly atMs: number } | undefined;
  /** True after a warning. Further ones are suppressed until the stream is fully replicated again. */
  #hasWarned = false;

  constructor(leader: Leadership, parts: ReplicationParts) {
    this.#leader = leader;
    this.#parts = parts;
    this.inSync = new InSyncList(leader, this.#followers, parts);
    this.policy = new ReplicationPolicy(leader, this.#followers, this.inSync, parts);
  }

  /** True if the stream has all its followers in sync, and no session with any other node is open. */
  get isFullyReplicated(): boolean {
    if (this.policy.desiredCount === 0) return this.inSync.state === 'alone';
    const { length } = this.inSync.names;
    return length >= this.policy.desiredCount && this.#followers.size === length;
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

  /** Sends new records and state to the followers. A leader that is alone confirms them immediately. */
  wake(): void {
    if (!this.inSync.isLeading) return;
    this.inSync.confirmAlone();
    for (const follower of this.#followers.values()) {
      if (!follower.isSending && this.#hasWork(follower)) void this.#replicate(follower);
    }
  }

  /** Prepares for the shutdown of this node. The follower that takes over will need a follower itself. */
  prepareToLeave(): void {
    this.policy.noteLeaving();
    this.tick();
  }

  /** Drops a follower that reports lost files. Without new records, the leader would not notice the loss itself. */
  dropCorrupt(name: string): void {
    const follower = this.#followers.get(name);
    if (follower?.stage !== 'complete') return;
    void this.#onFailure(follower, new ClusterError('damaged', `node ${name} has lost files of the stream`));
  }

  /**
   * Called after the leader has appended records that only a returning replica had. Resolves when that replica may
   * delete them.
   */
  async confirmMerged(): Promise<void> {
    const hasComplete = [...this.#followers.values()].some(({ stage }) => stage === 'complete');
    // Without a complete follower, do not wait for one: the returning replica may be the only candidate. Begin a term
    // without followers instead, because records of such a term are never discarded as unconfirmed.
    if (hasComplete) await this.#leader.confirmations.wait(this.#leader.held.log.end, 0);
    else await this.inSync.beginTerm([]);
  }

  close(): void {
    for (const { sender } of this.#followers.values()) sender.close();
  }

  // Making the list match the policy

  /** True if the stream has all its followers, and no change, retry or warning is pending. */
  get #isSteady(): boolean {
    if (!this.isFullyReplicated || this.inSync.state === 'changing' || !this.policy.isSteady) return false;
    for (const { sender } of this.#followers.values()) if (sender.isOverdue) return false;
    return !this.#isAddingPaused && this.#listWrite !== 'failed' && this.#pendingWarning === undefined;
  }

  /** True if receipts wait for a follower, because one is `joining` or `complete`. */
  get #doReceiptsAwaitFollower(): boolean {
    return [...this.#followers.values()].some(({ stage }) => stage !== 'filling');
  }

  /**
   * Takes the next step towards the policy. Runs again whenever a follower completes or fails, and after each write of
   * the list.
   */
  #reconcile(): void {
    const { inSync, policy } = this;
    if (!inSync.isLeading) return;
    if (!this.#isAddingPaused) policy.chooseNew((node) => this.#openSession(node));
    if (this.#listWrite !== 'idle') return;
    const chosen = policy.chooseInSync();
    if (policy.awaitsFormerReplica(chosen)) return;
    if (inSync.isStored(chosen)) this.#removeSurplus(chosen);
    else if (chosen.length > 0) void this.#writeList(() => inSync.store(chosen, () => this.#onListed(chosen)));
    else if (inSync.state !== 'alone' && !this.#doReceiptsAwaitFollower && policy.allowsReceiptsWithoutFollower) {
      void this.#writeList(() => this.#continueAlone());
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

  async #continueAlone(): Promise<void> {
    const { stream, isGrowing } = this.#leader.held.row;
    await this.inSync.beginTerm([]);
    if (this.#doReceiptsAwaitFollower) return;
    this.inSync.becomeAlone();
    this.#leader.onChange();
    // Being alone is expected if no follower is wanted, or the stream is just getting its first one (`isGrowing`).
    if (this.policy.desiredCount === 0 || isGrowing === true) return;
    const { logger, fileWarnings, clock } = this.#parts;
    const why = 'no other node has a data directory that works';
    // Each uploaded file is a stream, so their warnings are rate limited.
    if (!isFileStream(stream)) logger.warn(`a stream continues without its replica: ${why}`, { stream });
    else if (fileWarnings.take(why, clock.now())) logger.warn(`each file is kept without its replica: ${why}`);
  }

  // Running a session

  #openSession(node: DataNode): void {
    const sender = new ReplicationSender(node, this.#leader.held, this.#leader.state, this.#parts);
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
    // The current term says that this follower has every confirmed record, but it has lost some. Later records need a
    // term that does not name it.
    if (sender.next < confirmations.next && followersOfTerm(held.row.terms.at(-1)).includes(name)) {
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
    // Send the rest. A new leader that has confirmed nothing yet can skip this, because all earlier receipts are for
    // records before `endBefore`. That spares its waiting writers one update.
    if (confirmations.next > 0 || sender.next < endBefore) await this.#sendUpTo(follower, log.end);
    follower.stage = 'complete';
    this.policy.noteComplete(follower);
    // Cancel the warning now. In a rolling restart, the next node may stop before the stream is fully replicated.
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

  /** Drops the followers that are lost although no call has failed. */
  #checkFollowers(): void {
    for (const follower of this.#followers.values()) {
      if (!this.policy.isGone(follower)) continue;
      this.#removeLost(follower, new ClusterError('unavailable', `node ${follower.name} has stopped or failed`));
    }
    // The longer timeout of an irreplaceable follower ends as soon as another one can take its place.
    for (const follower of this.#followers.values()) {
      if (!follower.sender.isOverdue || this.policy.isIrreplaceable(follower)) continue;
      const message = `node ${follower.name} did not answer within ${responseTimeoutMs} ms`;
      void this.#onFailure(follower, new ClusterError('deadline-exceeded', message));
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
    // A `conflict` suggests that the follower knows a newer leader, so check the registry. If this node is deposed, it
    // must step down: as long as it announces itself as the leader, nobody else takes over, not even that newer leader
    // after a restart.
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
    // A complete follower may be in the stored list, even through a write whose response was lost, so receipts must
    // stop. A joining one is never listed, and the receipts that waited for it can be issued now.
    if (follower.stage === 'complete') this.inSync.becomeStale();
    this.inSync.confirmReplicated();
  }

  /**
   * Removes the complete followers that are neither listed nor about to be, and the learners once the list is full. The
   * list MUST be `stored`.
   */
  #removeSurplus(listed: readonly Follower[]): void {
    const chosen = this.policy.chooseInSync();
    const isListFull = listed.length >= this.policy.desiredCount;
    for (const follower of this.#followers.values()) {
      const isRemovable = follower.stage === 'complete' || (isListFull && this.policy.shouldBeLearner(follower));
      if (!isRemovable || listed.includes(follower) || chosen.includes(follower)) continue;
      follower.sender.close();
      this.#followers.delete(follower.name);
    }
    this.inSync.confirmReplicated();
  }

  #warnIfDue(): void {
    if (this.#pendingWarning === undefined || this.#parts.clock.now() < this.#pendingWarning.atMs) return;
    const { copy, error } = this.#pendingWarning;
    this.#pendingWarning = undefined;
    this.#warnOnce('a stream lacks a replica and looks for a node that keeps it', expectedAtStop({ copy, error }));
  }

  #warnOnce(message: string, fields: LogFields): void {
    if (!this.#hasWarned) this.#parts.logger.warn(message, { stream: this.#leader.held.row.stream, ...fields });
    this.#hasWarned = true;
  }
}
