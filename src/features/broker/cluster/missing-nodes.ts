import type { Clock } from '../../../base/clock.ts';
import type { LimitedLog } from '../../../base/limited-log.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import type { Concern, NodeHealth } from '../../../host/node-health.ts';
import type { PlacedRole } from '../../../state/placement/api.ts';
import { type Absence, gapMsMax, mergedMs, type SlotGaps, unknownSeeds } from '../machine/slot/slot-gaps.ts';
import type { ResolvedBrokerLimits } from '../options.ts';
import type { BrokerPeers } from './broker-peers.ts';
import type { OtherNodes } from './other-nodes.ts';
import type { SessionReplication } from './session-replication.ts';

export interface MissingNodesDeps {
  readonly clock: Clock;
  readonly log: LimitedLog;
  readonly limits: ResolvedBrokerLimits;
  /** How sessions are replicated. */
  readonly replication: SessionReplication;
  /** The node's health warnings, which `scalebus status` shows. */
  readonly health: NodeHealth;
  readonly peers: BrokerPeers;
  readonly otherNodes: OtherNodes;
  /** The data nodes that hold replicas of sessions without running a broker. */
  readonly listReplicaOnlyNodes: () => readonly string[];
}

/**
 * Tracks which nodes with sessions have left and returned, and warns the operator while sessions may be missing.
 *
 * Sessions and retained messages are partitioned into _slots_. Without strict replication, this node may take a slot
 * over while all nodes with its latest records are absent. The slot then has a _gap_: it buffers messages for the
 * sessions that it cannot know, up to `missingQueueMax`, until those nodes return. `OwnedSlots` calls `findAbsence`
 * when it loads a slot, and `update` on each tick.
 */
export class MissingNodes {
  /**
   * True if a slot of this node still waits for absent nodes, and cannot buffer more messages for their sessions.
   * Clients' messages at QoS 1 and 2 MUST NOT be acknowledged then.
   */
  isBufferFull = false;
  readonly #deps: MissingNodesDeps;
  readonly #startedAt: number;
  /** When each present node joined. */
  readonly #joinedAt = new Map<string, number>();
  /** When each recently departed node left. */
  readonly #leftAt = new Map<string, number>();
  #activeWarning: { readonly message: string; readonly clear: () => void } | undefined;
  /** True while the current overflow of a gap has been reported as lost messages. */
  #hasReportedLoss = false;
  /** The nodes that an operator has declared lost. */
  #lostNodes: ReadonlySet<string> = new Set();
  /** The lost nodes for which a warning has been raised. */
  readonly #reportedLost = new Set<string>();
  readonly #unwatch: Unlisten;
  /** True if this node started the cluster without any records. Determined when it takes its first slot. */
  #beganEmpty: boolean | undefined;

  constructor(deps: MissingNodesDeps) {
    this.#deps = deps;
    this.#startedAt = deps.clock.now();
    this.#unwatch = deps.otherNodes.watchLost((lost) => (this.#lostNodes = lost));
  }

  stop(): void {
    this.#unwatch();
    this.update([]);
  }

  isLost(node: string): boolean {
    return this.#lostNodes.has(node);
  }

  /**
   * Whether `awayCount` absent nodes could hold all current replicas of a slot. If this broker is alone, one absent
   * node is enough, because that node may have run alone too, and stored sessions that were never replicated.
   */
  mayMissReplicas(awayCount: number): boolean {
    // Two absent nodes are enough even with three replicas, because the third may lag behind.
    return awayCount >= Math.min(this.#deps.replication.copies, 2, this.#joinedAt.size + 1);
  }

  /** Must be called after each change of the other brokers. */
  onBrokers(): void {
    const { clock, peers, listReplicaOnlyNodes } = this.#deps;
    const now = clock.now();
    const present = new Set([...peers.others.keys(), ...listReplicaOnlyNodes()]);
    for (const [node, at] of this.#leftAt) if (now - at > takeoverMs) this.#leftAt.delete(node);
    for (const node of present) if (!this.#joinedAt.has(node)) this.#joinedAt.set(node, now);
    for (const node of this.#joinedAt.keys()) {
      if (present.has(node)) continue;
      this.#joinedAt.delete(node);
      this.#leftAt.set(node, now);
    }
  }

  /**
   * How long a node has been in the cluster without interruption. Returns 0 if it is absent. `node` may be the
   * placeholder `unknownSeeds`, which stands for the configured seed nodes that this node has not met.
   */
  findPresentMs(node: string): number {
    const now = this.#deps.clock.now();
    if (node === unknownSeeds) return this.#findSeedsPresentMs(now);
    return now - (node === this.#deps.peers.self ? this.#startedAt : (this.#joinedAt.get(node) ?? now));
  }

  /**
   * Returns the nodes that may have more records of a slot that this node has just taken, or `undefined` if there are
   * none. In the result, `waitsUntil` is the wall time until which clients wait for those nodes, or 0 if they do not
   * wait.
   *
   * `role` is this node's share of the slots in _placement_, the service that assigns slots to nodes and replicates
   * them.
   */
  findAbsence(role: PlacedRole, slot: number): Absence | undefined {
    // A strict slot gets an owner only with all its records.
    if (role.isStrict) return undefined;
    const { clock, limits } = this.#deps;
    const uptimeMs = clock.now() - this.#startedAt;
    // Nodes that had records before this node restarted, and have not returned. They are given up after `gapMsMax`.
    const absentSinceStart = uptimeMs < gapMsMax ? role.missingNodes : [];
    this.onBrokers();
    // A partial slot may lack records that a departed node had, but it is not known which node. Placement may have
    // noticed the departure before the list of brokers has, so the brokers that still seem present are candidates too.
    const possibleHolders = role.isPartial(slot) ? [...this.#leftAt.keys(), ...this.#joinedAt.keys()] : [];
    const nodes = [...new Set([...absentSinceStart, ...possibleHolders])];
    this.#beganEmpty ??= nodes.length === 0 && this.#joinedAt.size === 0 && isEmpty(role);
    if (this.#maySeedsHaveRecords(uptimeMs)) nodes.push(unknownSeeds);
    if (nodes.length === 0) return undefined;
    // Clients wait only after a start of this node, for at most `restoreWait`. They do not wait after an ordinary
    // failover.
    const { restoreWaitMs = absentSinceStart.length > 0 ? gapMsMax : seedsWaitMs } = limits;
    const waitMs = absentSinceStart.length === 0 && !nodes.includes(unknownSeeds) ? 0 : restoreWaitMs - uptimeMs;
    return { nodes, waitsUntil: waitMs > 0 ? Math.floor(clock.wallMs() + waitMs) : 0 };
  }

  /** A node that starts without records cannot know whether the seed nodes that it has not met have some. */
  #maySeedsHaveRecords(uptimeMs: number): boolean {
    return this.#beganEmpty === true && uptimeMs < takeoverMs && this.#deps.otherNodes.hasMissingSeeds();
  }

  /** Updates `isBufferFull` and the warnings, given the slots of this node that have open gaps. */
  update(slots: readonly SlotGaps[]): void {
    // No event says that a node without a broker has returned.
    if (slots.length > 0) this.onBrokers();
    this.isBufferFull = slots.some(({ isCrowded }) => isCrowded);
    const awaited = new Set(slots.flatMap((slot) => slot.nodes));
    // A node that has returned still counts as absent for `mergedMs`, the time to merge its records.
    const away = [...awaited].filter((node) => this.findPresentMs(node) < mergedMs).toSorted();
    this.#reportLost(away, slots);
    const nodes = away.filter((node) => !this.isLost(node));
    const cause = `sessions may be on ${nodes.join(', ')} only`;
    const mayMissReplicas = this.mayMissReplicas(nodes.length);
    const warning = nodes.length === 0 ? undefined : this.#findWarning(slots, cause, mayMissReplicas);
    if (warning?.message !== this.#activeWarning?.message) {
      this.#activeWarning?.clear();
      this.#activeWarning = warning && { message: warning.message, clear: this.#raise(warning) };
    }
    const hasLostMessages = mayMissReplicas && slots.some(({ hasOverflowed }) => hasOverflowed);
    // A warning about a loss is never cleared, because it stays true when the nodes return.
    if (hasLostMessages && !this.#hasReportedLoss) {
      const message = `${cause}; if so, they lack the acknowledged messages beyond missingQueueMax`;
      this.#raise({ subject, kind: 'lost', message, remedy: 'bring these nodes back; raise missingQueueMax' });
    }
    this.#hasReportedLoss = hasLostMessages;
  }

  #reportLost(away: readonly string[], slots: readonly SlotGaps[]): void {
    const lost = away.filter((node) => this.isLost(node));
    if (lost.every((node) => this.#reportedLost.has(node))) return;
    for (const node of lost) this.#reportedLost.add(node);
    const bufferedCount = Math.max(...slots.map((slot) => slot.bufferedCount));
    this.#raise({
      subject: `${subject} of lost nodes`,
      kind: 'lost',
      message: `the sessions and retained messages that only ${lost.join(', ')} had are given up, with up to ${bufferedCount} messages that were kept for them`,
      remedy: 'let their clients subscribe again, and publish the retained messages again',
    });
  }

  /** Returns the time since the last broker joined, or 0 while seeds are missing. */
  #findSeedsPresentMs(now: number): number {
    return this.#deps.otherNodes.hasMissingSeeds() ? 0 : now - Math.max(this.#startedAt, ...this.#joinedAt.values());
  }

  #raise(warning: Concern): () => void {
    const { health: concerns, log } = this.#deps;
    log.warn('stored MQTT sessions may be missing', { state: warning.message, remedy: warning.remedy });
    return concerns.raise({ ...warning, check: 'broker' });
  }

  #findWarning(slots: readonly SlotGaps[], cause: string, mayMissReplicas: boolean): Concern | undefined {
    if (slots.some(({ holdsClients }) => holdsClients)) {
      const publishers = this.isBufferFull ? ', and so do publishers at QoS 1 and 2' : '';
      const message = `${cause}; clients that ask for an unknown session wait${publishers}`;
      const remedy =
        'start these nodes; without them the broker gives new sessions after restoreWait, or after scalebus lose NAME';
      return { subject, kind: 'stopped', message, remedy };
    }
    if (this.isBufferFull) {
      const message = `${cause}; missingQueueMax messages are kept for them, so publishers at QoS 1 and 2 wait`;
      const alone = 'start a second node; in a new cluster that stays alone, remove the seeds or set restoreWait to 0';
      const remedy = this.#deps.peers.others.size === 0 ? alone : 'start these nodes';
      return { subject, kind: 'stopped', message, remedy };
    }
    // If all replicas may be absent, a full gap is reported as a loss instead.
    if (mayMissReplicas && !slots.some(({ isBuffering }) => isBuffering)) return undefined;
    const message = `${cause}; messages are kept for them up to missingQueueMax, and their clients get new sessions`;
    return { subject, kind: 'at-risk', message, remedy: 'bring these nodes back' };
  }
}

function isEmpty(role: PlacedRole): boolean {
  return [...role.owned()].every((slot) => role.records(slot)[Symbol.iterator]().next().done === true);
}

const subject = 'MQTT sessions';
/** The default wait for seeds that this node has never met. It is short, because they may not exist yet. */
const seedsWaitMs = 300_000;
/** The slots of a departed node have a new owner within this time. */
const takeoverMs = 30_000;
