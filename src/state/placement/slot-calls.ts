import type { Clock, MonotonicMs } from '../../base/clock.js';
import { ClusterError } from '../../base/errors.js';
import { isThenable } from '../../base/thenable.js';
import { TurnBudget } from '../../base/time/turn-budget.js';
import type { RoleMachine } from './machine/role-machine.js';
import type { SlotState } from './machine/slot-state.js';
import type { CallResult, PlacementRole } from './api.js';
import type { ArrivedCall } from './arrived-call.js';
import { RepeatedCalls } from './repeated-calls.js';
import type { SlotChanges } from './slot-changes.js';

/** What the calls of a role need. */
export interface SlotCallsParts {
  readonly role: () => PlacementRole;
  readonly machine: RoleMachine;
  readonly changes: SlotChanges;
  readonly clock: Clock;
}

/** Calls to keys of one role on this node: runs them if it owns the slot, and holds them back while the slot moves. */
export class SlotCalls {
  readonly #parts: SlotCallsParts;
  readonly #running: Uint32Array;
  readonly #held = new Map<number, ArrivedCall[]>();
  /** For each slot that drains: since when, and after how long its held calls may run. */
  readonly #draining = new Map<number, { readonly since: MonotonicMs; patienceMs: number }>();
  /** For each slot that drains and whose calls all wait in the module: what lets them begin. */
  readonly #heldInModule = new Map<number, () => void>();
  readonly #repeated: RepeatedCalls;
  /** Slots whose held calls only wait for a later turn. */
  readonly #postponed = new Set<number>();
  /** The size of the large held calls that have run in this turn, less that of the calls that have come behind them. */
  readonly #releasedBytes: TurnBudget;

  constructor(parts: SlotCallsParts) {
    this.#parts = parts;
    this.#releasedBytes = new TurnBudget(parts.clock, releasedBytesPerTurn, { onRenew: this.#checkPostponed });
    this.#repeated = new RepeatedCalls(parts.machine, parts.changes, parts.clock);
    this.#running = new Uint32Array(parts.machine.context.slots.length);
  }

  serve(slot: number, call: ArrivedCall, now: MonotonicMs = call.arrivedAt ?? this.#parts.clock.now()): void {
    const state = this.#parts.machine.context.slots[slot];
    if (state === undefined) return;
    const mayRun = !this.#draining.has(slot) && this.#parts.machine.isServing(slot, now);
    if (!mayRun && this.#isComing(state)) {
      this.#hold(state, call);
      return;
    }
    // Calls that came earlier go first.
    if (this.#held.size > 0) this.check(slot);
    if (mayRun && this.#held.has(slot)) this.#holdBehind(state, call);
    else if (mayRun) this.#run(state, call, now);
    else call.moved(this.#parts.machine.findOwner(slot));
  }

  /** Looks again at the calls that are held back for a slot. */
  check(slot: number): void {
    const held = this.#held.get(slot);
    if (held === undefined) return;
    const { machine, clock } = this.#parts;
    this.#held.delete(slot);
    for (const [index, call] of held.entries()) {
      if (call.isOver) continue;
      const now = clock.now();
      const mayRun = !this.#draining.has(slot) && machine.isServing(slot, now);
      if (mayRun && !this.#takeTurn(call)) return this.#postpone(slot, held, index);
      this.serve(slot, call, now);
    }
  }

  isBehind(slot: number): boolean {
    return this.#postponed.has(slot);
  }

  /** All slots of a role can begin to serve in one turn, and their calls have collected for a long time. */
  #takeTurn({ body }: ArrivedCall): boolean {
    return body.length < largeCallBytes || this.#releasedBytes.take(body.length);
  }

  /** Earlier calls of the same size run in its place. Otherwise a slot that gets more than the limit of a turn would never catch up. */
  #holdBehind(state: SlotState, call: ArrivedCall): void {
    this.#hold(state, call);
    if (call.body.length < largeCallBytes) return;
    this.#releasedBytes.spend(-call.body.length);
    this.check(state.index);
  }

  #postpone(slot: number, held: ArrivedCall[], from: number): void {
    const added = this.#held.get(slot);
    this.#held.set(slot, from === 0 && added === undefined ? held : [...held.slice(from), ...(added ?? [])]);
    this.#postponed.add(slot);
  }

  readonly #checkPostponed = (): void => {
    const slots = [...this.#postponed];
    this.#postponed.clear();
    for (const slot of slots) this.check(slot);
  };

  /** Looks at all calls that are held back. Called regularly. */
  checkAll(): void {
    const now = this.#parts.clock.now();
    this.#repeated.sweep.tick(now);
    this.#unblockDrains(now);
    // Calls that must wait longer are added again.
    const slots = [...this.#held.keys()];
    for (const slot of slots) this.check(slot);
  }

  /** The role is left: its calls go to other nodes. */
  end(): void {
    const held = [...this.#held.values()];
    this.#held.clear();
    for (const call of held.flat()) if (!call.isOver) call.moved(undefined);
  }

  /** Holds new calls back, and tells the state machine when no call runs any more. */
  drain(slot: number): void {
    this.#draining.set(slot, { since: this.#parts.clock.now(), patienceMs: drainPatienceMs });
    // Never inside a call of the state machine.
    this.#parts.clock.afterTurn(() => this.#checkDrained(slot));
  }

  isRunning(slot: number): boolean {
    return (this.#running[slot] ?? 0) > 0;
  }

  /** See `PlacedRole.holdBack`. Another call that runs may wait for one of these, so then they are not held back. */
  holdBack(slot: number, calls: number, resume: () => void): boolean {
    if (!this.#draining.has(slot) || this.#running[slot] !== calls) return false;
    this.#heldInModule.set(slot, resume);
    this.#parts.clock.afterTurn(() => this.#checkDrained(slot));
    return true;
  }

  /** Calls may run again, or the slot is lost. */
  resume(slot: number): void {
    this.#draining.delete(slot);
    this.#repeated.sweep.loaded(slot);
    const resume = this.#heldInModule.get(slot);
    this.#heldInModule.delete(slot);
    if (resume !== undefined) this.#parts.clock.afterTurn(() => this.#resumeModule(slot, resume));
    if (this.#held.has(slot)) this.#parts.clock.afterTurn(() => this.check(slot));
  }

  /** Without the slot, the module refuses its calls. Later ones must go back with them, or they would run first if the slot returns. */
  #resumeModule(slot: number, resume: () => void): void {
    const { machine } = this.#parts;
    resume();
    if (machine.context.slots[slot]?.ownership !== undefined) return;
    const held = this.#held.get(slot) ?? [];
    this.#held.delete(slot);
    for (const call of held) if (!call.isOver) call.moved(machine.findOwner(slot));
  }

  /** True if this node owns the slot, or will own it soon. */
  #isComing({ index, ownership, question, isOffered }: SlotState): boolean {
    const { directory, ranking, self } = this.#parts.machine.context;
    if (ownership !== undefined || question !== undefined || isOffered) return true;
    return directory.ownerOf(index) === undefined && ranking.orderOf(index)[0]?.name === self;
  }

  #hold(state: SlotState, call: ArrivedCall): void {
    const held = this.#held.get(state.index);
    if (held === undefined) {
      this.#parts.machine.want(state);
      this.#held.set(state.index, [call]);
      return;
    }
    if (held.length >= heldMax) {
      call.fail(new ClusterError('overloaded', `${heldMax} calls wait for the slot of ${call.key} already`), false);
      return;
    }
    held.push(call);
  }

  /** A running call may wait for a call that is held back. So a slow drain lets the held calls run, each time after twice as long. */
  #unblockDrains(now: MonotonicMs): void {
    const { machine } = this.#parts;
    for (const [slot, drain] of this.#draining) {
      const state = machine.context.slots[slot];
      const isSlow = this.#isRunning(slot) && now - drain.since > drain.patienceMs;
      if (state === undefined || !isSlow || !machine.isServing(slot, now)) continue;
      drain.patienceMs *= 2;
      const held = this.#held.get(slot) ?? [];
      this.#held.delete(slot);
      for (const call of held) if (!call.isOver) this.#run(state, call, now);
    }
  }

  #run(state: SlotState, arrived: ArrivedCall, now: MonotonicMs): void {
    const slot = state.index;
    const { id, key, body, from } = arrived;
    const call = id === undefined ? arrived : this.#repeated.begin(slot, id, arrived);
    if (call === undefined) return;
    call.entered?.();
    let result: CallResult | Promise<CallResult>;
    try {
      result = this.#parts.role().handle({ key, slot, body, from, remainingMs: Math.max(0, call.deadlineAt - now) });
    } catch (error) {
      this.#fail(slot, call, error);
      return;
    }
    if (isThenable(result)) this.#await(state, call, result);
    else if (isRead(result) && this.#parts.changes.isConfirmed(slot)) call.answer(result.answer);
    else this.#confirm(slot, call, result);
  }

  #await(state: SlotState, call: ArrivedCall, running: Promise<CallResult>): void {
    const { index: slot, ownership } = state;
    this.#running[slot] = (this.#running[slot] ?? 0) + 1;
    const finish = (result: CallResult): void => {
      // A new owner may have changed the record since then.
      if (state.ownership === ownership) this.#confirm(slot, call, result);
      else call.fail(lostError(call.key), true);
      this.#ended(slot);
    };
    running.then(finish, (error: unknown) => {
      this.#fail(slot, call, error);
      this.#ended(slot);
    });
  }

  /** An error such as "paid already" shows the record too, so it waits like an answer. */
  #fail(slot: number, call: ArrivedCall, error: unknown): void {
    const fault = ClusterError.from(error, 'remote');
    const done = (copies: number | undefined): void =>
      call.fail(copies === undefined ? lostError(call.key) : fault, true);
    if (fault.ran === false) call.fail(fault, false);
    else this.#parts.changes.whenConfirmed(slot, done);
  }

  #confirm(slot: number, call: ArrivedCall, { answer, change, others, confirmed }: CallResult): void {
    const { changes } = this.#parts;
    const done = (copies: number | undefined, fault?: unknown): void => {
      if (copies === undefined) {
        call.fail(fault === undefined ? lostError(call.key) : ClusterError.from(fault, 'remote'), true);
        return;
      }
      call.answer(answer);
      confirmed?.();
    };
    if (others !== undefined) for (const other of others) changes.add(slot, other.key, other, () => undefined);
    if (change !== undefined || others !== undefined) this.#repeated.keep(slot, call, answer);
    if (change === undefined) changes.whenConfirmed(slot, done);
    else changes.add(slot, call.key, change, done);
  }

  /** Writes what the module and this node still hold back of a slot. */
  flush(slot: number): void {
    this.#parts.role().flush?.(slot);
    this.#parts.changes.flush(slot);
  }

  #ended(slot: number): void {
    const count = (this.#running[slot] ?? 1) - 1;
    this.#running[slot] = count;
    if (count === 0 && this.#draining.has(slot)) this.#parts.clock.afterTurn(() => this.#checkDrained(slot));
  }

  #isRunning(slot: number): boolean {
    return this.#running[slot] !== 0 && !this.#heldInModule.has(slot);
  }

  #checkDrained(slot: number): void {
    if (!this.#draining.has(slot) || this.#isRunning(slot)) return;
    this.flush(slot);
    this.#parts.machine.drained(slot, this.#parts.clock.now());
  }
}

/** Most calls that wait for one slot. */
const heldMax = 10_000;
const drainPatienceMs = 500;
const largeCallBytes = 1024;
const releasedBytesPerTurn = 64 * 1024;

function isRead({ change, others, confirmed }: CallResult): boolean {
  return change === undefined && others === undefined && confirmed === undefined;
}

function lostError(key: string): ClusterError {
  return new ClusterError('link-lost', `another node owns ${key} now; the call may have changed it`);
}
