import { countSteps, type Sliced } from '../../../base/time/slices.ts';
import { corruptHistory } from '../machine/history.ts';
import type { PackedRecord, RecordMemory, StoredRecord } from '../machine/record-memory.ts';
import type { RoleContext } from '../machine/role-context.ts';
import { SlotContents } from '../machine/slot-contents.ts';
import type { SlotState } from '../machine/slot-state.ts';
import { laterTerm, type Term } from '../machine/term.ts';
import type { StateChange, StateStore } from '../../../io/storage/state-store.ts';
import type { StoredFormat, StoredHead } from './stored-format.ts';

/**
 * The unwritten changes of a slot: the changed keys, and whether its history (the summary of its changes) was replaced.
 */
export interface UnstoredSlot {
  contents: SlotContents;
  readonly keys: Set<string>;
  hasNewHistory: boolean;
}

/** A sequence of writes to the state store. Each write is atomic, but a crash may come between two of them. */
export class WritePlan {
  readonly writes: StateChange[][] = [];
  /**
   * Deferred work that adds the writes of large slots: generators that yield when the event loop should get a turn.
   * They MUST run in order, and before the first write.
   */
  readonly deferredWork: Sliced<void>[] = [];
  /** The number of changes added so far. */
  count = 0;
  #bytes = 0;

  /** Adds changes that must be in the same write. */
  add(changes: readonly StateChange[]): void {
    this.count += changes.length;
    let bytes = 0;
    for (const { key, value } of changes) bytes += changeBytes(key, value?.length);
    const last = this.writes.at(-1);
    if (last === undefined || this.#bytes + bytes > writeBytes) {
      this.writes.push([...changes]);
      this.#bytes = bytes;
      return;
    }
    for (const change of changes) last.push(change);
    this.#bytes += bytes;
  }
}

/**
 * Converts between slots (groups of keys that placement replicates as a unit) and tables of the state store, for
 * `RoleStore`. Each slot has two record tables, its *sides* 0 and 1, and a *head*. The head names the current side, and
 * has the slot's *history* (a summary of the changes that its records contain), the last change number and a checksum.
 *
 * After a crash the records of a slot must match its history. So changed records are written atomically with the head.
 * If they are too many for one write, all records are written to the other side, the head is switched to it, and only
 * then is the old side deleted.
 *
 * A slot whose records do not match its head when it is loaded is corrupt. It keeps the records, and loses its history.
 */
export class SlotTables {
  readonly #state: StateStore;
  readonly #format: StoredFormat;
  readonly #isShared: (key: string) => boolean;
  /** Counts work, and returns true when it is time to yield to the event loop. */
  readonly #shouldYield = countSteps(sameTurnKeysMax);
  /** The current side of each slot; 0 if it has no entry. */
  readonly #sides = new Map<number, number>();
  /**
   * How many tables refer to each shared value. Such a value is the same in every slot, so it is stored once, in a
   * table of its own.
   */
  readonly #references = new Map<string, number>();

  constructor(state: StateStore, format: StoredFormat, isShared: (key: string) => boolean) {
    this.#state = state;
    this.#format = format;
    this.#isShared = isShared;
  }

  /**
   * Loads the slots, and returns how many are corrupt. Their new heads, and the deletion of what a crash left behind,
   * are added to the plan.
   */
  load(context: RoleContext, plan: WritePlan): number {
    const nonEmptyTables = new Set(this.#state.tables());
    let corruptCount = 0;
    // Check all of the role's tables, because a corrupt store may have records without any head.
    const isNew = ![...nonEmptyTables].some((name) => this.#format.isOwnTable(name));
    if (!isNew) {
      for (const slot of context.slots) if (!this.#loadSlot(slot, context, nonEmptyTables, plan)) corruptCount += 1;
    }
    const table = this.#format.sharedTable;
    for (const [key] of this.#state.table(table).entries()) if (!this.#references.has(key)) plan.add([{ table, key }]);
    return corruptCount;
  }

  /** Plans the writes for a slot as it is now. All earlier plans MUST have been written. */
  save(slot: number, { contents, keys, hasNewHistory }: UnstoredSlot, plan: WritePlan): void {
    const { records } = contents;
    const side = this.#sides.get(slot) ?? 0;
    const table = this.#format.recordTable(slot, side);
    let bytes = 0;
    for (const key of keys) if ((bytes += changeBytes(key, records.get(key)?.length)) > atomicBytesMax) break;
    if (bytes > atomicBytesMax && keys.size > 1) {
      const headChanges = this.#headChanges(slot, 1 - side, contents);
      const other = this.#format.recordTable(slot, 1 - side);
      plan.deferredWork.push(
        this.#rewriteToOtherSide({ from: table, to: other }, snapshotAllRecords(records), headChanges, plan),
      );
      this.#sides.set(slot, 1 - side);
      return;
    }
    const changes = hasNewHistory ? this.#headChanges(slot, side, contents) : [this.#numberChange(slot, contents)];
    if (plan.count + keys.size > sameTurnKeysMax) {
      plan.deferredWork.push(this.#saveAtomically(table, snapshotRecords(keys, records), changes, plan));
      return;
    }
    for (const key of keys) this.#addRecordChange(table, key, records.get(key), changes);
    plan.add(changes);
  }

  *#saveAtomically(
    table: string,
    records: readonly RecordSnapshot[],
    changes: StateChange[],
    plan: WritePlan,
  ): Sliced<void> {
    for (const { key, record } of records) {
      this.#addRecordChange(table, key, record, changes);
      if (this.#shouldYield(workUnitsOf(record))) yield;
    }
    plan.add(changes);
  }

  *#rewriteToOtherSide(
    { from, to }: { readonly from: string; readonly to: string },
    records: readonly RecordSnapshot[],
    headChanges: readonly StateChange[],
    plan: WritePlan,
  ): Sliced<void> {
    for (const { key, record } of records) {
      plan.add(this.#addRecordChange(to, key, record, []));
      if (this.#shouldYield(workUnitsOf(record))) yield;
    }
    plan.add(headChanges);
    for (const [key] of this.#state.table(from).entries()) {
      plan.add(this.#addRecordChange(from, key, undefined, []));
      if (this.#shouldYield()) yield;
    }
  }

  /**
   * Loads one slot. Returns false if its records do not match their history. The slot then keeps them, with a history
   * that contains no change of any owner.
   */
  #loadSlot(
    slot: SlotState,
    { memory, view, ledger }: RoleContext,
    nonEmptyTables: ReadonlySet<string>,
    plan: WritePlan,
  ): boolean {
    const { index } = slot;
    const heads = this.#state.table(this.#format.headTable);
    const bytes = heads.get(`h${index}`);
    const head = bytes === undefined ? undefined : this.#format.readHead(bytes, heads.get(`n${index}`));
    const read = (side: number): Map<string, PackedRecord> => {
      const table = this.#format.recordTable(index, side);
      return nonEmptyTables.has(table) ? this.#read(table, memory, plan) : new Map();
    };
    let side = head?.side ?? 0;
    slot.contents = new SlotContents(read(side), head?.history);
    // The slot refuses owners of terms (periods of ownership) before the newest one that this node has seen.
    slot.promised = head?.history.newest?.term;
    const isIntact = this.#isIntact(slot, head, ledger !== undefined);
    if (!isIntact) {
      let { records } = slot.contents;
      // If the current side is empty, the write that switched the head may be the one that was lost, so try the other
      // side.
      if (records.size === 0) {
        side = 1 - side;
        records = read(side);
      }
      slot.contents = new SlotContents(records, corruptHistory(view.self));
      plan.add(this.#headChanges(index, side, slot.contents));
    }
    // A corrupt slot has no history that shows its newest term, so find that in the records.
    if (slot.contents.history.isDamaged) {
      for (const { term } of slot.contents.records.values()) slot.promised = laterTerm(slot.promised, term);
    }
    if (side !== 0) this.#sides.set(index, side);
    const unused = this.#format.recordTable(index, 1 - side);
    if (nonEmptyTables.has(unused)) {
      for (const [key] of this.#state.table(unused).entries()) plan.add([{ table: unused, key }]);
    }
    return isIntact;
  }

  /**
   * True if a slot's records match its head. The slot's checksum decides. The state store's own report of corruption
   * would be too strict, because it includes the harmless half-written record that a power failure leaves.
   */
  #isIntact({ index, contents }: SlotState, head: StoredHead | undefined, isStrict: boolean): boolean {
    // The key `nSLOT`, with the last change number, is never written without a head (`hSLOT`). So the head was lost.
    if (head === undefined && this.#state.table(this.#format.headTable).has(`n${index}`)) return false;
    if (contents.isEmpty) return contents.records.size === 0;
    // A slot that has lost its last write looks intact. So if the state store reports any lost write, a *strict* slot,
    // which must never lose a confirmed change, counts as corrupt and has to wait for its other replica.
    if (isStrict && this.#state.loss !== undefined) return false;
    // A slot without a checksum counts as corrupt if the state store has found any corruption.
    return head?.checksum === undefined ? this.#state.damageId === undefined : head.checksum === contents.checksum;
  }

  #read(table: string, memory: RecordMemory, plan: WritePlan): Map<string, PackedRecord> {
    const records = new Map<string, PackedRecord>();
    const shared = this.#state.table(this.#format.sharedTable);
    // Records of the same term share one `Term` object.
    const terms = new Map<string, Term>();
    for (const [key, bytes] of this.#state.table(table).entries()) {
      const isShared = this.#format.isShared(bytes);
      if (isShared && !shared.has(key)) {
        plan.add([{ table, key }]);
        continue;
      }
      if (isShared) this.#adjustReferenceCount(key, 1);
      const { term, number, value } = this.#format.readRecord(bytes, isShared ? shared.get(key) : undefined);
      const name = `${term.counter} ${term.epoch} ${term.node}`;
      if (!terms.has(name)) terms.set(name, term);
      records.set(key, memory.createRecord(key, terms.get(name) ?? term, number, value));
    }
    return records;
  }

  #headChanges(slot: number, side: number, contents: SlotContents): StateChange[] {
    const value = this.#format.writeHead({ side, history: contents.history });
    return [{ table: this.#format.headTable, key: `h${slot}`, value }, this.#numberChange(slot, contents)];
  }

  #numberChange(slot: number, { number, checksum }: SlotContents): StateChange {
    return { table: this.#format.headTable, key: `n${slot}`, value: this.#format.writeNumber(number, checksum) };
  }

  /**
   * Appends the write or deletion of one record to `changes`, and returns that list. A shared value is written with its
   * first reference, and deleted with its last.
   */
  #addRecordChange(
    table: string,
    key: string,
    record: StoredRecord | undefined,
    changes: StateChange[],
  ): StateChange[] {
    const { sharedTable } = this.#format;
    const isShared = record !== undefined && this.#isShared(key);
    const wasShared = this.#references.has(key) && this.#format.isShared(this.#state.table(table).get(key));
    changes.push(
      record === undefined ? { table, key } : { table, key, value: this.#format.writeRecord(record, isShared) },
    );
    if (isShared && this.#adjustReferenceCount(key, 1) === 1) {
      changes.push({ table: sharedTable, key, value: record.value });
    }
    if (wasShared && this.#adjustReferenceCount(key, -1) === 0) changes.push({ table: sharedTable, key });
    return changes;
  }

  #adjustReferenceCount(key: string, delta: number): number {
    const count = (this.#references.get(key) ?? 0) + delta;
    if (count === 0) this.#references.delete(key);
    else this.#references.set(key, count);
    return count;
  }
}

interface RecordSnapshot {
  readonly key: string;
  readonly record: PackedRecord | undefined;
}

/**
 * Snapshots records for work that spans several turns, because a change reuses the object of its record. The snapshots
 * share the bytes, which never change.
 */
function snapshotRecords(keys: Iterable<string>, records: ReadonlyMap<string, PackedRecord>): RecordSnapshot[] {
  const snapshots: RecordSnapshot[] = [];
  for (const key of keys) snapshots.push({ key, record: records.get(key)?.copy() });
  return snapshots;
}

function snapshotAllRecords(records: ReadonlyMap<string, PackedRecord>): RecordSnapshot[] {
  const frozen: RecordSnapshot[] = [];
  records.forEach((record, key) => frozen.push({ key, record: record.copy() }));
  return frozen;
}

/** The cost of preparing a record, for `#shouldYield`: one unit, plus one for each 4 KiB. */
function workUnitsOf(record: PackedRecord | undefined): number {
  return 1 + (record?.length ?? 0) / 4096;
}

/** An upper bound of the size of a change in the log, assuming the longest names of table and node. */
function changeBytes(key: string, valueBytes = 0): number {
  return 256 + 3 * key.length + valueBytes;
}

/** Max records that one turn of the event loop prepares or writes. */
export const sameTurnKeysMax = 5000;
const writeBytes = 1024 * 1024;
/** Max size of the changes of a slot that are written atomically with its head. */
const atomicBytesMax = 4 * 1024 * 1024;
/** With more changed keys than this, `save` rewrites the whole slot, so further ones need not be tracked. */
export const atomicKeysMax: number = atomicBytesMax / changeBytes('');
