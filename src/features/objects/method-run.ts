import { ClusterError } from '../../base/errors.js';
import type { KeyedObject, ObjectSchedule } from './api.js';
import type { ObjectRecord, ScheduledCall } from './object-wire.js';
import { planCall, withCall, withoutCall } from './planned-calls.js';
import type { TypeContext } from './type-context.js';

/** The object on which a method runs. */
export interface RunOwner {
  readonly type: TypeContext;
  /** The group of keys to which the object belongs, and with which it moves between nodes. */
  readonly slot: number;
  readonly key: string;
  readonly timers: readonly ScheduledCall[];
}

/**
 * `isRead` marks a method that may not change its object. On a node with the option `context` or `middleware`, a run
 * also has a call context, which carries its deadline, its `meta` (the caller's metadata) and the signal of `abort`.
 * `role` is the object type's access to placement, the layer that assigns slots to nodes and stores their records.
 */
export class MethodRun implements KeyedObject<unknown> {
  state: unknown;
  reminders: readonly ScheduledCall[];
  timers: readonly ScheduledCall[];
  isRead = false;
  isDeleted = false;
  isOver = false;
  /** True if a timer or a reminder started this run. */
  isPlanned = false;
  /** Aborted if the run is abandoned before its method has ended. Only set for a run with a context. */
  abort: AbortController | undefined = undefined;
  /** The reminder that started this run, if any. */
  reminder: ScheduledCall | undefined = undefined;
  readonly #owner: RunOwner;

  constructor(owner: RunOwner, record: ObjectRecord) {
    this.#owner = owner;
    this.state = record.state;
    this.reminders = record.reminders;
    this.timers = owner.timers;
  }

  get key(): string {
    return this.#owner.key;
  }

  /** The fencing token, for actions outside the cluster. Each later owner of a strict object has a higher one. */
  get token(): number {
    // A method that outlived its ownership must not get the token of a later one.
    this.#checkRunning();
    return this.#owner.type.role.tokenOf(this.#owner.slot);
  }

  /** True if earlier state may be missing, because the owner and its replica were gone at the same time. */
  get isPartial(): boolean {
    return this.#owner.type.role.isPartial(this.#owner.slot);
  }

  async save(): Promise<void> {
    // `alarms` wakes each object of the type when its next reminder is due. It is not this run's list of reminders.
    const { wire, role, reminders: alarms } = this.#checkWritable();
    // The running reminder stays in the record until its method has succeeded.
    const reminders = this.reminder === undefined ? this.reminders : withCall(this.reminders, this.reminder);
    const record = wire.writeRecord({ state: this.state, reminders });
    this.checkCapacity(record);
    alarms.set(this.#owner.slot, this.key, reminders[0]?.atMs);
    await role.write(this.key, record);
  }

  /** Throws `disk-full` if the record would grow while the state store is full. */
  checkCapacity(record: Uint8Array): void {
    const { role } = this.#owner.type;
    // `findRoomFault` returns the `disk-full` error while the state store of any replica of the slot is full.
    const error = role.findRoomFault?.(this.#owner.slot);
    if (error !== undefined && record.length > (role.read(this.key)?.length ?? 0)) throw error;
  }

  delete(): void {
    this.#checkWritable();
    this.isDeleted = true;
  }

  setReminder(method: unknown, schedule: ObjectSchedule): void {
    const { clock } = this.#checkWritable();
    this.reminders = withCall(this.reminders, this.#createScheduledCall(method, schedule, clock.wallMs()));
  }

  clearReminder(name: string): void {
    this.#checkWritable();
    this.reminders = withoutCall(this.reminders, name);
  }

  setTimer(method: unknown, schedule: ObjectSchedule): void {
    const { clock } = this.#checkWritable();
    this.timers = withCall(this.timers, this.#createScheduledCall(method, schedule, clock.now()));
  }

  clearTimer(name: string): void {
    this.#checkWritable();
    this.timers = withoutCall(this.timers, name);
  }

  #createScheduledCall(method: unknown, schedule: ObjectSchedule, nowMs: number): ScheduledCall {
    const { type } = this.#owner;
    const call = planCall(type.nameOf(method), schedule, nowMs, type.wire);
    const meta = type.contexts?.current()?.meta;
    return meta === undefined || Object.keys(meta).length === 0 ? call : { ...call, meta };
  }

  #checkWritable(): TypeContext {
    this.#checkRunning();
    if (this.isRead) throw new ClusterError('invalid-options', 'a read cannot change its object: move it to methods');
    return this.#owner.type;
  }

  #checkRunning(): void {
    if (this.isOver) throw new ClusterError('stopped', `this call of ${this.#owner.type.name} ${this.key} has ended`);
  }
}
