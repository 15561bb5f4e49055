import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import { logHandlerBug } from '../../base/handler-bugs.ts';
import { LimitedLog } from '../../base/limited-log.ts';
import type { Logger } from '../../base/logger.ts';
import { optionError, withoutUndefined } from '../../base/option-checks.ts';
import { TimerWheel } from '../../base/time/timer-wheel.ts';
import { dueNowMs } from '../../base/time/cautious-time.ts';
import type { BusApi } from '../../cluster/bus/api.ts';
import type { NodeContexts } from '../../cluster/rpc/node-contexts.ts';
import { isSchema } from '../../cluster/rpc/contract.ts';
import { checkValue } from '../../cluster/rpc/serving/schema-check.ts';
import type { CancelToken } from '../../base/cancel.ts';
import type { NodeHealth } from '../../host/node-health.ts';
import type { ObjectNode, ObjectSchemas, ObjectType } from './api.ts';
import type {
  CallResult,
  OwnedCall,
  PlacedRole,
  Placement,
  PlacementRole,
  SlotChoice,
} from '../../state/placement/api.ts';
import { missingMethodError } from '../../state/placement/api/missing-method.ts';
import { Alarms } from './alarms.ts';
import { LoadedObject } from './loaded-object.ts';
import { findCaller } from './local-caller.ts';
import { mergeObject } from './merge-object.ts';
import {
  callKinds,
  emptyOutbox,
  findPendingWork,
  noScheduledCalls,
  type ObjectRecord,
  type ObjectWire,
} from './object-wire.ts';
import { OutboxRelay } from './outbox-relay.ts';
import type { ObjectCounts, ObjectMethod, TypeContext } from './type-context.ts';
import { readDefinition } from './define-object.ts';

export interface ObjectsDeps {
  readonly placement: Placement;
  readonly bus: Pick<BusApi, 'publish'>;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Encodes and decodes the calls and records of objects. */
  readonly wire: ObjectWire;
  /** Returns the number of slots for a type without `slots`, or `undefined` if the node stops first. */
  readonly chooseSlots: (role: string) => Promise<SlotChoice | undefined>;
  readonly node: ObjectNode;
  readonly createId: () => string;
  readonly health: Pick<NodeHealth, 'addCheck'>;
  readonly stopRequested: CancelToken;
  readonly contexts?: NodeContexts | undefined;
}

/** The name of a type's placement role. */
export function typeToRole(name: string): string {
  return `object:${name}`;
}

/**
 * Hosts the keyed objects of one type on a node that has defined it. Placement is the layer that gives each key an
 * owner node, and stores and replicates its record. It moves keys in groups called slots, and treats each object type
 * as a separate key space called a role. It delivers the calls for the slots that this node owns.
 *
 * An object is either *idle*, and exists only as its encoded record in placement, or *loaded* as a `LoadedObject`. A
 * call loads it, and a periodic sweep unloads it when it is no longer used.
 *
 * Timers and reminders are later calls of a method, and only reminders are stored. `Alarms` wakes an object for them.
 * When a slot arrives, the reminders in its records are scheduled without decoding any state. When a slot leaves, its
 * loaded objects and alarms are dropped. Timers and reminders run as ordinary calls through placement, so they run only
 * on the current owner. An outbox wakes its object in the same way, for `OutboxRelay`.
 */
export class HostedType implements TypeContext {
  readonly name: string;
  readonly clock: Clock;
  readonly codec: ObjectWire;
  readonly contexts: NodeContexts | undefined;
  readonly role: PlacedRole;
  readonly timerAlarms: Alarms;
  readonly reminderAlarms: Alarms;
  readonly outboxAlarms: Alarms;
  readonly node: ObjectNode;
  readonly createId: () => string;
  readonly merge: TypeContext['merge'];
  /** Enforces `methodMsMax` for asynchronous methods. */
  readonly deadlines: TimerWheel;
  readonly methodMsMax: number;
  readonly counts: ObjectCounts = { called: 0, failed: 0, refused: 0, expired: 0, merged: 0, conflict: 0 };
  loadedCount = 0;
  readonly #placement: Placement;
  readonly #log: LimitedLog;
  readonly #logger: Logger;
  readonly #idleMs: number;
  readonly #methods = new Map<string, ObjectMethod>();
  readonly #createState: (key: string) => Uint8Array;
  /** The loaded objects, by slot and key. */
  readonly #loaded = new Map<number, Map<string, LoadedObject>>();
  #cancelSweep: CancelTimer | undefined;

  constructor({ name, definition }: ObjectType, joining: Pick<PlacementRole, 'slots' | 'rejoin'>, deps: ObjectsDeps) {
    const { placement, bus, clock, logger, wire, contexts } = deps;
    const { state, methods, reads = {}, schemas = {}, merge, copies, stored } = definition;
    // A strict object never has two owners, and is unavailable without a majority. That is the default, unless the type
    // merges without loss, or accepts the loss of its state.
    const isStrictByDefault = merge === undefined && copies !== 1 && stored !== false;
    const strict = definition.strict ?? (isStrictByDefault ? 'default' : false);
    const { idleMs, methodMsMax } = readDefinition({ name, definition });
    this.name = name;
    this.clock = clock;
    this.codec = wire;
    this.contexts = contexts;
    this.merge = (key, sides, dropped) => mergeObject({ type: this, bus, merge, dropped }, key, sides);
    this.node = deps.node;
    this.createId = deps.createId;
    this.methodMsMax = methodMsMax;
    this.#idleMs = idleMs;
    this.#placement = placement;
    this.#logger = logger;
    this.#log = new LimitedLog(logger, clock);
    this.#createState = stateFactory(state, wire);
    this.#addMethods(methods, false, schemas);
    this.#addMethods(reads, true, schemas);
    this.deadlines = new TimerWheel(clock);
    this.timerAlarms = new Alarms({ clock, nowMs: () => clock.now(), fire: (key) => this.#fireAlarm(key, 'timer') });
    this.reminderAlarms = new Alarms({
      // In a simulation, `background` is a clock whose long timers do not prevent it from skipping time.
      clock: clock.background ?? clock,
      nowMs: () => dueNowMs(clock),
      fire: (key) => this.#fireAlarm(key, 'reminder'),
    });
    const relay = new OutboxRelay(this, deps);
    this.outboxAlarms = new Alarms({ clock, nowMs: () => 0, fire: (key) => relay.deliver(key) });
    let isJoined = false;
    this.role = placement.join({
      ...withoutUndefined({ copies, stored }),
      ...joining,
      strict,
      ...(copies !== 1 && { onDataNodes: 'recruited' }),
      name: typeToRole(name),
      methods: [...this.#methods.keys()],
      // With a `merge` function, no changes are dropped after a partition. This only informs the operator.
      isLossless: merge !== undefined,
      handle: (call) => this.#handle(call),
      merge: this.merge,
      // Called when this node becomes the owner of a slot, and when it ceases to be.
      loaded: (slot) => {
        if (isJoined) this.#scheduleStoredWork(slot);
      },
      released: (slot) => this.#dropSlot(slot),
    });
    // A lone node gets its slots before `join` returns the role that has their records.
    isJoined = true;
    for (const slot of this.role.owned()) this.#scheduleStoredWork(slot);
  }

  method(name: string): ObjectMethod {
    const method = this.#methods.get(name);
    if (method !== undefined) return method;
    const methodNames = [...this.#methods.keys()].join(', ');
    throw missingMethodError(name, `the object type ${this.name} has no method ${name}; it has ${methodNames}`);
  }

  nameOf(method: unknown): string {
    if (typeof method === 'string') {
      this.method(method);
      return method;
    }
    for (const [name, { original: given }] of this.#methods) if (given === method) return name;
    throw optionError('method', `give a method of the object type ${this.name}, or its name`, method);
  }

  load(key: string): ObjectRecord {
    const bytes = this.role.read(key);
    const record = bytes === undefined ? absentObject : this.codec.readRecord(bytes);
    if (!record.isDeleted) return record;
    try {
      return { ...record, state: this.codec.readValue(this.#createState(key)) };
    } catch (error) {
      this.reportBug('state', key, error);
      throw error;
    }
  }

  logError(text: string, key: string, error: unknown): void {
    this.#log.warn(text, { type: this.name, key, error });
  }

  reportBug(method: string, key: string, error: unknown): void {
    logHandlerBug(this.#logger, { type: this.name, key, method }, error);
  }

  /** Resolves when the calls that are running or queued now have ended. */
  whenCallsEnded(): Promise<unknown> {
    const loaded = [...this.#loaded.values()].flatMap((objects) => Array.from(objects.values()));
    return Promise.allSettled(loaded.flatMap(({ lastCall }) => lastCall ?? []));
  }

  #addMethods(methods: object, isRead: boolean, schemas: ObjectSchemas): void {
    for (const [name, method] of Object.entries(methods)) {
      const methodSchemas = schemas[name];
      const run =
        methodSchemas === undefined ? method.bind(methods) : withSchemas(method.bind(methods), name, methodSchemas);
      this.#methods.set(name, { isRead, original: method, run });
    }
  }

  #handle({ slot, key, body, remainingMs }: OwnedCall): CallResult | Promise<CallResult> {
    const call = this.codec.readCall(body);
    // `method` throws for an unknown method. During a deploy, such a call may be resent to a node that has the method.
    // Fail it before it is queued, so that the caller learns of it immediately, and its later calls cannot overtake the
    // resent one.
    if (call.kind === callKinds.method) this.method(call.name);
    const object = this.#loaded.get(slot)?.get(key) ?? this.#add(slot, key);
    return object.call(call, remainingMs, findCaller(body));
  }

  #add(slot: number, key: string): LoadedObject {
    const object = new LoadedObject(this, slot, key);
    this.#loaded.set(slot, (this.#loaded.get(slot) ?? new Map<string, LoadedObject>()).set(key, object));
    this.loadedCount += 1;
    this.#scheduleSweep();
    return object;
  }

  #scheduleSweep(): void {
    this.#cancelSweep ??= this.clock.setTimer(after(this.clock.now(), this.#idleMs), () => this.#sweep());
  }

  /** Unloads the objects that are not busy, and have had no call since the last sweep. */
  #sweep(): void {
    this.#cancelSweep = undefined;
    for (const [slot, objects] of this.#loaded) {
      for (const object of objects.values()) {
        if (object.isUsed || object.isBusy) object.isUsed = false;
        else if (objects.delete(object.key)) this.loadedCount -= 1;
      }
      if (objects.size === 0) this.#loaded.delete(slot);
    }
    if (this.loadedCount > 0) this.#scheduleSweep();
  }

  #scheduleStoredWork(slot: number): void {
    for (const [key, record] of this.role.records(slot)) this.schedule(slot, key, record);
  }

  schedule(slot: number, key: string, record: Uint8Array): void {
    const pending = findPendingWork(record);
    if (pending?.reminderAtMs !== undefined) this.reminderAlarms.set(slot, key, pending.reminderAtMs);
    if (pending?.hasOutbox === true) this.outboxAlarms.set(slot, key, 0);
  }

  #dropSlot(slot: number): void {
    for (const object of this.#loaded.get(slot)?.values() ?? []) {
      object.release();
      this.loadedCount -= 1;
    }
    this.#loaded.delete(slot);
    this.timerAlarms.clearSlot(slot);
    this.reminderAlarms.clearSlot(slot);
    this.outboxAlarms.clearSlot(slot);
    if (this.loadedCount > 0) return;
    this.#cancelSweep?.();
    this.#cancelSweep = undefined;
  }

  /**
   * Runs a due timer or reminder as an ordinary call. It therefore runs only while this node owns the object, and a
   * handover of the slot waits for it.
   */
  async #fireAlarm(key: string, kind: 'timer' | 'reminder'): Promise<boolean> {
    const body = this.codec.writeCall(callKinds[kind], '', undefined);
    try {
      await this.#placement.call({ role: this.role.name, key, body, timeoutMs: 2 * this.methodMsMax });
      return true;
    } catch (error) {
      // If the object has moved, its reminders run on the next owner.
      if (this.role.owns(key)) this.logError(`a ${kind} failed`, key, error);
      return false;
    }
  }
}

const absentObject: ObjectRecord = {
  state: undefined,
  reminders: noScheduledCalls,
  outbox: emptyOutbox,
  isDeleted: true,
};

/** Returns a function that creates the initial state in encoded form, so that objects never share any part of it. */
function stateFactory(state: unknown, wire: ObjectWire): (key: string) => Uint8Array {
  if (typeof state === 'function') return (key) => wire.writeValue(state(key));
  const bytes = wire.writeValue(state);
  return () => bytes;
}

/**
 * Wraps a method with its schemas. Calls by timers and reminders bypass them. A schema may convert its input, such as a
 * string to a `Date`. The input of a scheduled call already has the converted type, so the schema would reject it.
 */
function withSchemas(
  run: ObjectMethod['run'],
  name: string,
  { input, output }: ObjectSchemas[string],
): ObjectMethod['run'] {
  const runChecked: ObjectMethod['run'] = async (object, rawInput) => {
    const result = await run(
      object,
      isSchema(input) ? await checkValue(input, rawInput, `the input of ${name}`) : rawInput,
    );
    return isSchema(output) ? checkValue(output, result, `the result of ${name}`) : result;
  };
  return (object, rawInput) => (object.isScheduled ? run(object, rawInput) : runChecked(object, rawInput));
}
