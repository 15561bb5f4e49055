import { hashText } from '../../../base/hash.ts';
import { SplitMap } from '../../../base/collections/split-map.ts';
import { isData } from '../../../base/data.ts';
import { readField } from '../../../base/errors.ts';
import { retryPauseMs } from '../../../base/time/retry.ts';
import { type Listen, sleep, waitFor } from '../../../base/time/waiting.ts';
import { hasFields } from '../../../base/value-paths.ts';
import { readHeapLimit } from '../../../io/nodejs/read-heap.ts';
import type { ValidatedReport } from '../api.ts';
import { isOlderValue, type ReportOrder } from '../api/machine/report-order.ts';
import type { Claim } from '../machine/presence.ts';
import {
  type Activity,
  addLine,
  isSmall,
  isWithinLimits,
  joinValues,
  type LastValue,
  type LogLine,
  mergeActivity,
  noActivity,
  propertiesMax,
  toLastValue,
  tooManyValuesMessage,
  weighValue,
} from './activity.ts';
import { DeferredSlots } from './deferred-slots.ts';
import { DelayedNames } from './delayed-names.ts';
import type { DirectoryUpdate, Eviction, Owners } from './directory-calls.ts';
import { type DirectoryContext, reportRetry } from './directory-context.ts';
import { OutboxCapacity, type Weighed } from './outbox-capacity.ts';
import { devicesPerTurn } from './directory-budget.ts';
import type { ValueBackups } from './backups/value-backups.ts';

/** The updates of one device that the owner of its record has not confirmed yet. */
interface PendingUpdates extends Weighed {
  readonly slot: number;
  /**
   * A time in microseconds at which the device of these updates existed. If the device is removed later, the updates
   * are invalid, even if its name is reused.
   */
  readonly since: number;
  /** The newest session that was claimed, or 0. */
  session: number;
  claim: Claim | undefined;
  /**
   * The last unconfirmed claim that says that the device was connected, if `claim` has replaced it. While an offline
   * claim is held back in case the device reconnects, this one is sent in its place, so that the record exists. A stop
   * saves it for the same reason.
   */
  earlier: Claim | undefined;
  /**
   * The latest values by property. Each is the tuple `[name, timeMs, value, isPartial, order, replaced]`, whose last
   * three items are optional.
   */
  values: Map<string, LastValue> | undefined;
  /** Reports that may still be refused. Readers and backups see their values, but the record does not get them yet. */
  pending: Set<ValidatedReport> | undefined;
  log: readonly LogLine[];
  /** True if the values or the log have changed since they were last sent. */
  isChanged: boolean;
  /** True if the log has unsent lines. Backups do not hold the log, so these are never deferred. */
  hasNewLines: boolean;
}

/** A device that reconnects within this time is never reported offline. */
const reconnectMs = 1000;
/** The offline claims that become due within this time are sent together, and share network writes and disk syncs. */
const offlineGapMs = 200;
const activityDelayMs = 1000;
/**
 * Time for which values that are in the logs of backups stay out of their records. It bounds what is lost with all
 * these logs, and frees the memory of devices that have stopped reporting.
 */
const checkpointMs = 600_000;
/**
 * Interval between batches of up to 250 devices, so a node writes the values of at most 1,000 devices per second. A
 * backlog does not make reads stale, because readers also fetch the unsent values from this node.
 */
const activityGapMs = 250;
const unsentMax = 500_000;
const stopMsMax = 3000;

/** Callbacks from the outbox to the devices that this node holds. */
export interface OutboxHandlers {
  evict(eviction: Eviction): void;
  /**
   * Values are ordered by the number of their connection. This is called when the record has values with a higher
   * number than the device's current connection, whose number must then be raised.
   */
  raiseConnectionNumber(eviction: Eviction): void;
  /** Called when the owner has reported a device as lost although it is connected to this node. */
  announceAgain(name: string, lostVersion: number): void;
  /** True if the device is online at this node. */
  holds(name: string, slot: number): boolean;
  /** Returns the `since` for a new entry of the device. */
  findSince(name: string): number;
  reportDrop(name: string, why: string): void;
}

/**
 * Buffers the changes of the devices that are connected to this node, and sends them to the nodes that own their
 * directory records. The changes are latest values, log lines and claims. A claim states where a device is and in which
 * state, and its session identifies the connection. Updates are coalesced into one entry per device, batched by slot (a
 * group of records with one owner), and retried until the owner confirms them.
 *
 * When an entry is sent depends on what has changed:
 * - A claim is sent immediately, unless the device may reconnect. Then it waits in `#awaitingReconnect`.
 * - Values and log lines wait in `#awaitingActivityWrite` for at least `activityDelayMs`, so that many reports share
 *   one write.
 * - Values that a backup has logged wait for minutes, in `#awaitingCheckpoint`. Where that is unsafe or costly, they
 *   wait for seconds, in `#deferred`.
 *
 * Each write has everything of its device, so a claim takes the waiting values and log lines along.
 *
 * Invariants:
 * - Each slot has at most one call in flight, so its updates stay in order.
 * - An entry is removed only when its claim is confirmed, nothing has changed since it was sent and no report is
 *   pending, or when the device is removed.
 * - Memory is bounded by `unsentMax` and `OutboxCapacity`. Data beyond these limits is dropped and reported.
 */
export class UpdateOutbox {
  /** Set by the directory, because the backups read this outbox. */
  backups: ValueBackups | undefined;
  readonly #context: DirectoryContext;
  readonly #owners: Owners;
  readonly #handlers: OutboxHandlers;
  readonly #unsent = new SplitMap<string, PendingUpdates>(hashText);
  /** The keys of `#unsent`, grouped by slot. */
  readonly #bySlot = new Map<number, Set<string>>();
  /** The names that are due, by slot. A slot is in this map exactly while its send loop runs. */
  readonly #due = new Map<number, Set<string>>();
  /** The latest send loop of each slot, which may have ended. */
  readonly #sendLoops = new Map<number, Promise<void>>();
  readonly #awaitingReconnect: DelayedNames;
  readonly #awaitingActivityWrite: DelayedNames;
  readonly #deferred: DeferredSlots;
  readonly #awaitingCheckpoint: DeferredSlots;
  readonly #capacity: OutboxCapacity;
  /** Set by `endCheckpoints`. */
  #lastCheckpoint: Promise<unknown> | undefined;
  #onIdle: (() => void) | undefined;
  #isStopped = false;

  constructor(
    context: DirectoryContext,
    owners: Owners,
    handlers: OutboxHandlers,
    heapLimitBytes: number = readHeapLimit(),
  ) {
    this.#context = context;
    this.#capacity = new OutboxCapacity(heapLimitBytes);
    this.#owners = owners;
    this.#handlers = handlers;
    const { clock } = context;
    const send = (name: string): void => this.#send(name);
    this.#awaitingReconnect = new DelayedNames(
      clock,
      { delayMs: reconnectMs, gapMs: offlineGapMs, backlogGapMs: 5 },
      send,
    );
    this.#awaitingActivityWrite = new DelayedNames(
      clock,
      { delayMs: activityDelayMs, gapMs: activityGapMs, backlogGapMs: activityGapMs },
      (name, capacity) => this.#sendWithSlot(name, capacity),
    );
    this.#deferred = new DeferredSlots(clock, {
      findDelayMs: () => activityDelayMs,
      isUrgent: () => this.backups?.hasBackup !== true,
      send,
    });
    // These are never urgent, or each change of the backup could write the whole fleet in one burst.
    this.#awaitingCheckpoint = new DeferredSlots(clock, {
      findDelayMs: () => (this.backups?.canAwaitCheckpoint === true ? checkpointMs : activityDelayMs),
      isUrgent: () => false,
      send,
    });
  }

  /** The number of devices with updates, except those that wait for a checkpoint. */
  get size(): number {
    return this.#unsent.size - this.#awaitingCheckpoint.count();
  }

  /** Queues a claim. With `mayReturn`, it is delayed briefly in case the device reconnects. */
  claim(name: string, claim: Claim, mayReturn: boolean): void {
    const unsent = this.#getOrCreateEntry(name, unsentMax);
    if (unsent === undefined) return;
    this.#awaitingReconnect.delete(name);
    // Retain the previous connection, because a device that connects and disconnects within a moment has still been
    // online.
    if (unsent.claim?.session !== undefined) unsent.earlier = unsent.claim;
    unsent.claim = claim;
    unsent.session = claim.session ?? unsent.session;
    if (mayReturn) this.#awaitingReconnect.add(name);
    else this.#send(name);
  }

  hasClaim(name: string): boolean {
    return this.findClaim(name) !== undefined;
  }

  /** Returns the claim that the owner has not confirmed yet. */
  findClaim(name: string): Claim | undefined {
    return this.#unsent.get(name)?.claim;
  }

  /** Queues values that are ordered only by their timestamp. */
  addValues(name: string, timeMs: number, properties: ValidatedReport['properties'], isPartial = false): void {
    this.addReport(name, { timeMs, properties, isPartial, order: undefined });
  }

  /** Queues the values of a report. This is a hot path, which runs for every report. */
  addReport(name: string, report: ValidatedReport): void {
    const unsent = this.#getOrCreateEntry(name, unsentMax);
    if (unsent === undefined) return;
    this.#addProperties(name, unsent, report);
    this.#markChanged(name, unsent);
  }

  #addProperties(name: string, unsent: PendingUpdates, report: ValidatedReport): void {
    const { properties, isPartial } = report;
    const values = (unsent.values ??= new Map<string, LastValue>());
    for (const property in properties) {
      const reported = properties[property];
      const value = typeof reported === 'number' ? reported : this.#omitIfTooLarge(name, property, reported);
      const last = values.get(property);
      if (last === undefined && (values.size >= propertiesMax || property.length > 256)) {
        this.#handlers.reportDrop(name, tooManyValuesMessage);
      } else if (typeof value === 'number' && canUpdateInPlace(last, report)) replaceValue(last, report, value);
      else this.#mergeValue(name, unsent, toLastValue(property, value, isPartial && hasFields(value), report));
    }
    if (this.#capacity.isUrgent(unsent)) this.#send(name);
  }

  /**
   * Like `addReport`, for a report that may still be refused. Readers see its values meanwhile. The returned function
   * MUST be called with the outcome, and the report counts as accepted only after `backUp` has succeeded.
   */
  addTentativeReport(name: string, report: ValidatedReport): (isAccepted: boolean) => void {
    const unsent = this.#getOrCreateEntry(name, unsentMax);
    if (unsent !== undefined) (unsent.pending ??= new Set()).add(report);
    return (isAccepted) => {
      // The device may have been removed in the meantime.
      if (unsent?.pending?.delete(report) !== true || this.#unsent.get(name) !== unsent) return;
      if (isAccepted) {
        this.#addProperties(name, unsent, report);
        if (this.#canDefer(name, unsent)) this.#defer(name, unsent);
        else this.#markChanged(name, unsent);
      } else {
        this.#markChanged(name, unsent);
        this.backups?.release(name);
      }
    };
  }

  /** Moves the unsent values of a connection to its new connection number. */
  renumber(name: string, connection: number, next: number): void {
    const unsent = this.#unsent.get(name);
    if (unsent === undefined) return;
    const move = (order: ReportOrder): ReportOrder => {
      const [orderConnection, ...rest] = order;
      return orderConnection === connection ? [next, ...rest] : order;
    };
    for (const value of unsent.values?.values() ?? []) if (value[4] !== undefined) value[4] = move(value[4]);
    for (const report of unsent.pending ?? []) report.order &&= move(report.order);
    this.#markChanged(name, unsent);
  }

  /**
   * Replicates the values of a device to a backup, so that the write to its record can be deferred. Resolves with true
   * once they would survive the loss of this node, and returns `undefined` in a cluster without data. With `lingers`, they
   * may wait for a larger batch.
   */
  backUp(name: string, lingers?: boolean): Promise<boolean> | undefined {
    // The backup also gets the earlier values that wait for a write, such as those of a report at QoS 0.
    const unsent = this.#awaitingActivityWrite.has(name) ? this.#unsent.get(name) : undefined;
    if (unsent?.hasNewLines === false && this.#canDefer(name, unsent)) {
      this.#awaitingActivityWrite.delete(name);
      this.#deferred.add(unsent.slot, name);
    }
    return this.backups?.isNeeded === true ? this.backups.replicate(name, lingers) : undefined;
  }

  /**
   * Writes the values that wait for a checkpoint, and lets no later ones wait for one. Resolves when they are written,
   * or when this node stops. Never rejects.
   */
  async endCheckpoints(): Promise<void> {
    this.#awaitingCheckpoint.flush();
    await (this.#lastCheckpoint ??= Promise.all(this.#sendLoops.values()));
  }

  /** Sends the deferred values of a device that has moved, because readers now query another node. */
  onMoved(name: string): void {
    const unsent = this.#unsent.get(name);
    if (unsent !== undefined && this.#cancelDeferral(name, unsent)) this.#send(name, unsent.slot);
  }

  log(name: string, line: LogLine): void {
    // Log lines get only half the capacity, so that refusals of made-up names leave room for claims.
    const unsent = this.#getOrCreateEntry(name, unsentMax / 2);
    if (unsent === undefined) return;
    unsent.log = addLine(unsent.log, line);
    unsent.hasNewLines = true;
    this.#markChanged(name, unsent);
  }

  /** Adds a log line that is sent with the device's next claim. The caller MUST make that claim in the same turn. */
  logWithClaim(name: string, line: LogLine): void {
    const unsent = this.#getOrCreateEntry(name, unsentMax);
    if (unsent === undefined) return;
    unsent.log = addLine(unsent.log, line);
    unsent.isChanged = true;
  }

  /**
   * Discards the updates of a device that was removed at `removed`, in microseconds, so that they neither recreate its
   * record nor reach readers.
   *
   * If this node learns of the removal late (`isLate`), a new device with the same name may have reported since, and
   * values from after the removal are kept. If it learns of it immediately, everything is discarded without comparing
   * times, because a fast local clock would make old values look new.
   */
  onRemoved(name: string, removed: number, isLate: boolean): void {
    this.backups?.held?.forget(name, removed);
    const unsent = this.#unsent.get(name);
    if (!isLate || unsent?.values === undefined) {
      this.forget(name);
      return;
    }
    if (unsent.since >= removed) return;
    this.forget(name);
    // The entry is older than the removal. If it also has a newer session, values of the new device were dropped with
    // it.
    if (unsent.session < removed) return;
    this.#handlers.reportDrop(name, 'its latest values were mixed with those of a removed device');
  }

  /**
   * Deletes the entry of a device.
   * @param isStored - True if its record has all values, so that it is harmless if the backup holds them a little
   * longer.
   */
  forget(name: string, isStored = false): void {
    const unsent = this.#unsent.get(name);
    if (unsent !== undefined) {
      this.#capacity.release(unsent);
      this.#cancelDeferral(name, unsent);
      this.#unsent.delete(name);
      this.#bySlot.get(unsent.slot)?.delete(name);
    }
    this.backups?.release(name, isStored);
  }

  /** Returns the unstored values of a device, with its claim, because values need a record. */
  findUnstored(name: string): DirectoryUpdate | undefined {
    const unsent = this.#unsent.get(name);
    if (unsent === undefined) return undefined;
    const { claim, since } = unsent;
    return { name, claim, since, activity: { values: valuesWithTentative(unsent), log: noActivity.log } };
  }

  /** Returns all unstored values. A claim is included only if the device may not have a record yet. */
  async listUnstored(): Promise<readonly DirectoryUpdate[]> {
    const updates: DirectoryUpdate[] = [];
    for (const name of this.#unsent.keys()) {
      await this.#context.throttle.awaitTurn(0.1);
      const found = this.findUnstored(name);
      if (found !== undefined) updates.push({ ...found, claim: this.#unsent.get(name)?.earlier });
    }
    return updates;
  }

  activityOf(name: string): Activity {
    const unsent = this.#unsent.get(name);
    return unsent === undefined ? noActivity : { values: valuesWithTentative(unsent), log: unsent.log };
  }

  /**
   * Flushes the outbox, for a limited time or until `giveUp` fires. The owners detect the remaining state changes once
   * this node has left.
   */
  async stop(giveUp: Listen): Promise<void> {
    const { clock } = this.#context;
    this.#awaitingReconnect.clear();
    this.#awaitingActivityWrite.clear();
    this.#deferred.clear();
    this.#awaitingCheckpoint.clear();
    for (const name of this.#unsent.keys()) this.#send(name);
    if (this.#due.size > 0) await waitFor(clock, stopMsMax, (done) => void (this.#onIdle = done), giveUp);
    this.#isStopped = true;
  }

  /**
   * Returns `undefined` in place of a value that is too large. That is stored like a value, so that readers do not take
   * the property's previous value for the latest one.
   */
  #omitIfTooLarge(name: string, property: string, reported: unknown): unknown {
    if (isSmall(property, reported)) return reported;
    this.#handlers.reportDrop(name, `${property.slice(0, 64)} is too large for a latest value`);
    return undefined;
  }

  #mergeValue(name: string, unsent: PendingUpdates, next: LastValue): void {
    const last = unsent.values?.get(next[0]);
    const joined = joinValues(last, next, (why) => this.#handlers.reportDrop(name, why));
    if (this.#capacity.change(unsent, weighValue(joined) - weighValue(last))) unsent.values?.set(next[0], joined);
    else this.#handlers.reportDrop(name, 'large latest values come faster than their records can take them');
  }

  #getOrCreateEntry(name: string, sizeMax: number): PendingUpdates | undefined {
    let unsent = this.#unsent.get(name);
    if (unsent !== undefined) return unsent;
    if (this.#isStopped) this.#context.count('dropped');
    else if (this.#unsent.size >= sizeMax) this.#handlers.reportDrop(name, 'too much waits for the records of devices');
    else {
      const slot = this.#owners.slotOf(name);
      unsent = {
        slot,
        since: this.#handlers.findSince(name),
        session: 0,
        claim: undefined,
        earlier: undefined,
        values: undefined,
        pending: undefined,
        heapBytes: 0,
        log: [],
        isChanged: false,
        hasNewLines: false,
      };
      this.#unsent.set(name, unsent);
      if (this.#bySlot.get(slot)?.add(name) === undefined) this.#bySlot.set(slot, new Set([name]));
    }
    return unsent;
  }

  #markChanged(name: string, unsent: PendingUpdates): void {
    this.#awaitingActivityWrite.add(name);
    unsent.isChanged = true;
  }

  /**
   * Values that a backup has may wait only while their device is online at this node. Readers normally fetch unsent
   * values only from the device's current node, so they would be invisible on any other.
   */
  #canDefer(name: string, { slot }: PendingUpdates): boolean {
    return this.backups?.hasBackup === true && this.#handlers.holds(name, slot);
  }

  #defer(name: string, unsent: PendingUpdates): void {
    unsent.isChanged = true;
    const awaitsCheckpoint =
      this.#lastCheckpoint === undefined &&
      this.backups?.canAwaitCheckpoint === true &&
      this.#capacity.canAwaitCheckpoint(unsent, this.#unsent.size);
    (awaitsCheckpoint ? this.#awaitingCheckpoint : this.#deferred).add(unsent.slot, name);
  }

  /** Returns whether the write of the device's values was deferred. */
  #cancelDeferral(name: string, { slot }: PendingUpdates): boolean {
    const wasDeferred = this.#deferred.delete(slot, name);
    return this.#awaitingCheckpoint.delete(slot, name) || wasDeferred;
  }

  /**
   * Sends the updates of a device, and also those of other devices in its slot that are not due yet, because adding a
   * device to a write is cheaper than another write. Returns the number of devices, at most `capacity`.
   */
  #sendWithSlot(name: string, capacity: number): number {
    const slot = this.#owners.slotOf(name);
    let count = 1;
    this.#send(name, slot);
    for (const other of this.#bySlot.get(slot) ?? []) {
      if (count === capacity) break;
      if (!this.#awaitingActivityWrite.delete(other)) continue;
      this.#send(other, slot);
      count += 1;
    }
    return count;
  }

  #send(name: string, slot = this.#owners.slotOf(name)): void {
    if (this.#due.get(slot)?.add(name) === undefined) this.#sendLoops.set(slot, this.#sendSlot(slot, new Set([name])));
  }

  async #sendSlot(slot: number, names: Set<string>): Promise<void> {
    const { throttle, clock } = this.#context;
    this.#due.set(slot, names);
    while (names.size > 0 && !this.#isStopped) {
      // Charge the CPU budget for the call, and then for its devices, so that more names can join in between.
      await throttle.awaitTurn(1);
      await throttle.awaitTurn(Math.min(names.size, devicesPerTurn) / 2);
      const updates = this.#takeBatch(names);
      try {
        // `tell` applies the updates on the owner, and returns notices and the sessions that this node must end.
        const evictions = await this.#owners.call(slot, 'tell', updates);
        // An eviction with `stays` ends no session. If it raises the connection number, that must happen before
        // `#confirm`, which would discard the sent values, although they may have to be sent again with the new number.
        for (const eviction of evictions) {
          if (eviction.stays !== undefined) this.#handlers.raiseConnectionNumber(eviction);
        }
        for (const sent of updates) this.#confirm(sent);
        for (const eviction of evictions) {
          const { name, stays, lostVersion } = eviction;
          if (stays === undefined) this.#handlers.evict(eviction);
          else if (lostVersion !== undefined) this.#handlers.announceAgain(name, lostVersion);
        }
      } catch (error) {
        reportRetry(this.#context, error);
        // A value that cannot be encoded must not block the state updates of its slot.
        if (readField(error, 'code') === 'invalid-value') this.#dropValues(updates);
        for (const { name } of updates) names.add(name);
        const pause = readField(error, 'code') === 'overloaded' ? 1000 : 100;
        await sleep(clock, retryPauseMs(clock, { budget: 'device updates', pause }, error));
      }
    }
    this.#due.delete(slot);
    if (this.#due.size === 0) this.#onIdle?.();
  }

  #takeBatch(names: Set<string>): readonly DirectoryUpdate[] {
    const updates: DirectoryUpdate[] = [];
    for (const name of names) {
      if (updates.length === devicesPerTurn) break;
      names.delete(name);
      const unsent = this.#unsent.get(name);
      if (unsent === undefined) continue;
      unsent.isChanged = unsent.hasNewLines = false;
      this.#awaitingActivityWrite.delete(name);
      this.#cancelDeferral(name, unsent);
      const activity = { values: valuesOf(unsent), log: unsent.log };
      if (activity.values.length < (unsent.values?.size ?? 0)) this.#handlers.reportDrop(name, tooManyValuesMessage);
      updates.push({
        name,
        claim: this.#awaitingReconnect.has(name) ? unsent.earlier : unsent.claim,
        activity,
      });
    }
    return updates;
  }

  #dropValues(updates: readonly DirectoryUpdate[]): void {
    for (const { name } of updates) {
      const unsent = this.#unsent.get(name);
      if (unsent?.values === undefined || unsent.values.size === 0) continue;
      unsent.values.clear();
      this.#capacity.release(unsent);
      this.#handlers.reportDrop(name, 'its latest values were sent with one that cannot be stored');
    }
  }

  #confirm({ name, claim }: DirectoryUpdate): void {
    const unsent = this.#unsent.get(name);
    if (unsent === undefined) return;
    if (unsent.earlier === claim) unsent.earlier = undefined;
    if (unsent.claim === claim) unsent.claim = unsent.earlier = undefined;
    if (unsent.claim === undefined && !unsent.isChanged && (unsent.pending?.size ?? 0) === 0) this.forget(name, true);
  }
}

/** The values that can be stored: plain data up to 8 levels deep, within the limits of one device. */
function valuesOf({ values }: Pick<PendingUpdates, 'values'>): readonly LastValue[] {
  const data: LastValue[] = [];
  if (values !== undefined) for (const one of values.values()) if (isData(one[2], 8)) data.push(one);
  return isWithinLimits(data) ? data : mergeActivity(noActivity, { values: data, log: [] }).values;
}

function valuesWithTentative(unsent: PendingUpdates): readonly LastValue[] {
  if (unsent.pending === undefined || unsent.pending.size === 0) return valuesOf(unsent);
  const values = new Map(unsent.values);
  for (const report of unsent.pending) {
    for (const [name, value] of Object.entries(report.properties)) {
      if (name.length > 256 || !isSmall(name, value)) continue;
      const next = toLastValue(name, value, report.isPartial && hasFields(value), report);
      values.set(name, joinValues(values.get(name), next));
    }
  }
  return valuesOf({ values });
}

/**
 * True if `last` holds a number, and its tuple already has the length that a value of this report needs: 3 items
 * without an order, and 5 with one.
 */
function canUpdateInPlace(last: LastValue | undefined, { order }: ValidatedReport): last is LastValue {
  return last?.length === (order === undefined ? 3 : 5) && typeof last[2] === 'number';
}

/** Updates a value in place, so that a typical report allocates nothing. */
function replaceValue(last: LastValue, { timeMs, order }: ValidatedReport, value: number): void {
  if (isOlderValue(timeMs, last[1], order, last[4])) return;
  last[1] = timeMs;
  last[2] = value;
  if (order !== undefined) last[4] = order;
}
