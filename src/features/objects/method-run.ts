import { ClusterError } from '../../base/errors.ts';
import type { JobContract } from '../jobs/api.ts';
import type { KeyedObject, ObjectJobStart, ObjectNode, ObjectSchedule } from './api.ts';
import type { ObjectRecord, OutboxItem, ScheduledCall } from './object-wire.ts';
import { createAppendItem, createJobItem } from './outbox.ts';
import { createScheduledCall, withCall, withoutCall } from './planned-calls.ts';
import type { TypeContext } from './type-context.ts';

/** The object on which a method runs. */
export interface RunOwner {
  readonly type: TypeContext;
  /** The group of keys to which the object belongs, and with which it moves between nodes. */
  readonly slot: number;
  readonly key: string;
  readonly timers: readonly ScheduledCall[];
}

/**
 * One run of a method of a keyed object. This is the `object` that the user's method gets as its first argument. It
 * collects the method's changes to the state, the reminders, the timers and the outbox, and `LoadedObject` commits or discards them
 * when the method ends. Timers and reminders are scheduled calls of a method. Only reminders are stored, together with
 * the state, in the object's record.
 *
 * Records are read and written through the type's `role`, which is its access to placement, the layer that assigns
 * objects to nodes and replicates their records.
 */
export class MethodRun implements KeyedObject<unknown> {
  state: unknown;
  reminders: readonly ScheduledCall[];
  timers: readonly ScheduledCall[];
  outbox: readonly OutboxItem[];
  /** What the method has handed on and `checkNewItems` has not yet moved to `outbox`. A schema may be asynchronous. */
  newItems: Promise<OutboxItem>[] | undefined = undefined;
  /** True for a method that may not change its object. */
  isRead = false;
  isDeleted = false;
  /** True once the method has ended or was abandoned. The method can then no longer use this object. */
  isOver = false;
  /** True if a timer or a reminder started this run. */
  isScheduled = false;
  /**
   * Aborts the calls that the method has made, if it times out or the object moves. Only set on a node with the option
   * `context` or `middleware`, where those calls inherit a signal.
   */
  abort: AbortController | undefined = undefined;
  /** The reminder that started this run, if any. */
  reminder: ScheduledCall | undefined = undefined;
  readonly #owner: RunOwner;

  constructor(owner: RunOwner, record: Omit<ObjectRecord, 'isDeleted'>) {
    this.#owner = owner;
    this.state = record.state;
    this.reminders = record.reminders;
    this.outbox = record.outbox;
    this.timers = owner.timers;
  }

  get node(): ObjectNode {
    return this.#owner.type.node;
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
    if (this.newItems !== undefined) await this.checkNewItems();
    const { codec: wire, role, reminderAlarms, outboxAlarms } = this.#checkWritable();
    // If a reminder has started this run, `this.reminders` already treats it as done. But the method can still fail
    // after this save, so the stored record must keep the reminder as due.
    const reminders = this.reminder === undefined ? this.reminders : withCall(this.reminders, this.reminder);
    const record = wire.writeRecord({ state: this.state, reminders, outbox: this.outbox, isDeleted: false });
    this.checkCapacity(record);
    reminderAlarms.set(this.#owner.slot, this.key, reminders[0]?.atMs);
    if (this.outbox.length > 0) outboxAlarms.set(this.#owner.slot, this.key, 0);
    await role.write(this.key, record);
  }

  append(stream: string, ...parts: readonly unknown[]): void {
    this.#addItem(createAppendItem(this.#checkCapacityOfOutbox(), this.key, stream, parts));
  }

  startJob(job: string | JobContract, run: ObjectJobStart = {}): string {
    const type = this.#checkCapacityOfOutbox();
    const { id = type.createId() } = run;
    this.#addItem(createJobItem(type, job, { ...run, id }));
    return id;
  }

  /** Moves the new items to the outbox. If one is invalid, this rejects, now and at the end of the method. */
  async checkNewItems(): Promise<void> {
    const { newItems = [] } = this;
    let checked: readonly OutboxItem[] = [];
    // The method may add more meanwhile.
    while (checked.length < newItems.length) checked = await Promise.all(newItems);
    // A concurrent `save` may have moved them.
    if (this.newItems !== newItems) return;
    this.outbox = [...this.outbox, ...checked];
    this.newItems = undefined;
  }

  #checkCapacityOfOutbox(): TypeContext {
    const type = this.#checkWritable();
    if (this.outbox.length + (this.newItems?.length ?? 0) < outboxMax) return type;
    const message = `${outboxMax} records and runs of ${type.name} ${this.key} wait for their streams and jobs`;
    throw new ClusterError('overloaded', message);
  }

  #addItem(item: Promise<OutboxItem>): void {
    // `checkNewItems` reports the error, unless the method has failed by then for another reason.
    item.catch(() => undefined);
    (this.newItems ??= []).push(item);
  }

  /** Throws `disk-full` if the record would grow while the state store is full. */
  checkCapacity(record: Uint8Array): void {
    const { role } = this.#owner.type;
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
    const call = createScheduledCall(type.nameOf(method), schedule, nowMs, type.codec);
    // Remember the metadata of the current request, so that the scheduled call runs with it too.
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

/** Maximum number of items in an outbox. A method that adds another fails with `overloaded`. */
const outboxMax = 1000;
