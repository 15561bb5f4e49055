import type { Clock, MonotonicMs } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { isThenable } from '../../base/thenable.ts';
import { TurnBudget } from '../../base/time/turn-budget.ts';
import type { RoleMachine } from './machine/role-machine.ts';
import type { SlotState } from './machine/slot-state.ts';
import type { CallResult, PlacementRole } from './api.ts';
import type { ArrivedCall } from './arrived-call.ts';
import { RepeatedCalls } from './repeated-calls.ts';
import type { SlotChanges } from './slot-changes.ts';

export interface SlotCallsDeps {
  readonly role: () => PlacementRole;
  readonly machine: RoleMachine;
  readonly changes: SlotChanges;
  readonly clock: Clock;
}

/**
 * Runs the calls that arrive at this node for the keys of one role, such as the objects of one type. The keys are
 * grouped into *slots*, each with one owner node. The handler belongs to the *module*, the code that defines the role.
 * `HostedRole` passes the calls in, along with the state machine's effects `drain`, `flush` and `resume`.
 *
 * A call runs if this node is serving its slot. It is held back if the node will serve the slot soon, or is draining it
 * for a handover. Otherwise it is redirected to the owner. A draining slot is reported as drained once none of its
 * calls is running. Large held calls are released over several turns of the event loop, so that they do not block it.
 *
 * Invariants:
 * - The calls of a slot start in the order of their arrival.
 * - A response waits until everything that it could reveal is *confirmed*, which means replicated so that it survives a
 *   failover. So does an error of a handler that has run.
 * - The result of a call is applied only in the *term*, the period of ownership, in which the call started.
 */
export class SlotCalls {
  readonly #deps: SlotCallsDeps;
  /** The number of asynchronous handler calls in progress, by slot. */
  readonly #runningCounts: Uint32Array;
  /** The calls that are held back, by slot, in the order of their arrival. */
  readonly #held = new Map<number, ArrivedCall[]>();
  /** For each draining slot: when the drain began, and how long after that its held calls are let through. */
  readonly #draining = new Map<number, { readonly since: MonotonicMs; unblockAfterMs: number }>();
  /**
   * For each draining slot whose running calls are all waiting in the module's own queue: the callback that resumes
   * them.
   */
  readonly #heldInModule = new Map<number, () => void>();
  readonly #repeated: RepeatedCalls;
  /** Slots whose held calls are only waiting for a later turn of the event loop. */
  readonly #postponed = new Set<number>();
  /**
   * Limits how many bytes of large held calls are started in one turn of the event loop. Each large call that is newly
   * queued raises the limit by its size; see `#holdBehind`.
   */
  readonly #releasedBytes: TurnBudget;

  constructor(deps: SlotCallsDeps) {
    this.#deps = deps;
    this.#releasedBytes = new TurnBudget(deps.clock, releasedBytesPerTurn, { onRenew: this.#checkPostponed });
    this.#repeated = new RepeatedCalls(deps.machine, deps.changes, deps.clock);
    this.#runningCounts = new Uint32Array(deps.machine.context.slots.length);
  }

  serve(slot: number, call: ArrivedCall, now: MonotonicMs = call.arrivedAt ?? this.#deps.clock.now()): void {
    const state = this.#deps.machine.context.slots[slot];
    if (state === undefined) return;
    const mayRun = !this.#draining.has(slot) && this.#deps.machine.isServing(slot, now);
    if (!mayRun && this.#willOwn(state)) {
      this.#hold(state, call);
      return;
    }
    // Calls that came earlier go first.
    if (this.#held.size > 0) this.processHeld(slot);
    if (mayRun && this.#held.has(slot)) this.#holdBehind(state, call);
    else if (mayRun) this.#run(state, call, now);
    else call.moved(this.#deps.machine.findOwner(slot));
  }

  /** Runs, redirects or keeps holding the calls that are held back for a slot. */
  processHeld(slot: number): void {
    const held = this.#held.get(slot);
    if (held === undefined) return;
    const { machine, clock } = this.#deps;
    this.#held.delete(slot);
    for (const [index, call] of held.entries()) {
      // Skip a call whose caller has stopped waiting.
      if (call.isOver) continue;
      const now = clock.now();
      const mayRun = !this.#draining.has(slot) && machine.isServing(slot, now);
      if (mayRun && !this.#takeBudget(call)) {
        this.#postpone(slot, held, index);
        return;
      }
      this.serve(slot, call, now);
    }
  }

  /** True if the slot has held calls that wait only for the budget of a later turn. */
  hasPostponedCalls(slot: number): boolean {
    return this.#postponed.has(slot);
  }

  /**
   * True if a held call may start in this turn. Without a limit, all slots of a role could start serving in the same
   * turn, and their accumulated calls would block the event loop.
   */
  #takeBudget({ body }: ArrivedCall): boolean {
    return body.length < largeCallBytes || this.#releasedBytes.take(body.length);
  }

  /**
   * Queues a call behind the held ones, and lets as many bytes of earlier calls run in its place. Otherwise a slot that
   * receives more than the budget in each turn would never catch up.
   */
  #holdBehind(state: SlotState, call: ArrivedCall): void {
    this.#hold(state, call);
    if (call.body.length < largeCallBytes) return;
    this.#releasedBytes.spend(-call.body.length);
    this.processHeld(state.index);
  }

  /** Puts the calls from index `from` on back at the front of the slot's queue, for a later turn. */
  #postpone(slot: number, held: ArrivedCall[], from: number): void {
    const added = this.#held.get(slot);
    this.#held.set(slot, from === 0 && added === undefined ? held : [...held.slice(from), ...(added ?? [])]);
    this.#postponed.add(slot);
  }

  readonly #checkPostponed = (): void => {
    const slots = [...this.#postponed];
    this.#postponed.clear();
    for (const slot of slots) this.processHeld(slot);
  };

  /** Rechecks all held calls, unblocks slow drains and deletes expired responses. Called regularly. */
  tick(): void {
    const now = this.#deps.clock.now();
    this.#repeated.sweeper.tick(now);
    this.#unblockDrains(now);
    // Iterate over a copy, because calls that must wait longer are added again.
    const slots = [...this.#held.keys()];
    for (const slot of slots) this.processHeld(slot);
  }

  /** Redirects all held calls when this node leaves the role. */
  end(): void {
    const held = [...this.#held.values()];
    this.#held.clear();
    for (const call of held.flat()) if (!call.isOver) call.moved(undefined);
  }

  /** Holds new calls back, and notifies the state machine when no call is running any more. */
  drain(slot: number): void {
    this.#draining.set(slot, { since: this.#deps.clock.now(), unblockAfterMs: drainUnblockMs });
    // Defer the check, because the state machine must not be reentered.
    this.#deps.clock.afterTurn(() => this.#checkDrained(slot));
  }

  isRunning(slot: number): boolean {
    return (this.#runningCounts[slot] ?? 0) > 0;
  }

  /**
   * Called by a module that has its own queue of calls, which count as running here although the module has not begun
   * them. Returns true if it must not begin them, because the slot is being handed over; `resume` is called when the
   * handover has completed or was aborted.
   *
   * That applies only if these queued calls are the slot's only running ones. Any other running call may be waiting for
   * one of them, and would then never end.
   */
  holdBack(slot: number, queuedCallCount: number, resume: () => void): boolean {
    if (!this.#draining.has(slot) || this.#runningCounts[slot] !== queuedCallCount) return false;
    this.#heldInModule.set(slot, resume);
    this.#deps.clock.afterTurn(() => this.#checkDrained(slot));
    return true;
  }

  /** Called when the calls of a slot may run again, or when the slot is released. */
  resume(slot: number): void {
    this.#draining.delete(slot);
    this.#repeated.sweeper.loaded(slot);
    const resume = this.#heldInModule.get(slot);
    this.#heldInModule.delete(slot);
    if (resume !== undefined) this.#deps.clock.afterTurn(() => this.#resumeModule(slot, resume));
    if (this.#held.has(slot)) this.#deps.clock.afterTurn(() => this.processHeld(slot));
  }

  /**
   * Resumes the module's queue. If this node no longer owns the slot, the module refuses its queued calls, and their
   * callers resend them. The calls held here arrived later, so they must be redirected too. Otherwise they would
   * overtake the resent ones if this node got the slot back.
   */
  #resumeModule(slot: number, resume: () => void): void {
    const { machine } = this.#deps;
    resume();
    if (machine.context.slots[slot]?.ownership !== undefined) return;
    const held = this.#held.get(slot) ?? [];
    this.#held.delete(slot);
    for (const call of held) if (!call.isOver) call.moved(machine.findOwner(slot));
  }

  /** True if this node owns the slot, or will own it soon. */
  #willOwn({ index, ownership, takeover, takesOverAtAnyRank: isOffered }: SlotState): boolean {
    const { directory, ranking, self } = this.#deps.machine.context;
    if (ownership !== undefined || takeover !== undefined || isOffered) return true;
    return directory.ownerOf(index) === undefined && ranking.orderOf(index)[0]?.name === self;
  }

  #hold(state: SlotState, call: ArrivedCall): void {
    const held = this.#held.get(state.index);
    if (held === undefined) {
      this.#deps.machine.prioritize(state);
      this.#held.set(state.index, [call]);
      return;
    }
    if (held.length >= heldMax) {
      call.fail(new ClusterError('overloaded', `${heldMax} calls wait for the slot of ${call.key} already`), false);
      return;
    }
    held.push(call);
  }

  /**
   * Lets the held calls of a slow drain run, because a running call may be waiting for one of them. The delay doubles
   * each time.
   */
  #unblockDrains(now: MonotonicMs): void {
    const { machine } = this.#deps;
    for (const [slot, drain] of this.#draining) {
      const state = machine.context.slots[slot];
      const isSlow = this.#hasActiveCalls(slot) && now - drain.since > drain.unblockAfterMs;
      if (state === undefined || !isSlow || !machine.isServing(slot, now)) continue;
      drain.unblockAfterMs *= 2;
      const held = this.#held.get(slot) ?? [];
      this.#held.delete(slot);
      for (const call of held) if (!call.isOver) this.#run(state, call, now);
    }
  }

  #run(state: SlotState, arrived: ArrivedCall, now: MonotonicMs): void {
    const slot = state.index;
    const { id, key, body, from } = arrived;
    // A call with an ID may be a resend. `begin` returns `undefined` if it is already running or has a stored response.
    const call = id === undefined ? arrived : this.#repeated.begin(slot, id, arrived);
    if (call === undefined) return;
    call.entered?.();
    let result: CallResult | Promise<CallResult>;
    try {
      result = this.#deps.role().handle({ key, slot, body, from, remainingMs: Math.max(0, call.deadlineAt - now) });
    } catch (error) {
      this.#fail(slot, call, error);
      return;
    }
    if (isThenable(result)) this.#awaitResult(state, call, result);
    else if (isReadOnly(result) && this.#deps.changes.isConfirmed(slot)) call.respond(result.answer);
    else this.#respondWhenConfirmed(slot, call, result);
  }

  #awaitResult(state: SlotState, call: ArrivedCall, running: Promise<CallResult>): void {
    const { index: slot, ownership } = state;
    this.#runningCounts[slot] = (this.#runningCounts[slot] ?? 0) + 1;
    const finish = (result: CallResult): void => {
      // If the term has ended, a new owner may have changed the record since the call started.
      if (state.ownership === ownership) this.#respondWhenConfirmed(slot, call, result);
      else call.fail(lostError(call.key), true);
      this.#onCallEnded(slot);
    };
    running.then(finish, (error: unknown) => {
      this.#fail(slot, call, error);
      this.#onCallEnded(slot);
    });
  }

  /**
   * Fails a call. An error such as "already paid" reveals the record too, so it waits for the confirmation like a
   * response.
   */
  #fail(slot: number, call: ArrivedCall, error: unknown): void {
    const cause = ClusterError.from(error, 'remote');
    const done = (replicaCount: number | undefined): void =>
      call.fail(replicaCount === undefined ? lostError(call.key) : cause, true);
    if (cause.ran === false) call.fail(cause, false);
    else this.#deps.changes.whenConfirmed(slot, done);
  }

  /**
   * Stores the changes of a result, and sends its response when they are confirmed. `change` is for the call's own key;
   * the result may also change other keys of the slot.
   */
  #respondWhenConfirmed(
    slot: number,
    call: ArrivedCall,
    { answer: response, change, others: otherChanges, confirmed: onConfirmed }: CallResult,
  ): void {
    const { changes } = this.#deps;
    const done = (replicaCount: number | undefined, cause?: unknown): void => {
      if (replicaCount === undefined) {
        call.fail(cause === undefined ? lostError(call.key) : ClusterError.from(cause, 'remote'), true);
        return;
      }
      call.respond(response);
      onConfirmed?.();
    };
    if (otherChanges !== undefined) {
      for (const other of otherChanges) changes.add(slot, other.key, other, () => undefined);
    }
    if (change !== undefined || otherChanges !== undefined) this.#repeated.storeResponse(slot, call, response);
    if (change === undefined) changes.whenConfirmed(slot, done);
    else changes.add(slot, call.key, change, done);
  }

  /** Writes the changes of a slot that the module and this node still have only in memory. */
  flush(slot: number): void {
    this.#deps.role().flush?.(slot);
    this.#deps.changes.flush(slot);
  }

  #onCallEnded(slot: number): void {
    const count = (this.#runningCounts[slot] ?? 1) - 1;
    this.#runningCounts[slot] = count;
    if (count === 0 && this.#draining.has(slot)) this.#deps.clock.afterTurn(() => this.#checkDrained(slot));
  }

  #hasActiveCalls(slot: number): boolean {
    return this.#runningCounts[slot] !== 0 && !this.#heldInModule.has(slot);
  }

  #checkDrained(slot: number): void {
    if (!this.#draining.has(slot) || this.#hasActiveCalls(slot)) return;
    this.flush(slot);
    this.#deps.machine.drained(slot, this.#deps.clock.now());
  }
}

/** Max calls held back for one slot. */
const heldMax = 10_000;
/** How long a drain may take before its held calls are first let through. */
const drainUnblockMs = 500;
const largeCallBytes = 1024;
const releasedBytesPerTurn = 64 * 1024;

function isReadOnly({ change, others, confirmed }: CallResult): boolean {
  return change === undefined && others === undefined && confirmed === undefined;
}

function lostError(key: string): ClusterError {
  return new ClusterError('link-lost', `another node owns ${key} now; the call may have changed it`);
}
