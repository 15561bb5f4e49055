import type { MonotonicMs } from '../../../base/clock.ts';
import type { NodeId } from '../../../base/ids.ts';
import { RateLimit } from '../../../base/time/rate-limit.ts';
import { ClusterView } from './cluster-view.ts';
import { noHistory } from './history.ts';
import { ReplicaLeases } from './replica-leases.ts';
import { Lease, leaseRequestMs } from './lease.ts';
import type { OwnerDirectory } from './owner-directory.ts';
import { placementLimits, toSlowLimits } from './placement-limits.ts';
import type { NodeMessage, SlotMessage } from './placement-messages.ts';
import { Ranking } from './ranking.ts';
import { RoleContext, type RoleEffects, type RoleSettings } from './role-context.ts';
import { RoleMachine } from './role-machine.ts';
import type { StrictLedger } from './strict-ledger.ts';

/** Effects that the driver performs for `PlacementMachine`. Messages to one node arrive in order, or not at all. */
export interface PlacementEffects {
  sendNode(node: string, message: NodeMessage): void;
  sendSlot(node: string, role: string, message: SlotMessage): void;
  /** There was activity, so the driver must return to ticking every `tickMs`. */
  woken?(): void;
}

/**
 * The node-level state machine of placement, driven by `NodePlacement`. A *role* is one kind of keys, and its keys are
 * grouped into *slots* with one owner node each. A *strict* role also records its owners and replicas in the registry.
 * This class holds what all roles share, and dispatches slot messages and ticks to each role's `RoleMachine`. It reads
 * no clock and does no I/O.
 *
 * Its own job is *leases*: short-lived assurances from other nodes that nobody has taken this node's slots over. It
 * grants them to the nodes that it sees (`ClusterView`), and requests its own every `leaseRequestMs`. Roles that are
 * not strict need a grant from any one node (`Lease`). Strict roles need one from each replica (`ReplicaLeases`). The
 * same request serves both. When all roles are idle, `tryIdle` lets the driver tick less often.
 *
 * Invariants:
 * - Before a slot message or a new grant is handled, the roles release their slots if the lease has been expired for
 *   too long.
 * - A node that sends `ask` to take a slot over gets this node's view (the nodes that it sees) before the response, and
 *   again if the view changes soon afterwards. It needs the consent of those nodes too.
 */
export class PlacementMachine {
  readonly view: ClusterView;
  readonly lease: Lease;
  readonly roles: Map<string, RoleMachine> = new Map();
  readonly #replicaLeases = new ReplicaLeases();
  readonly #effects: PlacementEffects;
  /** Rate limit for the record transfers of all roles, so that calls and events keep their speed while slots move. */
  readonly #transferLimit: RateLimit;
  /** Nodes that recently sent `ask`, with the time. They are notified when this node's view changes. */
  readonly #recentAskers = new Map<string, MonotonicMs>();
  #leaseRequestedAt = 0;
  /** Nodes that have not responded to the last lease request yet. */
  readonly #awaitedGrants = new Set<string>();
  /** The planned interval from the last lease request to the next one. It is longer while the node is idle. */
  #requestIntervalMs = leaseRequestMs;

  constructor(self: NodeId, effects: PlacementEffects, now: MonotonicMs, transferBytesPerSecond: number) {
    this.view = new ClusterView(self, now);
    this.lease = new Lease(now);
    this.#effects = effects;
    this.#transferLimit = new RateLimit(transferBytesPerSecond, transferBytesPerSecond / 5);
  }

  /** Creates a role. This node takes part in it once it is in `roles`. */
  createRole(name: string, { settings, effects, directory, ledger }: RoleParts, now: MonotonicMs): RoleMachine {
    const context = new RoleContext({
      view: this.view,
      lease: this.lease,
      replicaLeases: this.#replicaLeases,
      directory,
      limits: placementLimits,
      effects: {
        ...effects,
        send: (node, message) => this.#effects.sendSlot(node, name, message),
        woken: () => this.#effects.woken?.(),
      },
      settings,
      ledger,
      ranking: new Ranking([]),
      now,
    });
    return new RoleMachine(context, this.#transferLimit);
  }

  /** Sets the other nodes that are alive or suspect and take part in placement. */
  setPresent(nodes: ReadonlyMap<string, number>, now: MonotonicMs): void {
    this.#checkLease(now);
    this.view.setPresent(nodes, now);
    if (nodes.size > 0) this.lease.setAlone(false, now);
    for (const [node, requestedAt] of this.#recentAskers) {
      if (now - requestedAt > recentAskerMs) this.#recentAskers.delete(node);
      else this.#sendView(node);
    }
  }

  /** A node has left, failed, or restarted with a new epoch. */
  nodeGone(node: string, now: MonotonicMs): void {
    this.#recentAskers.delete(node);
    this.#replicaLeases.remove(node);
    for (const role of this.roles.values()) role.nodeGone(node, now);
  }

  /** There is a new link to a node. */
  reconnected(node: string, now: MonotonicMs): void {
    for (const role of this.roles.values()) role.reconnected(node, now);
  }

  /** Called every `tickMs`, or after the delay that `tryIdle` returned. */
  tick(now: MonotonicMs): void {
    const { view, lease } = this;
    // Only another node that has seen this one the whole time can renew a long-expired (stale) lease. With no other
    // node present, such a lease ends.
    if (view.present.size === 0) lease.endIfLostSightOf(0, now);
    this.#checkLease(now);
    if (view.isReady && view.present.size === 0) lease.setAlone(true, now);
    // Allow half a tick for timer jitter, so that the request does not slip to the next tick.
    if (this.roles.size > 0 && now - this.#leaseRequestedAt >= leaseRequestMs - tickMs / 2) this.#requestLeases(now);
    for (const role of this.roles.values()) {
      role.context.throttle.beginTick(now);
      role.tick(now);
    }
  }

  /**
   * Called after a tick when there has been no activity for a while. Returns how long the next tick may be delayed, or
   * `undefined` if work is left. All leases stay valid during that delay, so no call waits for one.
   */
  tryIdle(now: MonotonicMs): number | undefined {
    if (!this.view.isReady) return undefined;
    let pauseMs = idleTickMs;
    for (const { isIdle, context } of this.roles.values()) {
      if (!isIdle) return undefined;
      if (context.settings.lease && this.view.present.size > 0) pauseMs = leaseRequestMs;
    }
    if (this.roles.size > 0 && now - this.#leaseRequestedAt >= tickMs / 2) this.#requestLeases(now);
    this.#requestIntervalMs = pauseMs;
    return pauseMs;
  }

  /** Continues the work that a role has interrupted with its `paused` effect, unless the role has ended. */
  proceed(role: string, now: MonotonicMs): void {
    this.#checkLease(now);
    this.roles.get(role)?.proceed(now);
  }

  receiveNode(from: string, message: NodeMessage, now: MonotonicMs): void {
    switch (message.kind) {
      case 'lease': {
        const { question: requestId } = message;
        const seenMs = this.view.seenMsOf(from, now);
        if (this.view.grantLease(from, now)) {
          this.#effects.sendNode(from, { kind: 'leased', question: requestId, seenMs });
        }
        return;
      }
      case 'leased':
        // Check first: a late grant must not hide that the previous lease is over.
        this.lease.endIfLostSightOf(message.seenMs, now);
        this.#checkLease(now);
        this.lease.granted(message.question, from);
        this.#replicaGranted(from, message, now);
        this.#awaitedGrants.delete(from);
        // A slow grant ends the idle mode, so that the lease is renewed in time.
        if (now - (this.lease.sentAtOf(message.question) ?? 0) > tickMs) this.#effects.woken?.();
        return;
      case 'members':
        this.view.setViewOf(from, message.names);
    }
  }

  receiveSlot(from: string, role: string, message: SlotMessage, now: MonotonicMs): void {
    this.#checkLease(now);
    // Send the view once for all `ask` messages of a batch, which share `now`, and again for each batch, because an
    // earlier one may have been lost.
    if (message.kind === 'ask' && this.#recentAskers.get(from) !== now) {
      this.#recentAskers.set(from, now);
      this.#sendView(from);
    }
    const machine = this.roles.get(role);
    if (machine !== undefined) machine.receive(from, message, now);
    else if (message.kind === 'ask') this.#respondWithoutRole(from, role, message, now);
  }

  /**
   * Responds to `ask` for a role that this node has not joined. It has no records of it, but may still have granted the
   * old owner's lease.
   */
  #respondWithoutRole(
    from: string,
    role: string,
    request: SlotMessage & { readonly kind: 'ask' },
    now: MonotonicMs,
  ): void {
    const { slot, term } = request;
    const response: SlotMessage = this.view.mayRemovedNodeHaveLease(now)
      ? { kind: 'wait', slot, term }
      : { kind: 'promise', slot, term, history: noHistory };
    this.#effects.sendSlot(from, role, response);
  }

  /**
   * Sends the next lease request. Strict roles need a lease from each of their nodes, and other roles one from any
   * node.
   */
  #requestLeases(now: MonotonicMs): void {
    const { present } = this.view;
    const pauseMs = Math.min(this.#requestIntervalMs, now - this.#leaseRequestedAt);
    // A replica's lease lapses after a number of requests without a grant. An idle node sends fewer requests, so count
    // the ones that it has skipped. Otherwise it would notice a failed replica later.
    const skippedRequests = Math.max(0, pauseMs / leaseRequestMs - 1);
    const haveAllResponded = this.#awaitedGrants.size === 0;
    // The request goes to all nodes if the lease is older than the third argument. While the node is idle and all
    // grants arrive, an older lease is normal, so that limit is raised.
    const { question: requestId, nodes } = this.lease.request(
      now,
      present,
      haveAllResponded && skippedRequests > 0 ? 2 * idleTickMs : undefined,
    );
    const strictRoles = this.#strictRoles;
    if (!haveAllResponded) this.#effects.woken?.();
    this.#awaitedGrants.clear();
    this.#leaseRequestedAt = now;
    this.#requestIntervalMs = leaseRequestMs;
    this.#adaptLimits();
    for (const node of present.keys()) {
      const isReplica = strictRoles.some(({ context }) => context.peers.has(node));
      if (!isReplica) this.#replicaLeases.remove(node);
      // If the node's lease lapses with this request, the strict roles must check their replicas again.
      else if (this.#replicaLeases.recordRequest(node, requestId, skippedRequests)) {
        for (const role of strictRoles) role.invalidateAllSlots(now);
      }
      if (!isReplica && !nodes.includes(node)) continue;
      this.#awaitedGrants.add(node);
      this.#effects.sendNode(node, { kind: 'lease', question: requestId });
    }
  }

  /** Lengthens the timeouts of all roles when most nodes respond slowly. */
  #adaptLimits(): void {
    const previousSlowdown = this.#replicaLeases.slowdown;
    this.#replicaLeases.updateSlowdown();
    const { slowdown } = this.#replicaLeases;
    if (slowdown === previousSlowdown) return;
    const limits = toSlowLimits(slowdown);
    for (const { context } of this.roles.values()) context.limits = limits;
  }

  /**
   * Records a grant for the strict roles, and lets them check their replicas if that changes anything. If the result is
   * `broken`, the grantor had lost sight of this node, so replication to it restarts as after a reconnect.
   */
  #replicaGranted(
    from: string,
    { question: requestId, seenMs }: NodeMessage & { kind: 'leased' },
    now: MonotonicMs,
  ): void {
    const sentAt = this.lease.sentAtOf(requestId);
    const result =
      sentAt === undefined
        ? 'same'
        : this.#replicaLeases.recordGrant(from, { question: requestId, sentAt, seenMs }, now);
    if (result === 'same') return;
    for (const role of this.#strictRoles) {
      if (result === 'broken') role.reconnected(from, now);
      role.invalidateAllSlots(now);
    }
  }

  get #strictRoles(): readonly RoleMachine[] {
    return [...this.roles.values()].filter(({ context }) => context.ledger !== undefined);
  }

  #checkLease(now: MonotonicMs): void {
    if (this.lease.stateAt(now) !== 'over') return;
    this.lease.restart(now);
    for (const role of this.roles.values()) role.leaseOver(now);
  }

  #sendView(node: string): void {
    this.#effects.sendNode(node, { kind: 'members', names: [...this.view.present.keys()] });
  }
}

/** The inputs of `createRole`. `directory` says who owns which slots, and the driver keeps it up to date. */
export interface RoleParts {
  readonly settings: RoleSettings;
  readonly effects: Omit<RoleEffects, 'send'>;
  readonly directory: OwnerDirectory;
  readonly ledger?: StrictLedger | undefined;
}

/** How often the driver calls `tick`. */
export const tickMs = 100;

/**
 * Tick interval of an idle node. It is one second shorter than `replicaLeaseMs`, so the leases of strict roles stay
 * valid. The lease of other roles is too short for it, so a node that needs that lease ticks every `leaseRequestMs`.
 */
const idleTickMs = 500;

/**
 * How long a node that sent `ask` is notified of view changes. A new owner starts within this time, or sends `ask`
 * again.
 */
const recentAskerMs = 10_000;
