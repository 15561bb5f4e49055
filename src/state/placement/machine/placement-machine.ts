import type { MonotonicMs } from '../../../base/clock.js';
import type { NodeId } from '../../../base/ids.js';
import { RateLimit } from '../../../base/time/rate-limit.js';
import { ClusterView } from './cluster-view.js';
import { noHistory } from './history.js';
import { ReplicaLeases } from './replica-leases.js';
import { Lease, leaseAskMs } from './lease.js';
import type { OwnerDirectory } from './owner-directory.js';
import { placementLimits, toSlowLimits } from './placement-limits.js';
import type { NodeMessage, SlotMessage } from './placement-messages.js';
import { Ranking } from './ranking.js';
import { RoleContext, type RoleEffects, type RoleSettings } from './role-context.js';
import { RoleMachine } from './role-machine.js';
import type { StrictLedger } from './strict-ledger.js';

/** What the state machine of a node asks of its driver. Messages to one node arrive in order, or not at all. */
export interface PlacementEffects {
  sendNode(node: string, message: NodeMessage): void;
  sendSlot(node: string, role: string, message: SlotMessage): void;
  /** Something has happened, so a rest must end. */
  woken?(): void;
}

/** The state machine of placement on one node: its roles, its lease, and the nodes that it sees. */
export class PlacementMachine {
  readonly view: ClusterView;
  readonly lease: Lease;
  readonly roles: Map<string, RoleMachine> = new Map();
  readonly #replicaLeases = new ReplicaLeases();
  readonly #effects: PlacementEffects;
  /** The bytes of records that all roles may send, so that calls and events keep their speed while slots move. */
  readonly #budget: RateLimit;
  /** Nodes that asked whether they may own a slot, with the time. They must know whom this node sees. */
  readonly #askers = new Map<string, MonotonicMs>();
  #leaseAskedAt = 0;
  /** Nodes that have not answered the last question for a lease yet. */
  readonly #unanswered = new Set<string>();
  /** The time that was planned from that question to the next one. */
  #askPauseMs = leaseAskMs;

  constructor(self: NodeId, effects: PlacementEffects, now: MonotonicMs, transferBytesPerSecond: number) {
    this.view = new ClusterView(self, now);
    this.lease = new Lease(now);
    this.#effects = effects;
    this.#budget = new RateLimit(transferBytesPerSecond, transferBytesPerSecond / 5);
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
    return new RoleMachine(context, this.#budget);
  }

  /** The other nodes that are alive or suspect and take part in placement. */
  setPresent(nodes: ReadonlyMap<string, number>, now: MonotonicMs): void {
    this.#checkLease(now);
    this.view.setPresent(nodes, now);
    if (nodes.size > 0) this.lease.setAlone(false, now);
    for (const [node, askedAt] of this.#askers) {
      if (now - askedAt > askerMs) this.#askers.delete(node);
      else this.#tellView(node);
    }
  }

  /** A node left, failed, or has a new life. */
  nodeGone(node: string, now: MonotonicMs): void {
    this.#askers.delete(node);
    this.#replicaLeases.remove(node);
    for (const role of this.roles.values()) role.nodeGone(node, now);
  }

  /** There is a new link to a node. */
  reconnected(node: string, now: MonotonicMs): void {
    for (const role of this.roles.values()) role.reconnected(node, now);
  }

  /** Called every `tickMs`, or after the time that `rest` has named. */
  tick(now: MonotonicMs): void {
    const { view, lease } = this;
    if (view.present.size === 0) lease.checkWitness(0, now);
    this.#checkLease(now);
    if (view.isReady && view.present.size === 0) lease.setAlone(true, now);
    // A timer is never exact, and the question must not slip to the next tick.
    if (this.roles.size > 0 && now - this.#leaseAskedAt >= leaseAskMs - tickMs / 2) this.#askLeases(now);
    for (const role of this.roles.values()) {
      role.context.throttle.beginTick(now);
      role.tick(now);
    }
  }

  /**
   * Called after a tick when nothing has happened for a while. Returns how long the next one may wait, or `undefined` if work is left.
   * All leases stay valid during a rest, so no call waits for one.
   */
  rest(now: MonotonicMs): number | undefined {
    if (!this.view.isReady) return undefined;
    let pauseMs = restMs;
    for (const { isIdle, context } of this.roles.values()) {
      if (!isIdle) return undefined;
      if (context.settings.lease && this.view.present.size > 0) pauseMs = leaseAskMs;
    }
    if (this.roles.size > 0 && now - this.#leaseAskedAt >= tickMs / 2) this.#askLeases(now);
    this.#askPauseMs = pauseMs;
    return pauseMs;
  }

  /** Goes on after the effect `paused` of a role, unless the role has ended. */
  proceed(role: string, now: MonotonicMs): void {
    this.#checkLease(now);
    this.roles.get(role)?.proceed(now);
  }

  receiveNode(from: string, message: NodeMessage, now: MonotonicMs): void {
    switch (message.kind) {
      case 'lease': {
        const { question } = message;
        const seenMs = this.view.seenMsOf(from, now);
        if (this.view.giveLease(from, now)) this.#effects.sendNode(from, { kind: 'leased', question, seenMs });
        return;
      }
      case 'leased':
        // A lease that comes too late must not hide that the last one is over.
        this.lease.checkWitness(message.seenMs, now);
        this.#checkLease(now);
        this.lease.granted(message.question, from);
        this.#replicaGranted(from, message, now);
        this.#unanswered.delete(from);
        if (now - (this.lease.sentAtOf(message.question) ?? 0) > tickMs) this.#effects.woken?.();
        return;
      case 'members':
        this.view.setViewOf(from, message.names);
    }
  }

  receiveSlot(from: string, role: string, message: SlotMessage, now: MonotonicMs): void {
    this.#checkLease(now);
    // Once for all questions of an item. An earlier message may have been lost.
    if (message.kind === 'ask' && this.#askers.get(from) !== now) {
      this.#askers.set(from, now);
      this.#tellView(from);
    }
    const machine = this.roles.get(role);
    if (machine !== undefined) machine.receive(from, message, now);
    else if (message.kind === 'ask') this.#answerWithoutRole(from, role, message, now);
  }

  /** This node has no records of the role. It must know the owner's lease all the same. */
  #answerWithoutRole(from: string, role: string, ask: SlotMessage & { readonly kind: 'ask' }, now: MonotonicMs): void {
    const { slot, term } = ask;
    const answer: SlotMessage = this.view.hasOpenLease(now)
      ? { kind: 'wait', slot, term }
      : { kind: 'promise', slot, term, history: noHistory };
    this.#effects.sendSlot(from, role, answer);
  }

  /** Strict roles need a lease of each of their nodes, and the others one of any node. */
  #askLeases(now: MonotonicMs): void {
    const { present } = this.view;
    const pauseMs = Math.min(this.#askPauseMs, now - this.#leaseAskedAt);
    const skipped = Math.max(0, pauseMs / leaseAskMs - 1);
    const isAnswered = this.#unanswered.size === 0;
    const { question, nodes } = this.lease.ask(now, present, isAnswered && skipped > 0 ? 2 * restMs : undefined);
    const strictRoles = this.#strictRoles;
    if (!isAnswered) this.#effects.woken?.();
    this.#unanswered.clear();
    this.#leaseAskedAt = now;
    this.#askPauseMs = leaseAskMs;
    this.#adaptLimits();
    for (const node of present.keys()) {
      const isReplica = strictRoles.some(({ context }) => context.peers.has(node));
      if (!isReplica) this.#replicaLeases.remove(node);
      else if (this.#replicaLeases.asked(node, question, skipped)) for (const role of strictRoles) role.review(now);
      if (!isReplica && !nodes.includes(node)) continue;
      this.#unanswered.add(node);
      this.#effects.sendNode(node, { kind: 'lease', question });
    }
  }

  #adaptLimits(): void {
    const before = this.#replicaLeases.slowdown;
    this.#replicaLeases.adapt();
    const { slowdown } = this.#replicaLeases;
    if (slowdown === before) return;
    const limits = toSlowLimits(slowdown);
    for (const { context } of this.roles.values()) context.limits = limits;
  }

  #replicaGranted(from: string, { question, seenMs }: NodeMessage & { kind: 'leased' }, now: MonotonicMs): void {
    const sentAt = this.lease.sentAtOf(question);
    const result = sentAt === undefined ? 'same' : this.#replicaLeases.granted(from, { question, sentAt, seenMs }, now);
    if (result === 'same') return;
    for (const role of this.#strictRoles) {
      if (result === 'broken') role.reconnected(from, now);
      role.review(now);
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

  #tellView(node: string): void {
    this.#effects.sendNode(node, { kind: 'members', names: [...this.view.present.keys()] });
  }
}

/** What a role consists of. `directory` says who owns which slots, and the driver keeps it up to date. */
export interface RoleParts {
  readonly settings: RoleSettings;
  readonly effects: Omit<RoleEffects, 'send'>;
  readonly directory: OwnerDirectory;
  readonly ledger?: StrictLedger | undefined;
}

/** How often the driver calls `tick`. */
export const tickMs = 100;

/** The same at rest, unless a role needs the short lease of the node. It leaves a second of the lease of a replica. */
const restMs = 500;

/** A new owner starts within this time, or asks again. */
const askerMs = 10_000;
