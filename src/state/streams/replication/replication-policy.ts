import type { ClusterError } from '../../../base/errors.ts';
import type { PartitionMove } from '../machine/partition-moves.ts';
import { replicasOfTerm } from '../machine/term-history.ts';
import type { DataNode } from '../stream-directory.ts';
import { FollowerChoice } from './follower-choice.ts';
import { type ReplicationParts, responseTimeoutMs } from './replication-context.ts';
import { isDiskError } from './disk-monitor.ts';
import type { Follower, InSyncList, Leadership } from './in-sync-list.ts';
import { PreferredLeaders } from './preferred-leaders.ts';

/**
 * The move that rebalancing of partitions plans for this stream: the node `to` becomes its leader, or replaces its
 * follower `from`.
 */
type Rebalance =
  | { readonly kind: 'none' }
  | { readonly kind: 'leader'; readonly to: string }
  | { readonly kind: 'follower'; readonly to: string; readonly from: string };

/**
 * A stream is idle if no writer has waited for it within this time. An idle stream does not replace replicas on
 * degraded nodes, because each replacement costs a write to the registry (decision 122), and there can be very many
 * idle streams: each stored file is one.
 */
export const idleMs = 600_000;
/**
 * The registry counts as available for this time after its last response. A degraded leader queries the registry twice
 * within this time.
 */
const registryFreshMs = 1000;
/**
 * Delay before a failed move is retried. It is long after a disk error, because a disk that the move has filled needs
 * an operator.
 */
const moveRetryMs = { disk: 600_000, other: 10_000 };
/** If too many followers are complete, those with the lowest rank stay. Only the order of the numbers matters. */
const ranks = { preferredLeader: 0, ordinary: 1, movingAway: 2 };

/**
 * Decides which nodes should follow a stream, and to which of them the leader should hand over. `ReplicaSet` carries
 * the decisions out. A _receipt_, the acknowledgement of an append, waits for all in-sync followers, and only a
 * _complete_ follower, which has caught up, can be listed as in sync. A _strict_ stream stores that list in the
 * registry.
 *
 * A wrong choice costs time, but breaks no invariant of `InSyncList`. Normally `FollowerChoice` spreads `copies - 1`
 * followers over zones and hosts. Four situations change that:
 *
 * - A node is *degraded*: its disk is slow, it is starved of CPU time, or it was just partitioned. It would delay every
 *   receipt, so a strict stream that is being written *avoids* it. An avoided leader hands over. An avoided follower
 *   leaves the in-sync list as soon as the stream can do without it. If no node can replace it, it returns as a
 *   *learner*: it gets the records, but no receipt waits for it.
 * - Another node is a *preferred leader*: it has work that only the leader can do, such as sending the queue of a
 *   bridge, and this node has none. It becomes a follower, and then the leader.
 * - Partitions are *rebalanced*. A new follower catches up before the old one is removed, and the leader moves by a
 *   handover.
 * - This node is *leaving*. A stream with one follower gets a second one, so that the next leader has a follower from
 *   its start.
 */
export class ReplicationPolicy {
  /** The leader on this node. Its `held.row` is the stored metadata of the stream. */
  readonly #leader: Leadership;
  readonly #followers: ReadonlyMap<string, Follower>;
  readonly #inSync: InSyncList;
  readonly #parts: ReplicationParts;
  /** Chooses among the nodes that are not avoided. */
  readonly #choice: FollowerChoice;
  readonly #preferred: PreferredLeaders;
  /** The degraded nodes that the stream avoids. This node may be one of them. */
  #avoided: readonly string[] = [];
  #rebalance: Rebalance = { kind: 'none' };
  #moveRetryAtMs = Number.NEGATIVE_INFINITY;
  #isLeaving = false;
  /** The replicas under the previous leader, and until when the first in-sync list waits for them. */
  readonly #former: { readonly names: readonly string[]; readonly awaitedUntilMs: number };

  constructor(
    leader: Leadership,
    followers: ReadonlyMap<string, Follower>,
    inSync: InSyncList,
    parts: ReplicationParts,
  ) {
    this.#leader = leader;
    this.#followers = followers;
    this.#inSync = inSync;
    this.#parts = parts;
    const dataNodes = (): readonly DataNode[] => parts.dataNodes().filter(({ name }) => !this.#isAvoided(name));
    this.#choice = new FollowerChoice(leader.held, { ...parts, dataNodes });
    this.#preferred = new PreferredLeaders(leader.held.row.stream, parts);
    const last = leader.held.row.terms.findLast(({ copy }) => copy !== undefined);
    const names = last === undefined ? [] : replicasOfTerm(last);
    this.#former = { names, awaitedUntilMs: parts.clock.now() + responseTimeoutMs };
  }

  /** How many followers the stream should have. */
  get desiredCount(): number {
    const count = (this.#leader.held.row.definition.copies ?? 1) - 1;
    return this.#isLeaving && count === 1 ? 2 : count;
  }

  /** True if no node is avoided or preferred as the leader, no move is planned, and this node is not leaving. */
  get isSteady(): boolean {
    if (this.#avoided.length > 0 || this.#preferred.isPending) return false;
    return this.#rebalance.kind === 'none' && !this.#isLeaving;
  }

  /** True if receipts may be issued without a follower. */
  get allowsReceiptsWithoutFollower(): boolean {
    if (this.#leader.strict !== undefined) return false;
    // `isGrowing`: the stream is getting its first follower. It has relied on one disk until now, so it loses nothing.
    // `isExhausted`: there is no candidate for a follower, or all have failed.
    return this.#leader.held.row.isGrowing === true || this.desiredCount === 0 || this.#choice.isExhausted;
  }

  /** True if a strict stream has no in-sync follower, and all nodes that could become one are gone or leaving. */
  get isStranded(): boolean {
    if (this.#leader.strict === undefined || this.#inSync.names.length > 0) return false;
    return this.#parts.dataNodes().every(({ isLeaving }) => isLeaving);
  }

  get isLeaderAvoided(): boolean {
    return this.#isAvoided(this.#parts.self);
  }

  /** The in-sync follower that should take over because it is a preferred leader. */
  get preferredLeader(): string | undefined {
    // A handover must wait until the in-sync list is stored.
    if (this.#inSync.state !== 'stored') return undefined;
    return this.#preferred.nodes.find((name) => this.#inSync.names.includes(name));
  }

  /** The in-sync follower that should take over because this node is avoided, or to rebalance partitions. */
  get handoverTarget(): string | undefined {
    const { clock, directory } = this.#parts;
    const planned = this.#rebalance.kind === 'leader' ? this.#rebalance.to : undefined;
    if (!this.isLeaderAvoided && planned === undefined) return undefined;
    const { state, names, registrySeenAtMs } = this.#inSync;
    // A leader can continue without the registry, but its successor could not take over.
    if (state !== 'stored' || clock.now() - registrySeenAtMs > registryFreshMs) return undefined;
    const { stream } = this.#leader.held.row;
    // If this node has work that only the leader can do, the target must be able to continue it.
    const eligible = directory.isPreferredLeader(stream) ? directory.findPreferredLeaders(stream) : names;
    const electable = this.#choice.candidates().filter(({ name }) => names.includes(name));
    return electable.find(({ name }) => eligible.includes(name) && (this.isLeaderAvoided || name === planned))?.name;
  }

  /** True while this node should not stop yet, because the next leader would have to wait for a new follower. */
  get delaysShutdown(): boolean {
    const { names } = this.#inSync;
    const staying = this.#choice.candidates().map(({ name }) => name);
    const count = names.filter((name) => staying.includes(name)).length;
    return names.length > 0 && count < Math.min(this.desiredCount, staying.length);
  }

  /** Returns the degraded nodes that this stream should avoid. Empty unless the stream is strict and in use. */
  findDegraded(): readonly string[] {
    const { self, clock, degraded, dataNodes } = this.#parts;
    const { strict, confirmations } = this.#leader;
    if (strict === undefined || clock.now() - confirmations.lastWaitAtMs > idleMs) return [];
    return degraded.findAvoided(() => [
      ...(this.#isLeaving ? [] : [self]),
      ...dataNodes().flatMap(({ name, isLeaving }) => (isLeaving ? [] : name)),
    ]);
  }

  /**
   * Updates the preferred leaders and the avoided nodes. A degraded node is not avoided if the leader's work can run on
   * no healthy one.
   */
  update(degraded: readonly string[]): void {
    this.#preferred.update(this.#isLeaving, degraded);
    this.#avoided = degraded.filter((name) => !this.#preferred.nodes.includes(name));
  }

  /**
   * Begins or ends a move of this partition. `PartitionSpread` repeats the call for as long as the move is needed.
   * Never rejects.
   */
  async rebalance(move: PartitionMove | undefined): Promise<void> {
    const { clock, peer, logger } = this.#parts;
    const { stream, id } = this.#leader.held.row;
    this.#rebalance = { kind: 'none' };
    if (move === undefined) return;
    const { from, to } = move;
    // A move with `from` replaces that follower. A move without it makes `to` the leader.
    if (from !== undefined) {
      if (clock.now() >= this.#moveRetryAtMs) this.#rebalance = { kind: 'follower', from, to };
      return;
    }
    try {
      // A leader without free space would hand the stream back.
      await peer(to).tryDisk({ stream, id, needsRoom: true });
      await this.#inSync.checkRegistry();
      if (!this.#isLeaving) this.#rebalance = { kind: 'leader', to };
    } catch (error) {
      logger.debug('a stream cannot move to its replica', { stream, error });
    }
  }

  /** Called when this node begins to shut down. */
  noteLeaving(): void {
    this.#isLeaving = true;
    this.#rebalance = { kind: 'none' };
  }

  noteComplete({ name }: Follower): void {
    this.#choice.noteSuccess(name);
  }

  /**
   * Records a failed session. The node is retried only after all others, unless it was complete and so is nearly up to
   * date, or the leader's own disk caused the failure.
   */
  noteFailure({ name, stage }: Follower, error: ClusterError): void {
    const isOwnDisk = isDiskError(error) && error.node === undefined;
    if (stage !== 'complete' && !isOwnDisk) this.#choice.noteFailure(name, error.code);
    if (this.#rebalance.kind === 'none' || name !== this.#rebalance.to) return;
    this.#rebalance = { kind: 'none' };
    this.#moveRetryAtMs = this.#parts.clock.now() + moveRetryMs[isDiskError(error) ? 'disk' : 'other'];
  }

  /**
   * Calls `add` for each node that should become a follower. `add` MUST insert it into the followers synchronously,
   * because the next choice depends on it.
   */
  chooseNew(add: (node: DataNode) => void): void {
    for (;;) {
      const node = this.#choice.findNext([...this.#followers.keys()], this.desiredCount);
      if (node === undefined) break;
      add(node);
    }
    // Choose the target after the ordinary followers, so that a target that cannot store a replica blocks no other
    // node.
    const { nodes } = this.#preferred;
    const targets = nodes.length > 0 || this.#rebalance.kind === 'none' ? nodes : [this.#rebalance.to];
    const target = this.desiredCount > 0 ? this.#choice.findAmong(targets, [...this.#followers.keys()]) : undefined;
    if (target !== undefined) add(target);
    if (this.#avoided.length === 0 || this.chooseInSync().length >= this.desiredCount) return;
    // A degraded follower is better than none, and as a learner it can step in immediately.
    for (const node of this.#parts.dataNodes()) {
      if (this.#isAvoided(node.name) && !this.#followers.has(node.name)) add(node);
    }
  }

  /**
   * The complete followers that should be listed. One on a node that is leaving counts only while there is no other.
   */
  chooseInSync(): readonly Follower[] {
    const staying = this.#completeOnStayingNodes.filter((follower) => !this.shouldBeLearner(follower));
    const spread = this.#choice.sortByIsolation(staying.length > 0 ? staying : this.#completeFollowers);
    return spread.toSorted((one, other) => this.#rank(one) - this.#rank(other)).slice(0, this.desiredCount);
  }

  /**
   * True if a new leader should not list these followers yet, because they are too few and a former replica is about to
   * join. Otherwise a mere handover would leave some receipts on two disks in a cluster that must survive two failures.
   */
  awaitsFormerReplica(chosen: readonly Follower[]): boolean {
    const { clock, degraded, dataNodes } = this.#parts;
    const { strict, confirmations } = this.#leader;
    const { names, awaitedUntilMs } = this.#former;
    if (strict === undefined || confirmations.next > 0 || chosen.length >= this.desiredCount) return false;
    if (clock.now() >= awaitedUntilMs || !degraded.isLargeCluster) return false;
    const isMissing = (name: string): boolean => names.includes(name) && !chosen.some((one) => one.name === name);
    const canJoin = (name: string): boolean => !degraded.isStarved(name) && !this.#choice.hasDiskFailed(name);
    return dataNodes().some(({ name, isLeaving }) => !isLeaving && isMissing(name) && canJoin(name));
  }

  /**
   * True if the follower is avoided and the stream can do without it. That needs enough healthy followers, or at least
   * one if there are too few healthy nodes for all. A cluster of five thus keeps three replicas, and still survives two
   * failures.
   */
  shouldBeLearner(follower: Follower): boolean {
    if (!this.#isAvoided(follower.name)) return false;
    const healthy = this.#completeOnStayingNodes.filter(({ name }) => !this.#isAvoided(name)).length;
    return healthy >= this.desiredCount || (healthy > 0 && this.#choice.candidates().length < this.desiredCount);
  }

  /**
   * True if dropping this follower would not speed up any receipt: the stream is strict, no other follower is ready,
   * and no node is left to try.
   */
  isIrreplaceable(follower: Follower): boolean {
    if (this.#leader.strict === undefined) return false;
    for (const other of this.#followers.values()) {
      if (other !== follower && (other.stage === 'complete' || this.shouldBeLearner(other))) return false;
    }
    return this.#parts.dataNodes().length <= this.desiredCount;
  }

  /** True if the follower's node has failed or restarted, or is leaving before it has caught up. */
  isGone(follower: Follower): boolean {
    const node = this.#findNode(follower);
    return node === undefined || (node.isLeaving && follower.stage !== 'complete');
  }

  get #completeFollowers(): readonly Follower[] {
    return [...this.#followers.values()].filter(({ stage }) => stage === 'complete');
  }

  /** The complete followers on nodes that are not leaving. */
  get #completeOnStayingNodes(): readonly Follower[] {
    return this.#completeFollowers.filter((follower) => this.#findNode(follower)?.isLeaving === false);
  }

  #rank({ name }: Follower): number {
    if (this.#preferred.nodes.includes(name)) return ranks.preferredLeader;
    return this.#rebalance.kind === 'follower' && name === this.#rebalance.from ? ranks.movingAway : ranks.ordinary;
  }

  #isAvoided(name: string): boolean {
    return this.#avoided.includes(name);
  }

  #findNode({ sender: { node } }: Follower): DataNode | undefined {
    // The epoch changes when a node restarts, so a restarted node is not found.
    return this.#parts.dataNodes().find(({ name, epoch }) => name === node.name && epoch === node.epoch);
  }
}
