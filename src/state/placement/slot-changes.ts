import type { Clock, MonotonicMs } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import type { KeyChange } from './machine/placement-messages.ts';
import { valueBytesMax } from './machine/placement-wire.ts';
import type { RoleMachine } from './machine/role-machine.ts';
import type { RecordChange } from './api.ts';
import { checkKey } from './check-role.ts';

/**
 * Called with the number of replicas when changes are confirmed, or with `undefined` if the slot was lost first. If a
 * change was rejected and nothing changed, the second argument is the error.
 */
export type ConfirmCallback = (replicaCount: number | undefined, error?: unknown) => void;

interface PendingRecord {
  readonly key: string;
  change: RecordChange;
  readonly waiting: ConfirmCallback[];
}

/** The changes of one slot in this turn. Most slots have only one, so `index` is built only for more. */
interface PendingSlot {
  readonly records: PendingRecord[];
  index: Map<string, PendingRecord> | undefined;
  /** Callbacks of responses that reveal these records, and so wait for their confirmation. */
  readers: ConfirmCallback[] | undefined;
}

/**
 * Buffers the changes that calls make in one turn of the event loop, and passes them to the state machine together at
 * its end. A record that ten calls changed is written and replicated once, with its newest value.
 *
 * The buffer is kept by *slot*, a group of keys that this node owns and replicates as a unit. A change is *confirmed*
 * when enough replicas have stored it; until then a failover can roll it back, so responses wait.
 */
export class SlotChanges {
  readonly #machine: RoleMachine;
  readonly #clock: Clock;
  readonly #pending: (PendingSlot | undefined)[];
  /** The slots that got pending changes in this turn. */
  #slots: number[] = [];
  /**
   * The buffered changes of `PlacedRole.writeUnconfirmed`, by slot and key. Nothing waits for them, so they stay here
   * until the next flush, beyond the end of the turn.
   */
  readonly #unconfirmed = new Map<number, Map<string, KeyChange>>();

  constructor(machine: RoleMachine, clock: Clock) {
    this.#machine = machine;
    this.#clock = clock;
    this.#pending = machine.context.slots.map(() => undefined);
  }

  add(slot: number, key: string, change: RecordChange, done: ConfirmCallback): void {
    if (this.#unconfirmed.size > 0) this.#unconfirmed.get(slot)?.delete(key);
    const pending = this.#pending[slot];
    if (pending === undefined) {
      if (this.#slots.push(slot) === 1) this.#clock.afterTurn(() => this.#applyAll());
      this.#pending[slot] = { records: [{ key, change, waiting: [done] }], index: undefined, readers: undefined };
      return;
    }
    const existing = findRecord(pending, key);
    if (existing !== undefined) {
      existing.change = change;
      existing.waiting.push(done);
      return;
    }
    const record = { key, change, waiting: [done] };
    pending.records.push(record);
    pending.index ??= new Map(pending.records.map((one) => [one.key, one]));
    pending.index.set(key, record);
  }

  /** Adds a change that waits for `flush` or `flushUnconfirmed`. */
  addUnconfirmed(slot: number, change: KeyChange): void {
    const changes = this.#unconfirmed.get(slot) ?? new Map<string, KeyChange>();
    this.#unconfirmed.set(slot, changes.set(change.key, change));
  }

  /** The newest change of a record that has not been applied yet. */
  findPending(slot: number, key: string): RecordChange | undefined {
    const pending = this.#pending[slot];
    const unconfirmed = this.#unconfirmed.size > 0 ? this.#unconfirmed.get(slot)?.get(key) : undefined;
    return unconfirmed ?? (pending === undefined ? undefined : findRecord(pending, key)?.change);
  }

  /** True if everything that can be read of the slot is confirmed. */
  isConfirmed(slot: number): boolean {
    return this.#pending[slot] === undefined && this.#machine.isConfirmed(slot);
  }

  /** Calls `done` when everything that can be read of the slot now is confirmed. */
  whenConfirmed(slot: number, done: ConfirmCallback): void {
    const pending = this.#pending[slot];
    if (pending !== undefined) (pending.readers ??= []).push(done);
    // The state machine returns true if there is nothing to wait for, and then does not call `done`. The count 1 only
    // signals success.
    else if (this.#machine.whenConfirmed(slot, done)) done(1);
  }

  /** Applies all changes of a slot now. */
  flush(slot: number): void {
    this.apply(slot);
    const changes = this.#unconfirmed.get(slot);
    if (changes === undefined) return;
    this.#unconfirmed.delete(slot);
    if (changes.size > 0) this.#machine.write(slot, [...changes.values()], () => undefined, this.#clock.now());
  }

  flushUnconfirmed(): void {
    for (const slot of this.#unconfirmed.keys()) this.flush(slot);
  }

  /** Applies the changes that calls have made to a slot. */
  apply(slot: number, now?: MonotonicMs): void {
    const pending = this.#pending[slot];
    if (pending === undefined) return;
    this.#pending[slot] = undefined;
    const changes: KeyChange[] = [];
    for (const { key, change, waiting } of pending.records) {
      try {
        // `value` can be a getter. Read it as late as possible, because the code that made the change may have modified
        // the record again.
        const { value } = change;
        checkValue(key, value);
        changes.push({ key, value });
      } catch (error) {
        for (const done of waiting.splice(0)) done(undefined, error);
      }
    }
    const done = (replicaCount?: number): void => notifyWaiting(pending, replicaCount);
    if (changes.length > 0) this.#machine.write(slot, changes, done, now ?? this.#clock.now());
    else if (this.#machine.whenConfirmed(slot, done)) done(1);
  }

  /**
   * Discards and fails the pending changes of a slot that this node has lost. They must not be applied if it owns the
   * slot again later.
   */
  drop(slot: number): void {
    const pending = this.#pending[slot];
    this.#pending[slot] = undefined;
    this.#unconfirmed.delete(slot);
    if (pending !== undefined) notifyWaiting(pending, undefined);
  }

  #applyAll(): void {
    const slots = this.#slots;
    this.#slots = [];
    const now = this.#clock.now();
    for (const slot of slots) this.apply(slot, now);
  }
}

/** Checks the size of a record's value. Throws `too-large`. */
export function checkValue(key: string, value: Uint8Array | undefined): void {
  if (value === undefined || value.length <= valueBytesMax) return;
  throw new ClusterError('too-large', `a record has at most ${valueBytesMax} bytes, but ${key} has ${value.length}`);
}

function findRecord({ records, index }: PendingSlot, key: string): PendingRecord | undefined {
  return records[0]?.key === key ? records[0] : index?.get(key);
}

function notifyWaiting({ records, readers }: PendingSlot, replicaCount: number | undefined): void {
  for (const { waiting } of records) for (const done of waiting) done(replicaCount);
  if (readers !== undefined) for (const done of readers) done(replicaCount);
}

/** Throws `invalid-value` for an invalid key, and `too-large` if the changes do not fit into one write. */
export function checkChanges(changes: readonly KeyChange[]): void {
  let bytes = 0;
  for (const { key, value } of changes) {
    checkKey(key);
    bytes += value?.length ?? 0;
  }
  if (bytes > valueBytesMax) {
    throw new ClusterError('too-large', `a write has at most ${valueBytesMax} bytes, not ${bytes}`);
  }
}
