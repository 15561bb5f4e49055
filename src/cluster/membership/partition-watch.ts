import type { Clock, MonotonicMs } from '../../base/clock.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { ClusterError } from '../../base/errors.ts';
import type { NodeId } from '../../base/ids.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import type { MemberEvent, PartitionState } from './api.ts';
import { UserListeners } from './user-listeners.ts';

/**
 * Detects network partitions, and determines whether this node has a quorum: whether it reaches more than half of the
 * known members. Both implementations of `Membership` feed it their events.
 *
 * Known members are those that are reachable, and those that are lost: they failed less than `lostRetentionMs` ago, and
 * may still run on the other side of a partition. Members that left gracefully, or whose process is known to have
 * ended, are forgotten. A partition begins when half are lost and ends when only a quarter are, so that the state does
 * not flap.
 */
export class PartitionWatch {
  readonly #clock: Clock;
  /** By name, in the order of failure, so that `#expireLost` can stop at the first recent entry. */
  readonly #lostMembers = new Map<string, { readonly epoch: number; readonly at: MonotonicMs }>();
  /**
   * The epoch (which identifies one run) of each member whose process is known to have ended, so that its failure does
   * not count as a loss.
   */
  readonly #endedEpochs = new BoundedMap<string, number>(endedMax);
  readonly #listeners: UserListeners<PartitionState>;
  #reachableCount = 1;
  #partitioned = false;
  #hasQuorum = true;
  /**
   * False until this node has first reached a majority. Until then a partition ends as soon as fewer than half of the
   * members are lost, because members that have not started yet are no sign of an unstable network.
   */
  #hasHadQuorum = false;

  /** The members in `expected` count as lost until they join. */
  constructor(clock: Clock, logger: Logger, expected: readonly NodeId[] = []) {
    this.#listeners = new UserListeners(logger, 'partition');
    this.#clock = clock;
    for (const { name, epoch } of expected) this.#lostMembers.set(name, { epoch, at: clock.now() });
    this.#evaluate();
  }

  get state(): PartitionState {
    this.#expireLost();
    return {
      knownCount: this.#reachableCount + this.#lostMembers.size,
      lostCount: this.#lostMembers.size,
      partitioned: this.#partitioned,
      quorum: this.#hasQuorum,
    };
  }

  listen(listener: (state: PartitionState) => void): Unlisten {
    return this.#listeners.add(listener);
  }

  requireQuorum(): void {
    const { knownCount, lostCount, quorum } = this.state;
    if (quorum) return;
    throw new ClusterError('quorum-lost', `${lostCount} of ${knownCount} known members are out of reach`);
  }

  /**
   * Applies a membership event; events must come in order. `reachable` is the number of members after it, including
   * this node.
   */
  observe(event: MemberEvent, reachable: number): void {
    const { name, epoch } = event.member;
    if (event.kind === 'failed') {
      this.#lostMembers.delete(name);
      if (this.#endedEpochs.get(name) !== epoch) this.#lostMembers.set(name, { epoch, at: this.#clock.now() });
    } else if (event.kind === 'left' || event.kind === 'joined') {
      this.#endedEpochs.delete(name);
      this.#lostMembers.delete(name);
    }
    this.#reachableCount = reachable;
    this.#evaluate();
  }

  /**
   * Stops counting a member whose process has provably ended, before or after it is declared failed. Naming a running
   * member here can give both sides of a partition a quorum.
   */
  markEnded({ name, epoch }: NodeId): void {
    this.#endedEpochs.set(name, epoch);
    if (this.#lostMembers.get(name)?.epoch !== epoch) return;
    this.#lostMembers.delete(name);
    this.#evaluate();
  }

  #expireLost(): void {
    const now = this.#clock.now();
    let hasExpired = false;
    for (const [name, { at }] of this.#lostMembers) {
      if (now - at < lostRetentionMs) break;
      this.#lostMembers.delete(name);
      hasExpired = true;
    }
    if (hasExpired) this.#evaluate();
  }

  #evaluate(): void {
    const knownCount = this.#reachableCount + this.#lostMembers.size;
    const lostFraction = this.#lostMembers.size / knownCount;
    const partitioned =
      lostFraction >= (this.#partitioned && this.#hasHadQuorum ? partitionEndFraction : partitionBeginFraction);
    const quorum = this.#reachableCount * 2 > knownCount;
    this.#hasHadQuorum ||= quorum;
    if (partitioned === this.#partitioned && quorum === this.#hasQuorum) return;
    this.#partitioned = partitioned;
    this.#hasQuorum = quorum;
    this.#listeners.notify({ knownCount, lostCount: this.#lostMembers.size, partitioned, quorum });
  }
}

/** How long a failed member counts as lost. */
const lostRetentionMs = 3_600_000;
/** Maximum entries of `#endedEpochs`. If more members end at the same moment, the first ones count as lost. */
const endedMax = 1024;
const partitionBeginFraction = 0.5;
/** Share of lost members below which a partition ends. Slightly above a quarter, so that exactly a quarter ends it. */
const partitionEndFraction = 0.2501;
