import { emptyBytes } from '../../base/bytes.ts';
import { after, type MonotonicMs } from '../../base/clock.ts';
import { ClusterError, withoutCode } from '../../base/errors.ts';
import { isThenable } from '../../base/thenable.ts';
import type { WheelEntry } from '../../base/time/timer-wheel.ts';
import { dueNowMs } from '../../base/time/cautious-time.ts';
import { emptyStringMap, withMeta } from '../../cluster/rpc/context-meta.ts';
import type { WorkLimit } from '../../cluster/rpc/open-context.ts';
import { type AsyncContext, createEmptyContext } from '../../io/nodejs/async-context.ts';
import { countConversions } from '../../io/codec/packable.ts';
import type { CallResult } from '../../state/placement/api.ts';
import { MethodRun, type RunOwner } from './method-run.ts';
import {
  callKinds,
  emptyOutbox,
  noScheduledCalls,
  type ObjectCall,
  type ObjectRecord,
  type OutboxItem,
  type ScheduledCall,
} from './object-wire.ts';
import { afterFailure, afterRun } from './planned-calls.ts';
import type { ObjectMethod, TypeContext } from './type-context.ts';

interface QueuedCall {
  readonly call: ObjectCall;
  readonly caller: AsyncContext | undefined;
  readonly deadlineAt: MonotonicMs;
  readonly resolve: (result: CallResult | Promise<CallResult>) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * A keyed object with decoded state, on the node that owns it. `HostedType` passes it the calls that placement
 * delivers, including timers and reminders, which are scheduled calls of a method. Placement is the layer that routes
 * calls to the owner of a key, and stores and replicates the object's encoded state, its record. Each call returns a
 * `CallResult` to placement, with the encoded response (`answer`) and the record to store (`change`), if any.
 *
 * It runs one method at a time. A synchronous method runs immediately. While an asynchronous one runs, `#queue` exists
 * and later calls wait in it.
 *
 * Each method gets a `MethodRun`, which collects its changes, and ends in one of three ways:
 * - It succeeds: `#commit` encodes the new record and returns it to placement, which stores it before the caller gets
 *   the result.
 * - It throws or times out: `#undo` marks the state as stale, because the method may have changed it in place. The next
 *   call decodes the stored record again.
 * - The object moves: `release` abandons the method, and rejects the queued calls so that they go to the next owner.
 *
 * Reminders and the outbox are part of the record. Timers exist only here, so an object with timers stays loaded.
 */
export class LoadedObject implements RunOwner, ObjectRecord {
  readonly type: TypeContext;
  /** The group of keys to which the object belongs, and with which it moves between nodes. */
  readonly slot: number;
  readonly key: string;
  state: unknown = undefined;
  /** The scheduled calls, earliest first. */
  reminders: readonly ScheduledCall[] = noScheduledCalls;
  timers: readonly ScheduledCall[] = noScheduledCalls;
  outbox: readonly OutboxItem[] = emptyOutbox;
  isDeleted = false;
  /** Set by each call, and cleared by the sweep for idle objects. */
  isUsed = true;
  /** The result of the newest call, while any call is running or queued. */
  lastCall: Promise<unknown> | undefined = undefined;
  /** False if the record must be decoded before the next method. */
  #isDecoded = false;
  /** The calls that wait behind an asynchronous method. Undefined while none is running. */
  #queue: QueuedCall[] | undefined = undefined;
  /** Fails the running asynchronous method because the object has moved. */
  #abandon: (() => void) | undefined = undefined;

  constructor(type: TypeContext, slot: number, key: string) {
    this.type = type;
    this.slot = slot;
    this.key = key;
  }

  get isBusy(): boolean {
    return this.#queue !== undefined || this.timers.length > 0;
  }

  call(call: ObjectCall, remainingMs: number, caller?: AsyncContext): CallResult | Promise<CallResult> {
    this.isUsed = true;
    if (this.#queue !== undefined) return this.#startNextAfter(this.#enqueue(this.#queue, call, remainingMs, caller));
    const result = this.#run(call, remainingMs, caller);
    if (!(result instanceof Promise)) return result;
    this.#queue = [];
    return this.#startNextAfter(result);
  }

  /** Called when this node no longer owns the object. Calls that have not begun go to the next owner. */
  release(): void {
    this.#abandon?.();
    for (const { reject } of this.#queue?.splice(0) ?? []) {
      reject(new ClusterError('unavailable', `${this.#label} has moved`, { ran: false }));
    }
  }

  get #label(): string {
    return `${this.type.name} ${this.key}`;
  }

  #enqueue(queue: QueuedCall[], call: ObjectCall, remainingMs: number, caller?: AsyncContext): Promise<CallResult> {
    if (queue.length >= queueMax) {
      this.type.counts.refused += 1;
      throw new ClusterError('overloaded', `${queueMax} calls wait for ${this.#label} already`, { ran: false });
    }
    const deadlineAt = after(this.type.clock.now(), remainingMs);
    return new Promise((resolve, reject) => void queue.push({ call, caller, deadlineAt, resolve, reject }));
  }

  /**
   * Starts the next call one microtask after the result has settled. By then placement has received the change, so no
   * later change can overtake it.
   */
  #startNextAfter(result: Promise<CallResult>): Promise<CallResult> {
    this.lastCall = result;
    void result.then(ignore, ignore).then(() => this.#startNext());
    return result;
  }

  /**
   * Starts the next queued call, unless placement holds it back because the object is being handed over to another
   * node.
   */
  #startNext(): void {
    const waiting = this.#queue?.length ?? 0;
    if (waiting > 0 && this.type.role.holdBack?.(this.slot, waiting, () => this.#startNext()) === true) return;
    const next = this.#queue?.shift();
    if (next === undefined) this.#queue = this.lastCall = undefined;
    else if (this.type.clock.now() >= next.deadlineAt) {
      this.type.counts.expired += 1;
      next.reject(new ClusterError('deadline-exceeded', `${this.#label} was busy with earlier calls`, { ran: false }));
    } else {
      try {
        next.resolve(this.#run(next.call, next.deadlineAt - this.type.clock.now(), next.caller));
      } catch (error) {
        next.reject(error);
      }
    }
  }

  #run(call: ObjectCall, remainingMs: number, caller?: AsyncContext): CallResult | Promise<CallResult> {
    this.#load();
    if (call.kind === callKinds.reminder) return this.#runReminder();
    if (call.kind === callKinds.timer) return this.#runTimer();
    if (call.kind === callKinds.merge && call.input instanceof Uint8Array) return this.#merge(call.input);
    if (call.kind === callKinds.outbox) return this.#serveOutbox(call.input);
    // The run belongs to this object, and starts from its current state and reminders.
    return this.#invoke(new MethodRun(this, this), call, remainingMs, caller);
  }

  #load(): void {
    if (this.#isDecoded) return;
    const record = this.type.load(this.key);
    ({ state: this.state, reminders: this.reminders, outbox: this.outbox, isDeleted: this.isDeleted } = record);
    this.#isDecoded = true;
  }

  /**
   * Removes the delivered items from the outbox. If there are none, it responds with the items, which placement holds
   * back until they are confirmed. So nothing is delivered for a change that a failover could still undo.
   */
  #serveOutbox(deliveredIds: unknown): CallResult {
    const { codec: wire } = this.type;
    const delivered = new Set<unknown>(Array.isArray(deliveredIds) ? deliveredIds : []);
    const storedCount = this.outbox.length;
    this.#setOutbox(this.outbox.filter(({ id }) => !delivered.has(id)));
    if (delivered.size === 0) return { answer: wire.writeValue(this.outbox) };
    if (this.outbox.length === storedCount) return { answer: emptyBytes };
    return { answer: emptyBytes, change: { value: this.#encode(this) } };
  }

  /** The other record counts as the older side of a partition. */
  #merge(other: Uint8Array): CallResult {
    const { type, slot, key } = this;
    const own = type.role.read(key);
    const value =
      own === undefined
        ? other
        : type.merge(
            key,
            [own, other].map((side) => ({ value: side, writer: '' })),
          );
    if (value !== undefined) type.schedule(slot, key, value);
    this.#isDecoded = false;
    return { answer: emptyBytes, change: { value } };
  }

  /** Returns `undefined` if nothing is left to store. */
  #encode(record: ObjectRecord): Uint8Array | undefined {
    return record.isDeleted && record.outbox.length === 0 ? undefined : this.type.codec.writeRecord(record);
  }

  /** Runs the earliest reminder if it is due. */
  #runReminder(): CallResult | Promise<CallResult> {
    const [due] = this.reminders;
    const nowMs = dueNowMs(this.type.clock);
    if (due === undefined || due.atMs > nowMs) {
      // Nothing is due. Set the wake-up for the earliest reminder again, or clear it if there is none.
      this.#setReminders(this.reminders);
      return { answer: emptyBytes };
    }
    // The run starts from the list as it will be after a success: without this reminder, or with its next time.
    const run = new MethodRun(this, this);
    run.reminders = afterRun(this.reminders, due, nowMs);
    run.reminder = due;
    run.isScheduled = true;
    return this.#invoke(run, this.#toCall(callKinds.reminder, due), Infinity);
  }

  #runTimer(): CallResult | Promise<CallResult> {
    const [due] = this.timers;
    const now = this.type.clock.now();
    if (due === undefined || due.atMs > now) return { answer: emptyBytes };
    this.#setTimers(afterRun(this.timers, due, now));
    const run = new MethodRun(this, this);
    run.isScheduled = true;
    return this.#invoke(run, this.#toCall(callKinds.timer, due), Infinity);
  }

  #toCall(kind: number, { method, input, meta = emptyStringMap }: ScheduledCall): ObjectCall {
    return {
      kind,
      name: method,
      input: this.type.codec.readValue(input),
      headers: withMeta(undefined, meta) ?? emptyStringMap,
    };
  }

  #invoke(
    run: MethodRun,
    call: ObjectCall,
    remainingMs: number,
    caller?: AsyncContext,
  ): CallResult | Promise<CallResult> {
    const { name } = call;
    this.type.counts.called += 1;
    let output: unknown;
    try {
      const method = this.type.method(name);
      run.isRead = method.isRead;
      // Set the async context explicitly. Otherwise a queued call would inherit the context of the call before it, and
      // a timer or reminder would inherit that of the call that scheduled it.
      output = (caller ?? createEmptyContext()).runInAsyncScope(() => this.#callMethod(method, run, call, remainingMs));
    } catch (error) {
      this.type.reportBug(name, this.key, error);
      return this.#undo(run, error);
    }
    if (isThenable(output)) return this.#awaitResult(run, name, output);
    return run.newItems === undefined
      ? this.#commit(run, output)
      : this.#awaitResult(run, name, Promise.resolve(output));
  }

  /**
   * Calls the user's method. If the node has call contexts, the method gets one with its deadline, which its own calls
   * inherit.
   */
  #callMethod(method: ObjectMethod, run: MethodRun, call: ObjectCall, remainingMs: number): unknown {
    const { contexts, clock, methodMsMax, name } = this.type;
    const { input, headers = emptyStringMap } = call;
    if (contexts === undefined) return method.run(run, input);
    const deadlineAt = clock.now() + Math.min(remainingMs, methodMsMax);
    const abort = new AbortController();
    run.abort = abort;
    const limit: WorkLimit = {
      get signal() {
        return abort.signal;
      },
      // Once this is true, the deadline and the signal no longer apply to calls that are made in this context. It stays
      // false for a method that has timed out or whose object has moved. That method may still be running, and its
      // outgoing calls must fail.
      get isHandled() {
        return run.isOver && !abort.signal.aborted;
      },
      remainingMs: () => Math.max(0, deadlineAt - clock.now()),
    };
    const kind = call.kind === callKinds.reminder ? 'reminder' : call.kind === callKinds.timer ? 'timer' : 'object';
    const callInfo = { kind, name, method: call.name, key: this.key, input, headers, limit } as const;
    return contexts.handle(callInfo, () => method.run(run, input));
  }

  /**
   * Waits for an asynchronous method. Whichever comes first ends it: its result, `methodMsMax`, or a move of the
   * object.
   */
  #awaitResult(run: MethodRun, name: string, output: PromiseLike<unknown>): Promise<CallResult> {
    const { deadlines, clock, methodMsMax } = this.type;
    return new Promise((resolve, reject) => {
      const finish = (outcome: () => CallResult): void => {
        if (run.isOver) return;
        run.isOver = true;
        deadlines.cancel(deadline);
        this.#abandon = undefined;
        try {
          resolve(outcome());
        } catch (error) {
          reject(error);
        }
      };
      const fail = (error: unknown): void => finish(() => this.#undo(run, error));
      const onDeadline = (): void => {
        const message = `${name} of ${this.#label} ran longer than methodMax, ${methodMsMax} ms`;
        const timeoutError = new ClusterError('deadline-exceeded', message);
        fail(timeoutError);
        run.abort?.abort(timeoutError);
      };
      const deadline: WheelEntry = {
        onDeadline,
        wheelNext: undefined,
        wheelPrevious: undefined,
        wheelSlot: -1,
        wheelTick: 0,
      };
      deadlines.set(deadline, after(clock.now(), methodMsMax));
      this.#abandon = () => {
        const moved = new ClusterError('link-lost', `${this.#label} got another owner while ${name} ran`);
        finish(() => {
          throw moved;
        });
        run.abort?.abort(moved);
      };
      const commit = (value: unknown): void => {
        if (run.newItems === undefined) finish(() => this.#commit(run, value));
        else run.checkNewItems().then(() => commit(value), fail);
      };
      output.then(commit, (error: unknown) => {
        this.type.reportBug(name, this.key, error);
        fail(error);
      });
    });
  }

  #commit(run: MethodRun, output: unknown): CallResult {
    const { codec: wire } = this.type;
    run.isOver = true;
    try {
      const response = run.reminder === undefined ? wire.writeValue(output) : emptyBytes;
      if (run.isRead && run.reminder === undefined) return { answer: response };
      const conversions = countConversions();
      if (run.isDeleted) run.reminders = run.timers = noScheduledCalls;
      const encodedRecord = this.#encode(run);
      if (encodedRecord !== undefined) run.checkCapacity(encodedRecord);
      // Encoding converts some values to other types, which `countConversions` counts. If that has happened, decode the
      // record again, so that the next method sees the same types as it would after a move or a restart.
      this.state =
        encodedRecord === undefined || countConversions() === conversions
          ? run.state
          : wire.readRecord(encodedRecord).state;
      this.#isDecoded = !run.isDeleted;
      this.isDeleted = run.isDeleted;
      if (run.outbox !== this.outbox) this.#setOutbox(run.outbox);
      if (run.reminders !== this.reminders) this.#setReminders(run.reminders);
      if (run.timers !== this.timers) this.#setTimers(run.timers);
      return { answer: response, change: { value: encodedRecord } };
    } catch (error) {
      return this.#undo(run, error);
    }
  }

  /** Discards the changes of a run and throws its error. A failed reminder is rescheduled instead. */
  #undo(run: MethodRun, error: unknown): CallResult {
    const { type } = this;
    run.isOver = true;
    type.counts.failed += 1;
    this.#isDecoded = false;
    if (run.reminder === undefined) throw toMethodError(error);
    type.logError('a reminder failed and will run again', this.key, error);
    this.#load();
    this.#setReminders(afterFailure(this.reminders, run.reminder, dueNowMs(type.clock)));
    return { answer: emptyBytes, change: { value: type.codec.writeRecord(this) } };
  }

  #setReminders(reminders: readonly ScheduledCall[]): void {
    this.reminders = reminders;
    this.type.reminderAlarms.set(this.slot, this.key, reminders[0]?.atMs);
  }

  #setOutbox(outbox: readonly OutboxItem[]): void {
    this.outbox = outbox;
    this.type.outboxAlarms.set(this.slot, this.key, outbox.length > 0 ? 0 : undefined);
  }

  #setTimers(timers: readonly ScheduledCall[]): void {
    this.timers = timers;
    this.type.timerAlarms.set(this.slot, this.key, timers[0]?.atMs);
  }
}

/**
 * Converts what a method has thrown. The method may pass on the error of a call that it has made itself. If that error
 * says `link-lost` or `ran: false`, the caller would take it for a failure to deliver this call, and might send it
 * again. So both are replaced.
 */
function toMethodError(thrown: unknown): ClusterError {
  const { code, message, cause, details } = ClusterError.from(thrown, 'remote');
  return new ClusterError(code === 'link-lost' ? 'remote' : code, withoutCode(message), { cause, details, ran: true });
}

function ignore(): void {
  // Placement delivers the outcome to the caller.
}

/** Maximum number of calls that wait for one object. More are rejected with `overloaded`. */
const queueMax = 10_000;
