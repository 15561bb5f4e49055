import type { MonotonicMs } from '../../base/clock.ts';
import type { Logger } from '../../base/logger.ts';
import { type Backoff, retryDelayMs } from '../../base/time/backoff.ts';
import { isFullyReplicated } from './machine/confirmations.ts';
import { noHistory } from './machine/history.ts';
import type { RoleContext } from './machine/role-context.ts';
import type { RolePhase, RoleRow } from './placement-rows.ts';
import type { RoleView } from './role-view.ts';

/**
 * Decides when a node that has joined a role (one kind of keys) is given slots (groups of those keys), and which nodes
 * it must wait for after a restart because they may have newer records. `HostedRole` calls it at each tick, and
 * publishes the resulting phase:
 *
 * - `new`: the node ranks last, so it gets slots only if no other node is settled.
 * - `settled`: it gets its share of the slots.
 * - `leaving`: it gives its slots up, because it is stopping, or because it *stands by* with a failing disk.
 */
export class RolePhases {
  /**
   * The nodes recorded in the data directory that have not returned after a restart of all nodes. They may have newer
   * records of any slot.
   */
  missingNodes: readonly string[] = [];
  readonly #context: RoleContext;
  readonly #roleView: RoleView;
  readonly #logger: Logger;
  readonly #joinedAt: MonotonicMs;
  /** True if no other node was settled when this one joined. Cleared once this node is settled. */
  #isFirst: boolean;
  /** The other nodes that may have records: those in the data directory, and those seen since. */
  readonly #knownPeers: Set<string>;
  readonly #storedPeerCount: number;
  readonly #awaitsDataNode: boolean;
  /** Since when this node has been able to own slots. */
  #servingSince: MonotonicMs | undefined;
  /** True if this node was settled, and shows itself as new only because its registry session has ended. */
  #wasSettled = false;
  /** When this node's disk was last seen failing while it stood by. */
  #failedAt = Number.NEGATIVE_INFINITY;
  /** How long the node keeps standing by after its disk has recovered. */
  #standbyMs = 0;
  /** Number of disk failures in close succession, for the backoff. */
  #recentFailureCount = 0;

  /**
   * `storedPeers` are the other nodes that the data directory records for the role. With `dataNode`, this node has no
   * such directory, and waits instead for any data node to bring the stored records.
   */
  constructor(
    context: RoleContext,
    view: RoleView,
    { storedPeers, dataNode }: { readonly storedPeers: readonly string[]; readonly dataNode: boolean },
    logger: Logger,
  ) {
    this.#awaitsDataNode = dataNode;
    this.#context = context;
    this.#roleView = view;
    this.#logger = logger;
    this.#joinedAt = context.now;
    this.#knownPeers = new Set(storedPeers);
    this.#storedPeerCount = storedPeers.length;
    this.#isFirst = !this.#areOthersSettled;
    context.isRestoring = storedPeers.length > 0 || dataNode;
  }

  /**
   * Returns the next phase of this node. A new node gets slots only when it has run for a while, so that no slots are
   * moved to a node that crashes right after its start. If no other node is settled, it need not wait.
   *
   * A node falls back to `new` in two cases, so that it hands its slots over, and holds replicas only if no other node
   * can:
   * - `isAvoided` is true: it is degraded (slow or recently cut off), and the others can do without it.
   * - The role is strict, that is, records its owners in the registry (`ledger`), and this node has no registry
   *   session.
   */
  nextPhase(phase: RolePhase, isAvoided: boolean, now: MonotonicMs): RolePhase {
    const { ledger } = this.#context;
    if (this.#context.isRestoring) this.#checkRestoreWait(now);
    this.#context.absent = ledger === undefined ? [] : this.#findAbsent();
    this.missingNodes = this.missingNodes.filter((node) => !this.#roleView.nodes.has(node));
    if (phase === 'leaving') return phase;
    if (phase === 'settled') this.#isFirst = false;
    if (isAvoided || (ledger !== undefined && ledger.session === undefined)) {
      this.#wasSettled = !isAvoided && (this.#wasSettled || phase === 'settled');
      this.#servingSince = undefined;
      return 'new';
    }
    return phase === 'settled' || !this.#context.mayOwn ? phase : this.#nextPhaseOfNewNode(now);
  }

  #nextPhaseOfNewNode(now: MonotonicMs): RolePhase {
    const { limits, sessionGap } = this.#context;
    // This node has kept its slots during a short gap between registry sessions. It settles immediately, or it would
    // have to hand them to the first node that got a new session.
    if (this.#wasSettled && sessionGap.keepsSlots(now)) return 'settled';
    this.#wasSettled = false;
    this.#servingSince ??= now;
    if (this.#isFirst) {
      this.#context.startingPeers = { nodes: [...this.#roleView.nodes.keys()], awaitedUntil: now + limits.backOffMs };
      return 'settled';
    }
    return this.#areOthersSettled && now - this.#servingSince < limits.settledMs ? 'new' : 'settled';
  }

  /**
   * Returns the next phase of a node whose disk is failing or has recovered. It stands by (`leaving`) only while enough
   * other nodes can store the records.
   */
  nextPhaseByDiskHealth(phase: RolePhase, isFailing: boolean, now: MonotonicMs): RolePhase {
    if (!isFailing && phase !== 'leaving') return phase;
    const healthyNodes = this.#listReplicaRows().filter((row) => row.phase !== 'leaving' && row.isFailing !== true);
    if (healthyNodes.length < this.#context.replicasMin) return phase === 'leaving' ? 'new' : phase;
    if (!isFailing) return now - this.#failedAt < this.#standbyMs ? 'leaving' : 'new';
    if (phase !== 'leaving') {
      // Stand by for longer after each repeated failure. A nearly full disk recovers when the slots leave and fails
      // again when they return, and each such round fails the pending changes.
      const isRepeatedFailure = now - this.#failedAt < 2 * backoff.backoffMaxMs;
      this.#standbyMs = isRepeatedFailure ? retryDelayMs(backoff, this.#recentFailureCount) : 0;
      this.#recentFailureCount = isRepeatedFailure ? this.#recentFailureCount + 1 : 0;
    }
    this.#failedAt = now;
    this.#servingSince = undefined;
    return 'leaving';
  }

  /** Returns the nodes whose disks are failing, if too few others are left to confirm a change. */
  listBlockingNodes(self: string, isFailing: boolean): readonly string[] {
    const { nodes } = this.#roleView;
    const failing = isFailing ? [self] : [];
    for (const [name, row] of nodes) if (row.isFailing === true) failing.push(name);
    const workingCount = this.#listReplicaRows().length + Number(this.#context.isReplicaNode(self)) - failing.length;
    return workingCount < this.#context.replicasMin ? failing.toSorted() : [];
  }

  /** The rows of the other nodes that count as replicas. */
  #listReplicaRows(): readonly RoleRow[] {
    const isStrict = this.#context.ledger !== undefined;
    return [...this.#roleView.nodes.values()].filter(({ stance }) => !isStrict || stance.isVolatile !== true);
  }

  /**
   * Updates and returns the nodes that this one must wait for after its next restart, for the caller to store. A node
   * that is gone stays among them until the slots are fully replicated without it. A node that counts as no
   * replica is not among them, because it returns without records.
   */
  updateKnownPeers(phase: RolePhase): readonly string[] {
    const { nodes } = this.#roleView;
    for (const [node, { stance }] of nodes) {
      if (stance.isVolatile === true) this.#knownPeers.delete(node);
      else this.#knownPeers.add(node);
    }
    const absent = [...this.#knownPeers].filter((node) => !nodes.has(node));
    if (absent.length === 0 || (phase === 'settled' && this.#mayForgetAbsent)) {
      for (const node of absent) this.#knownPeers.delete(node);
      this.#context.areRecordedMembersMissing = false;
    }
    return [...this.#knownPeers];
  }

  /** True if every node that may have records is present or declared lost. */
  get areAllPresent(): boolean {
    const { ledger, isRestoring, view } = this.#context;
    if (isRestoring || !view.isReady) return false;
    return [...this.#knownPeers].every((node) => this.#roleView.nodes.has(node) || ledger?.isLost(node) === true);
  }

  /** True if each slot has an owner, and this node's slots have their followers. */
  get isReady(): boolean {
    const context = this.#context;
    return context.slots.every(({ index, ownership }) =>
      ownership === undefined ? context.directory.ownerOf(index) !== undefined : isFullyReplicated(context, ownership),
    );
  }

  /**
   * The known nodes of the role that are absent. Empty if this node has no change of any slot: the role is then new,
   * and nodes that came and went have left no records.
   */
  #findAbsent(): readonly string[] {
    const absent = [...this.#knownPeers].filter((node) => !this.#roleView.nodes.has(node));
    const { slots } = this.#context;
    return absent.length > 0 && slots.some(({ contents }) => !noHistory.covers(contents.history)) ? absent : [];
  }

  get #areOthersSettled(): boolean {
    return [...this.#roleView.nodes.values()].some(({ phase }) => phase === 'settled');
  }

  /** True if the present nodes have replaced the absent ones, so that those can be forgotten. */
  get #mayForgetAbsent(): boolean {
    const { slots, areRecordedMembersMissing: missesMembers } = this.#context;
    // A partial slot, one that began without the records of its last owner, may still need an absent node. But if that
    // node has already failed to return after one restart, it is not awaited a second time.
    return this.isReady && (missesMembers || !slots.some(({ ownership }) => ownership?.isPartial === true));
  }

  /**
   * Ends the wait after a restart when the recorded nodes are back, another node is settled, or `restoreMs` has passed.
   */
  #checkRestoreWait(now: MonotonicMs): void {
    const context = this.#context;
    const missing = [...this.#knownPeers].filter((node) => !this.#roleView.nodes.has(node));
    const mayWait = now - this.#joinedAt < context.limits.restoreMs;
    if (this.#awaitsDataNode && this.#knownPeers.size === 0 && mayWait && !this.#areOthersSettled) return;
    if (missing.length > 0 && !this.#areOthersSettled) {
      if (mayWait) return;
      context.areRecordedMembersMissing = true;
      const message = 'nodes that had records before the restart are missing: start them, and their records are merged';
      this.#logger.warn(message, { role: this.#roleView.name, missing });
    }
    // All nodes have restarted if no slot has an owner. Settled nodes would not prove that the cluster kept running,
    // because they may just have stopped waiting before this one.
    const haveAllRestarted = context.slots.every(({ index }) => context.directory.ownerOf(index) === undefined);
    // Nodes may return under new names, so compare the number of nodes instead of their names.
    if (haveAllRestarted && this.#roleView.nodes.size < this.#storedPeerCount) this.missingNodes = missing;
    context.isRestoring = false;
  }
}

const backoff: Backoff = { backoffMs: 30_000, backoffMaxMs: 600_000 };
