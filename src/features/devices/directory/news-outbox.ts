import { hashText } from '../../../core/hash.js';
import { SplitMap } from '../../../core/collections/split-map.js';
import { isData } from '../../../core/data.js';
import { readField } from '../../../core/errors.js';
import { sleep, waitFor } from '../../../core/time/waiting.js';
import { hasFields } from '../../../core/value-paths.js';
import { readHeapLimit } from '../../../io/nodejs/read-heap.js';
import type { Claim } from '../machine/presence.js';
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
  tooManyText,
  weighValue,
} from './activity.js';
import { DeferredSlots } from './deferred-slots.js';
import { DelayedNames } from './delayed-names.js';
import type { DeviceNews, Eviction, Owners } from './directory-calls.js';
import { type DirectoryContext, reportRetry } from './directory-context.js';
import { OutboxRoom, type Weighed } from './outbox-room.js';
import { devicesPerTurn } from './pacer.js';
import type { ValueBackups } from './backups/value-backups.js';

/** What the owner of a device's record has not confirmed yet. */
interface Unsent extends Weighed {
  /** See `DeviceNews.since`. */
  readonly since: number;
  /** The newest connection that was claimed, or 0. */
  session: number;
  claim: Claim | undefined;
  /** The connection before `claim`. It is sent while `claim` waits for the device to return, and a stop saves it. */
  earlier: Claim | undefined;
  values: Map<string, LastValue> | undefined;
  log: readonly LogLine[];
  /** Values or log have changed since they were last sent. */
  isChanged: boolean;
  /** No backup has the log, so new lines are never deferred. */
  hasNewLines: boolean;
}

/** A device that returns within this time was never offline. */
const reconnectMs = 1000;
const activityMs = 1000;
/** With 250 names in each gap, a node stores the values of 1000 devices a second. Readers ask it for newer ones. */
const activityGapMs = 250;
const unsentMax = 500_000;
const stopMsMax = 3000;

/** What the outbox tells the devices of its node. */
export interface OutboxHandlers {
  evict(eviction: Eviction): void;
  /** See `DeviceNews.since`. */
  findSince(name: string): number;
  reportDrop(name: string, why: string): void;
}

/** Brings claims, values and log lines to the owners of the records. Only the newest of each device waits, and it is repeated until it arrives. */
export class NewsOutbox {
  /** Only under the switch `copies`. */
  backups: ValueBackups | undefined;
  readonly #context: DirectoryContext;
  readonly #owners: Owners;
  readonly #handlers: OutboxHandlers;
  readonly #unsent = new SplitMap<string, Unsent>(hashText);
  /** The names of `#unsent`, by slot. */
  readonly #bySlot = new Map<number, Set<string>>();
  /** The names to send, for each slot that is being sent to. */
  readonly #due = new Map<number, Set<string>>();
  readonly #leaving: DelayedNames;
  readonly #active: DelayedNames;
  readonly #deferred: DeferredSlots;
  readonly #room: OutboxRoom;
  #onIdle: (() => void) | undefined;
  #isStopped = false;

  constructor(
    context: DirectoryContext,
    owners: Owners,
    handlers: OutboxHandlers,
    heapLimitBytes: number = readHeapLimit(),
  ) {
    this.#context = context;
    this.#room = new OutboxRoom(heapLimitBytes);
    this.#owners = owners;
    this.#handlers = handlers;
    this.#leaving = new DelayedNames(context.clock, reconnectMs, 5, (name) => this.#send(name));
    this.#active = new DelayedNames(context.clock, activityMs, activityGapMs, (name, room) =>
      this.#sendWithSlot(name, room),
    );
    this.#deferred = new DeferredSlots(context.clock, {
      mayWait: () => this.backups?.hasBackup === true,
      send: (name) => this.#send(name),
    });
  }

  get size(): number {
    return this.#unsent.size;
  }

  /** With `mayReturn`, the claim waits a moment for a new connection of the device. */
  claim(name: string, claim: Claim, mayReturn: boolean): void {
    const unsent = this.#open(name, unsentMax);
    if (unsent === undefined) return;
    this.#leaving.delete(name);
    // A device that comes and goes within a moment was online all the same.
    if (unsent.claim?.session !== undefined) unsent.earlier = unsent.claim;
    unsent.claim = claim;
    unsent.session = claim.session ?? unsent.session;
    if (mayReturn) this.#leaving.add(name);
    else this.#send(name);
  }

  hasClaim(name: string): boolean {
    return this.#unsent.get(name)?.claim !== undefined;
  }

  /** Runs for each report. */
  report(name: string, timeMs: number, properties: Readonly<Record<string, unknown>>, isPartial = false): void {
    const unsent = this.#open(name, unsentMax);
    if (unsent === undefined) return;
    const values = (unsent.values ??= new Map<string, LastValue>());
    for (const property in properties) {
      const given = properties[property];
      const value = typeof given === 'number' ? given : this.#keepSmall(name, property, given);
      const last = values.get(property);
      if (last === undefined && (values.size >= propertiesMax || property.length > 256)) {
        this.#handlers.reportDrop(name, tooManyText);
      } else if (isPartial && hasFields(value)) this.#join(name, unsent, [property, timeMs, value, true]);
      else if (isNumber(last) && typeof value === 'number') replaceValue(last, timeMs, value);
      else this.#join(name, unsent, [property, timeMs, value]);
    }
    this.#markChanged(name, unsent);
    if (this.#room.isUrgent(unsent)) this.#send(name);
  }

  /**
   * Gives the values of a device to a backup, see `ValueBackups.cover`. Its record can then wait for them. That is only for a device of this node,
   * because readers ask the other nodes only for a while after a move.
   */
  backUp(name: string, slot: number): Promise<boolean> | undefined {
    const { backups } = this;
    if (backups?.hasBackup === true && this.#unsent.get(name)?.hasNewLines === false) {
      this.#active.delete(name);
      this.#deferred.add(slot, name);
    }
    return backups?.cover(name);
  }

  /** Readers now ask another node about the device, so its values must not wait here. */
  onMoved(name: string): void {
    if (this.#deferred.delete(this.#owners.slotOf(name), name)) this.#send(name);
  }

  log(name: string, line: LogLine): void {
    // Refusals of made-up names leave room for claims.
    const unsent = this.#open(name, unsentMax / 2);
    if (unsent === undefined) return;
    unsent.log = addLine(unsent.log, line);
    unsent.hasNewLines = true;
    this.#markChanged(name, unsent);
  }

  /**
   * Nothing may bring the record of the device back, and readers must not get its values. After a late removal, the values may be those of the next
   * device with this name. For a timely one no times are compared, because the clock here may be fast.
   */
  onRemoved(name: string, removed: number, isLate: boolean): void {
    this.backups?.held.forget(name, removed);
    const unsent = this.#unsent.get(name);
    if (!isLate || unsent?.values === undefined) return this.forget(name);
    if (unsent.since >= removed) return;
    this.forget(name);
    if (unsent.session < removed) return;
    this.#handlers.reportDrop(name, 'its latest values were mixed with those of a removed device');
  }

  forget(name: string): void {
    const unsent = this.#unsent.get(name);
    if (unsent !== undefined) this.#room.release(unsent);
    if (this.#unsent.delete(name)) this.#bySlot.get(this.#owners.slotOf(name))?.delete(name);
    this.backups?.release(name);
  }

  /** The values that wait. The claim comes with them, because values need a record. */
  findUnstored(name: string): DeviceNews | undefined {
    const unsent = this.#unsent.get(name);
    if (unsent === undefined) return undefined;
    const { claim, since } = unsent;
    return { name, claim, since, activity: { values: valuesOf(unsent), log: noActivity.log } };
  }

  /** All values that wait. A claim comes with them only if the device may have no record yet. */
  async listUnstored(): Promise<readonly DeviceNews[]> {
    const news: DeviceNews[] = [];
    for (const name of this.#unsent.keys()) {
      await this.#context.pacer.take(0.1);
      const found = this.findUnstored(name);
      if (found !== undefined) news.push({ ...found, claim: this.#unsent.get(name)?.earlier });
    }
    return news;
  }

  activityOf(name: string): Activity {
    const unsent = this.#unsent.get(name);
    return unsent === undefined ? noActivity : { values: valuesOf(unsent), log: unsent.log };
  }

  /** Sends what waits, for a limited time. The owners find out the rest when this node has left. */
  async stop(): Promise<void> {
    const { clock } = this.#context;
    this.#leaving.clear();
    this.#active.clear();
    this.#deferred.clear();
    for (const name of this.#unsent.keys()) this.#send(name);
    if (this.#due.size > 0) await waitFor(clock, stopMsMax, (done) => void (this.#onIdle = done));
    this.#isStopped = true;
  }

  /** A value that is too large still ends the one before it. */
  #keepSmall(name: string, property: string, given: unknown): unknown {
    if (isSmall(property, given)) return given;
    this.#handlers.reportDrop(name, `${property.slice(0, 64)} is too large for a latest value`);
    return undefined;
  }

  #join(name: string, unsent: Unsent, next: LastValue): void {
    const last = unsent.values?.get(next[0]);
    const joined = joinValues(last, next, (why) => this.#handlers.reportDrop(name, why));
    if (this.#room.change(unsent, weighValue(joined) - weighValue(last))) unsent.values?.set(next[0], joined);
    else this.#handlers.reportDrop(name, 'large latest values come faster than their records can take them');
  }

  #open(name: string, sizeMax: number): Unsent | undefined {
    let unsent = this.#unsent.get(name);
    if (unsent !== undefined) return unsent;
    if (this.#isStopped) this.#context.count('dropped');
    else if (this.#unsent.size >= sizeMax) this.#handlers.reportDrop(name, 'too much waits for the records of devices');
    else {
      unsent = {
        since: this.#handlers.findSince(name),
        session: 0,
        claim: undefined,
        earlier: undefined,
        values: undefined,
        heapBytes: 0,
        log: [],
        isChanged: false,
        hasNewLines: false,
      };
      this.#unsent.set(name, unsent);
      const slot = this.#owners.slotOf(name);
      if (this.#bySlot.get(slot)?.add(name) === undefined) this.#bySlot.set(slot, new Set([name]));
    }
    return unsent;
  }

  #markChanged(name: string, unsent: Unsent): void {
    this.#active.add(name);
    unsent.isChanged = true;
  }

  /** Other devices of the slot go along before their time, because a write costs more than a device in it. Returns the number of all. */
  #sendWithSlot(name: string, room: number): number {
    const slot = this.#owners.slotOf(name);
    let count = 1;
    this.#send(name, slot);
    for (const other of this.#bySlot.get(slot) ?? []) {
      if (count === room) break;
      if (!this.#active.delete(other)) continue;
      this.#send(other, slot);
      count += 1;
    }
    return count;
  }

  #send(name: string, slot = this.#owners.slotOf(name)): void {
    if (this.#due.get(slot)?.add(name) === undefined) void this.#sendSlot(slot, new Set([name]));
  }

  async #sendSlot(slot: number, names: Set<string>): Promise<void> {
    const { pacer, clock } = this.#context;
    this.#due.set(slot, names);
    while (names.size > 0 && !this.#isStopped) {
      await pacer.take(1);
      await pacer.take(Math.min(names.size, devicesPerTurn) / 2);
      const news = this.#take(slot, names);
      try {
        const evictions = await this.#owners.call(slot, 'tell', news);
        for (const sent of news) this.#confirm(sent);
        for (const eviction of evictions) this.#handlers.evict(eviction);
      } catch (error) {
        reportRetry(this.#context, error);
        // A value that cannot be encoded must not hold back the states of its slot.
        if (readField(error, 'code') === 'invalid-value') this.#dropValues(news);
        for (const { name } of news) names.add(name);
        await sleep(clock, readField(error, 'code') === 'overloaded' ? 1000 : 100);
      }
    }
    this.#due.delete(slot);
    if (this.#due.size === 0) this.#onIdle?.();
  }

  #take(slot: number, names: Set<string>): readonly DeviceNews[] {
    const news: DeviceNews[] = [];
    for (const name of names) {
      if (news.length === devicesPerTurn) break;
      names.delete(name);
      const unsent = this.#unsent.get(name);
      if (unsent === undefined) continue;
      unsent.isChanged = unsent.hasNewLines = false;
      this.#active.delete(name);
      this.#deferred.delete(slot, name);
      const activity = this.activityOf(name);
      if (activity.values.length < (unsent.values?.size ?? 0)) this.#handlers.reportDrop(name, tooManyText);
      news.push({
        name,
        claim: this.#leaving.has(name) ? unsent.earlier : unsent.claim,
        activity,
      });
    }
    return news;
  }

  #dropValues(news: readonly DeviceNews[]): void {
    for (const { name } of news) {
      const unsent = this.#unsent.get(name);
      if (unsent?.values === undefined || unsent.values.size === 0) continue;
      unsent.values.clear();
      this.#room.release(unsent);
      this.#handlers.reportDrop(name, 'its latest values were sent with one that cannot be stored');
    }
  }

  #confirm({ name, claim }: DeviceNews): void {
    const unsent = this.#unsent.get(name);
    if (unsent === undefined) return;
    if (unsent.earlier === claim) unsent.earlier = undefined;
    if (unsent.claim === claim) unsent.claim = unsent.earlier = undefined;
    if (unsent.claim === undefined && !unsent.isChanged) this.forget(name);
  }
}

function valuesOf({ values }: Unsent): readonly LastValue[] {
  const data: LastValue[] = [];
  if (values !== undefined) for (const one of values.values()) if (isData(one[2], 8)) data.push(one);
  return isWithinLimits(data) ? data : mergeActivity(noActivity, { values: data, log: [] }).values;
}

function isNumber(last: LastValue | undefined): last is LastValue {
  return last?.length === 3 && typeof last[2] === 'number';
}

/** The usual report makes no new objects. */
function replaceValue(last: LastValue, timeMs: number, value: number): void {
  if (timeMs < last[1]) return;
  last[1] = timeMs;
  last[2] = value;
}
