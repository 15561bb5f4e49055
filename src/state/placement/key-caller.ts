import type { Clock, MonotonicMs } from '../../base/clock.ts';
import type { NodeId } from '../../base/ids.ts';
import { TimerWheel } from '../../base/time/timer-wheel.ts';
import { keyToSlot } from './machine/key-slot.ts';
import { unthrottledSlotsMax } from './machine/slot-throttle.ts';
import type { Link, Links } from '../../cluster/link/api.ts';
import type { SharedTable } from '../../cluster/table/api.ts';
import type { KeyCall as KeyCallRequest } from './api.ts';
import { CallQueue, CallQueues } from './call-queue.ts';
import { type CallTarget, KeyCall, type KeyCallContext } from './key-call.ts';
import { listsMethod, methodsKey, slotsMax } from './placement-rows.ts';
import type { HostedRole } from './hosted-role.ts';
import type { RoleView } from './role-view.ts';

export interface KeyCallerDeps {
  readonly self: NodeId;
  readonly clock: Clock;
  readonly links: Links;
  readonly table: SharedTable;
  /** Returns the role if this node has joined it. */
  readonly findHosted: (role: string) => HostedRole | undefined;
  /** Returns the nodes and slot owners of a role; `undefined` if no node has it. */
  readonly findView: (role: string) => RoleView | undefined;
  /** True if this node is about to join the role. */
  readonly isJoining: (role: string) => boolean;
  /** Notifies the next owner of a slot that a call is waiting for it. */
  readonly requestTakeover: (node: string, role: string, slot: number) => void;
  /** The other nodes that are starved of CPU time. */
  readonly listStarved: () => readonly string[];
}

/**
 * The calling side of placement, behind `Placement.call`. It creates a `KeyCall` for each call, finds the node that
 * owns the key, and tracks the deadlines. A key belongs to a *role*, such as the objects of one type, and is hashed to
 * one of the role's *slots*. Nodes publish the slots that they own in the shared table.
 *
 * While a slot has no known owner, its calls wait here. They are retried when the table changes, and at each tick.
 */
export class KeyCaller implements KeyCallContext {
  readonly clock: Clock;
  /** The lowest number among the open repeatable calls, which are those that may be resent after a lost link. */
  oldestOpen = 1;
  isStopped = false;
  readonly #deps: KeyCallerDeps;
  /** Holds every open call, so its size is their number. */
  readonly #deadlines: TimerWheel;
  /** The queues with calls that wait for an owner, by role. */
  readonly #waitingByRole = new Map<string, Set<CallQueue>>();
  /** The queues of ordered calls. Created by the first such call. */
  #queues: CallQueues | undefined;
  /** The open calls that may be repeated, by their numbers. */
  readonly #repeatable = new Map<number, KeyCall>();
  /** For each owner without a link to this node, when that was first noticed. */
  readonly #unlinkedSince = new Map<string, MonotonicMs>();
  /** The pending `drain`: how many calls with a sequence up to `upTo` are still open. */
  #draining: { open: number; readonly upTo: number; readonly done: () => void } | undefined;
  /** Roles whose retry is scheduled for the end of this turn. */
  readonly #retryScheduled = new Set<string>();
  #lastNumber = 0;
  #lastSequence = 0;

  constructor(deps: KeyCallerDeps) {
    this.#deps = deps;
    this.clock = deps.clock;
    this.#deadlines = new TimerWheel(deps.clock);
  }

  get self(): NodeId {
    return this.#deps.self;
  }

  call(request: KeyCallRequest): Promise<Uint8Array> {
    const repeatNumber = request.repeat === true ? (this.#lastNumber += 1) : 0;
    const { role, key } = request;
    const hash = keyToSlot(key, slotsMax);
    const queue =
      request.ordered === true
        ? (this.#queues ??= new CallQueues()).queueOf(role, key, hash)
        : new CallQueue(role, key, hash);
    queue.open += 1;
    const call = new KeyCall(this, request, repeatNumber, queue);
    if (repeatNumber > 0) this.#repeatable.set(repeatNumber, call);
    this.#deadlines.set(call, call.deadlineAt);
    return call.begin();
  }

  /**
   * Calls `done` when the calls that are open now have ended. Only one drain can be pending; the node calls this once,
   * when it stops.
   */
  drain(done: () => void): void {
    if (this.#deadlines.size === 0) done();
    else this.#draining = { open: this.#deadlines.size, upTo: this.#lastSequence, done };
  }

  missesRegistry(role: string): boolean {
    return this.#deps.findHosted(role)?.missesRegistry === true;
  }

  nextSequence(): number {
    return (this.#lastSequence += 1);
  }

  /** Retries the waiting calls of a role at the end of the turn, because its owners may be known now. */
  scheduleRetry(role: string): void {
    if (!this.#waitingByRole.has(role) || this.#retryScheduled.has(role)) return;
    this.#retryScheduled.add(role);
    this.clock.afterTurn(() => {
      this.#retryScheduled.delete(role);
      this.#retry(role);
    });
  }

  /** Retries all waiting calls. Called at each tick. */
  retryAll(): void {
    for (const [node, since] of this.#unlinkedSince) {
      const isObsolete = this.#deps.links.findLink(node) !== undefined || this.clock.now() - since > unlinkedMsMax;
      if (isObsolete) this.#unlinkedSince.delete(node);
    }
    this.#recallFromStarved();
    // Iterate over a copy, because calls that must wait longer are added again.
    const roles = [...this.#waitingByRole.keys()];
    for (const role of roles) {
      this.#requestTakeovers(role);
      this.#retry(role);
    }
  }

  stop(): void {
    this.isStopped = true;
    this.#deadlines.expireAll();
  }

  findTarget({ role, key, hash }: CallQueue, hint: string | undefined): CallTarget {
    const { findHosted, findView, links } = this.#deps;
    const hosted = findHosted(role);
    const view = findView(role);
    if (view === undefined || (hosted === undefined && view.nodes.size === 0)) {
      return { kind: this.#deps.isJoining(role) ? 'wait' : 'no-role' };
    }
    const self = this.self.name;
    // Without a known owner, a node that has joined the role handles the call itself, and any other node waits.
    const owner = hint ?? view.directory.ownerOf(hash & (view.slots - 1))?.node ?? self;
    if (hosted !== undefined && (owner === self || hosted.owns(key))) {
      return { kind: 'here', owner: self, route: hosted };
    }
    const link = owner === self ? undefined : (links.findLink(owner) ?? this.#findRelay(owner, view));
    return link === undefined ? { kind: 'wait' } : { kind: 'link', owner, route: link };
  }

  findNodeWith(role: string, method: string): string | undefined {
    const { findHosted, table } = this.#deps;
    if (findHosted(role)?.hasMethod(method) === true) return this.self.name;
    return table.nodes().find((node) => listsMethod(table.rowsOf(node).get(methodsKey(role)), method))?.name;
  }

  wait({ request: { role }, queue }: KeyCall): boolean {
    if (this.#deadlines.size > openMax) return false;
    this.#waitingByRole.set(role, (this.#waitingByRole.get(role) ?? new Set<CallQueue>()).add(queue));
    return true;
  }

  /** Moves a call to the separate queue of calls that wait for an owner whose version has their method. */
  park({ queue }: KeyCall): CallQueue {
    const queues = (this.#queues ??= new CallQueues());
    queue.open -= 1;
    if (queue.open === 0) queues.remove(queue);
    const parked = queues.queueOf(queue.role, queue.key, queue.hash, true);
    parked.open += 1;
    return parked;
  }

  ended(call: KeyCall): void {
    const { request, queue, repeatNumber } = call;
    this.#deadlines.cancel(call);
    queue.open -= 1;
    if (queue.open === 0 && request.ordered === true) this.#queues?.remove(queue);
    if (repeatNumber > 0) {
      this.#repeatable.delete(repeatNumber);
      while (this.oldestOpen <= this.#lastNumber && !this.#repeatable.has(this.oldestOpen)) this.oldestOpen += 1;
    }
    const draining = this.#draining;
    if (draining === undefined || call.sequence > draining.upTo) return;
    draining.open -= 1;
    if (draining.open === 0) draining.done();
  }

  /**
   * Takes back the repeatable calls that are in flight to a starved node which has released their slot. It would
   * only redirect them, after many seconds, and later calls to their keys may be waiting behind them.
   */
  #recallFromStarved(): void {
    const starved = this.#repeatable.size === 0 ? [] : this.#deps.listStarved();
    if (starved.length === 0) return;
    for (const call of this.#repeatable.values()) {
      const { sentTo, queue } = call;
      if (sentTo === undefined || !starved.includes(sentTo)) continue;
      const target = this.findTarget(queue, undefined);
      if ('owner' in target && target.owner !== sentTo) call.abandonAttempt();
    }
  }

  /**
   * Finds a link to a node that can relay calls to the owner. The choice rotates, because a node may have no link to
   * the owner either.
   */
  #findRelay(owner: string, view: RoleView): Link | undefined {
    const now = this.clock.now();
    const since = this.#unlinkedSince.get(owner) ?? now;
    this.#unlinkedSince.set(owner, since);
    const relayRound = Math.floor((now - since) / relayRotationMs);
    // Do not relay during the first round. A link that has only just gone usually means that the owner has failed. A
    // call relayed to it would get no response, and the caller could not know whether it ran. A call that waits here
    // can safely go to the next owner.
    if (relayRound === 0) return undefined;
    const links = [...view.nodes.keys()].flatMap((node) => this.#deps.links.findLink(node) ?? []);
    return links[relayRound % links.length];
  }

  /**
   * For each slot that has waiting calls but no owner, tells the node that should take it over. In a role with many
   * slots, nodes take over only a few at a time, and this message moves the slot to the front.
   */
  #requestTakeovers(role: string): void {
    const { findHosted, findView, requestTakeover } = this.#deps;
    const view = findView(role);
    if (view === undefined || view.slots <= unthrottledSlotsMax) return;
    const slots = new Set(Array.from(this.#waitingByRole.get(role) ?? [], ({ hash }) => hash & (view.slots - 1)));
    for (const slot of slots) {
      if (view.directory.ownerOf(slot) !== undefined) continue;
      const [next = ''] = (findHosted(role) ?? view).rankedFor(slot);
      if (view.nodes.has(next)) requestTakeover(next, role, slot);
    }
  }

  #retry(role: string): void {
    const queues = this.#waitingByRole.get(role);
    if (queues === undefined) return;
    this.#waitingByRole.delete(role);
    for (const queue of queues) queue.resume();
  }
}

/** Max open calls. Beyond it, a call fails instead of waiting for an owner. */
const openMax = 100_000;
/** How long one relay node is used before the next one is tried. */
const relayRotationMs = 1000;
/** Time after which an entry of `#unlinkedSince` is removed, so that nodes which are gone take no memory. */
const unlinkedMsMax = 600_000;
