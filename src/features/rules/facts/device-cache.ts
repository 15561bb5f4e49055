import type { Clock } from '../../../base/clock.js';
import { BoundedQueue } from '../../../base/collections/bounded-queue.js';
import { readField } from '../../../base/errors.js';
import { Listeners } from '../../../base/listeners.js';
import type { Logger } from '../../../base/logger.js';
import { copyText } from '../../../base/text.js';
import { nextTurn, sleep } from '../../../base/time/waiting.js';
import { hasFields } from '../../../base/value-paths.js';
import type { LastValue } from '../../devices/api/device-facts.js';
import type { ReportOrder } from '../../devices/api/machine/report-order.js';
import type { MemoryAccount } from '../quota/tenant-quota.js';
import {
  findReportMs,
  type KnownDevice,
  mergeValues,
  type ReadDevice,
  reportToValues,
  toKnown,
  weighKnown,
} from './known-device.js';

/** The directory of devices. Each promise MUST settle in a limited time. */
export interface FactsSource {
  readDevice(name: string): Promise<ReadDevice>;
  readValues(name: string): Promise<readonly LastValue[]>;
}

/** What a cache needs. */
export interface DeviceCacheDeps extends FactsSource {
  readonly clock: Clock;
  readonly logger: Logger;
  findBytesMax(): number;
  /** The memory of a tenant, in which the cache counts. */
  readonly account?: MemoryAccount | undefined;
}

/** The use of a cache by one rule. */
export interface FactsLease {
  readonly cache: DeviceCache;
  /** Resolves when the cache hears of all later changes. It never rejects. */
  ready(): Promise<void>;
  close(): void;
}

interface Entry {
  known: KnownDevice;
  bytes: number;
  /** The state and the node after the last change that was announced. */
  place: string;
  version: number;
  /** The desired values can change in one write with the connection. */
  readonly wantedVersion: unknown;
  /** Its entry in the directory has changed since it was read. */
  isOutdated: boolean;
  /** When its reading began. */
  readonly readAt: number;
  readonly doubtCount: number;
  /** It is in the queue of repairs. */
  awaitsRepair: boolean;
}

/** What is heard of a device while it is read. */
interface Reading {
  changeCount: number;
  values: readonly LastValue[];
}

/** A fleet that connects brings hundreds of new devices a second, and a busy directory needs half a second for an answer. */
const readingsMax = 256;
/** A failed reading keeps its place this long, which limits the calls during an outage. */
const failureMs = 100;
/** A device that changes all the time is still judged. */
const readsMax = 3;
/** A change can be lost without any sign. */
const trustMs = 3_600_000;
/** Facts in doubt serve this long without a wait, and as long after a failed reading. */
const graceMs = 60_000;
const repairsMax = 2 ** 20;
const entryBytes = 300;
const takenMax = 2048;

/** The devices that the rules of one owner have read on this node. It follows their changes, so that an event needs no call. */
export class DeviceCache {
  /** Hears the name of each device whose entry or state has changed, when the cache knows of it. */
  readonly changes: Listeners<string> = new Listeners();
  readonly #deps: DeviceCacheDeps;
  /** The oldest first. */
  readonly #entries = new Map<string, Entry>();
  readonly #readings = new Map<string, Reading & { readonly end: Promise<KnownDevice> }>();
  /** The waiting events limit their number. */
  readonly #turns = new BoundedQueue<() => void>(2 ** 30);
  /** Devices in doubt that had an event. */
  readonly #repairs = new BoundedQueue<string>(repairsMax);
  /** The time and device of each report that was taken. Each rule hands it over, and a tenant chooses their number. */
  #taken = new WeakMap<object, string>();
  #takenCount = 0;
  #runningCount = 0;
  #bytes = 0;
  #doubtCount = 0;
  /** The doubts whose grace is over, and the time of the first other one. */
  #overdueCount = 0;
  #doubtAt = Infinity;
  #failedAt = -Infinity;
  #valuesCount = 0;
  #isClosed = false;

  constructor(deps: DeviceCacheDeps) {
    this.#deps = deps;
  }

  /** `undefined` if the device must be read first. One that may have missed a change is given for `graceMs`, and is read again for later events. */
  find(name: string, needsValues: boolean): KnownDevice | undefined {
    const entry = this.#findUsable(name, needsValues);
    if (entry === undefined || !this.#isInDoubt(entry)) return entry?.known;
    if (this.#isOverdue(entry) && !this.#isFailing) return undefined;
    this.#planRepair(name, entry);
    return entry.known;
  }

  /** Reads a device, or joins its reading. It asks the directory only after `ready`, and rejects while that is out of reach, unless it has facts in doubt. */
  async load(name: string, needsValues: boolean, ready?: Promise<unknown>): Promise<KnownDevice> {
    for (;;) {
      const read = (own: string, reading: Reading): Promise<KnownDevice> =>
        Promise.resolve(ready).then(() => this.#readUnlessFailing(own, reading, needsValues));
      const known = await (this.#readings.get(name)?.end ?? this.#begin(name, read)).catch((error: unknown) => {
        const entry = this.#findUsable(name, needsValues);
        if (entry === undefined) throw error;
        return entry.known;
      });
      if (!needsValues || known.values !== undefined) return known;
    }
  }

  /** Begins a reading that nobody waits for, unless many others wait. */
  prepare(name: string, needsValues: boolean): void {
    if (this.#readings.has(name) || this.#turns.size > 4 * readingsMax) return;
    this.#begin(name, (own, reading) => this.#read(own, reading, needsValues)).catch((error: unknown) => {
      this.#deps.logger.debug('a device was not read for the rules; its next event retries', { error });
    });
  }

  /**
   * Takes an event of `/device-state`. The directory changes either the entry or the connection in one write, so an event that changes neither
   * state nor node is about the entry. A device that connects for each report then costs no call.
   */
  onState(name: string, event: unknown): void {
    this.#takeState(name, event);
    this.changes.tell(name);
  }

  #takeState(name: string, event: unknown): void {
    const reading = this.#readings.get(name);
    if (reading !== undefined) reading.changeCount += 1;
    const entry = this.#entries.get(name);
    if (entry === undefined) return;
    const [place, version] = [toPlace(event), Number(readField(event, 'version'))];
    // A device that was seen and is unknown now may have been removed, together with its values.
    if (readField(event, 'state') === 'unknown' && place !== entry.place) return this.#delete(name);
    const hasOtherWanted = readField(readField(event, 'wanted'), 'version') !== entry.wantedVersion;
    entry.isOutdated ||= place === entry.place || hasOtherWanted || !(version > entry.version);
    [entry.place, entry.version] = [place, version];
  }

  /** Takes a report. A second call for it changes nothing. */
  onReport(name: string, report: unknown, order?: ReportOrder): void {
    const [entry, reading] = [this.#entries.get(name), this.#readings.get(name)];
    if ((entry?.known.values ?? reading) === undefined) return;
    const timeMs = findReportMs(report, this.#deps.clock.wallMs());
    if (!hasFields(report) || this.#taken.get(report) === `${timeMs} ${name}`) return;
    // A large weak map makes the garbage collector pause for long.
    this.#takenCount += 1;
    if (this.#takenCount % takenMax === 0) this.#taken = new WeakMap();
    this.#taken.set(report, `${timeMs} ${name}`);
    const values = reportToValues(report, timeMs, order);
    if (reading !== undefined) reading.values = mergeValues(reading.values, values);
    if (entry?.known.values === undefined) return;
    this.#change(name, entry, { ...entry.known, values: mergeValues(entry.known.values, values) });
  }

  /** Changes may have been lost. */
  doubt(): void {
    this.#endGrace();
    this.#doubtCount += 1;
    this.#doubtAt = Math.min(this.#doubtAt, this.#deps.clock.now());
  }

  /** Some reports are no longer followed. */
  forgetValues(): void {
    this.#valuesCount += 1;
    this.#clear();
  }

  close(): void {
    this.#isClosed = true;
    this.#clear();
  }

  get #isFailing(): boolean {
    return this.#deps.clock.now() - this.#failedAt < graceMs;
  }

  #findUsable(name: string, needsValues: boolean): Entry | undefined {
    const entry = this.#entries.get(name);
    return entry?.isOutdated === false && !(needsValues && entry.known.values === undefined) ? entry : undefined;
  }

  #isOverdue({ doubtCount, readAt }: Entry): boolean {
    this.#endGrace();
    return doubtCount < this.#overdueCount || this.#deps.clock.now() - readAt > trustMs + graceMs;
  }

  #endGrace(): void {
    if (this.#deps.clock.now() - this.#doubtAt < graceMs) return;
    [this.#overdueCount, this.#doubtAt] = [this.#doubtCount, Infinity];
  }

  #planRepair(name: string, entry: Entry): void {
    if (entry.awaitsRepair || this.#repairs.size >= repairsMax) return;
    entry.awaitsRepair = true;
    this.#repairs.push(copyText(name));
    this.#repairSome();
  }

  /** Repairs leave most of the readings to events that wait. */
  #repairSome(): void {
    while (this.#runningCount < readingsMax / 8) {
      const name = this.#repairs.shift();
      if (name === undefined) return;
      const entry = this.#entries.get(name);
      if (entry?.awaitsRepair !== true) continue;
      entry.awaitsRepair = false;
      this.prepare(name, false);
    }
  }

  #isInDoubt({ doubtCount, readAt }: Entry): boolean {
    return doubtCount !== this.#doubtCount || this.#deps.clock.now() - readAt > trustMs;
  }

  #begin(given: string, read: (name: string, reading: Reading) => Promise<KnownDevice>): Promise<KnownDevice> {
    const name = copyText(given);
    const reading: Reading = { changeCount: 0, values: [] };
    const end = this.#inTurn(() => read(name, reading)).finally(() => this.#readings.delete(name));
    this.#readings.set(name, Object.assign(reading, { end }));
    return end;
  }

  async #inTurn(read: () => Promise<KnownDevice>): Promise<KnownDevice> {
    if (this.#runningCount < readingsMax) this.#runningCount += 1;
    else await new Promise<void>((resolve) => void this.#turns.push(resolve));
    try {
      return await read();
    } catch (error) {
      this.#failedAt = this.#deps.clock.now();
      await sleep(this.#deps.clock, failureMs);
      throw error;
    } finally {
      const next = this.#turns.shift();
      if (next === undefined) this.#runningCount -= 1;
      else next();
      this.#repairSome();
    }
  }

  /** In an outage, events that wait only because of a doubt must not wait for one deadline after the other. */
  async #readUnlessFailing(name: string, reading: Reading, needsValues: boolean): Promise<KnownDevice> {
    if (this.#isFailing) await nextTurn(this.#deps.clock);
    const entry = this.#isFailing ? this.#findUsable(name, needsValues) : undefined;
    if (entry?.known.wanted === undefined || !this.#isInDoubt(entry)) return this.#read(name, reading, needsValues);
    return entry.known;
  }

  async #read(name: string, reading: Reading, needsValues: boolean): Promise<KnownDevice> {
    const deps = this.#deps;
    const begin = { readAt: deps.clock.now(), doubtCount: this.#doubtCount, awaitsRepair: false };
    const [before, valuesCount] = [this.#entries.get(name), this.#valuesCount];
    const followed = before?.known.values;
    const mustRead = before === undefined || followed === undefined ? needsValues : this.#isInDoubt(before);
    const stored = mustRead ? await deps.readValues(name) : undefined;
    for (let reads = 1; ; reads += 1) {
      const { changeCount } = reading;
      const device = await deps.readDevice(name);
      const isOutdated = reading.changeCount !== changeCount;
      if (isOutdated && reads < readsMax) continue;
      const base = stored === undefined ? followed : mergeValues(followed ?? [], stored);
      const known = toKnown(device, base && mergeValues(base, reading.values));
      if (this.#isClosed || valuesCount !== this.#valuesCount) return known;
      const wantedVersion = device.wanted?.version;
      const entry = { ...begin, known, bytes: 0, place: toPlace(device), version: 0, wantedVersion, isOutdated };
      this.#delete(name);
      this.#entries.set(name, entry);
      this.#change(name, entry, known);
      return known;
    }
  }

  #change(name: string, entry: Entry, known: KnownDevice): void {
    const bytes = entryBytes + 2 * name.length + weighKnown(known);
    this.#count(bytes - entry.bytes);
    [entry.known, entry.bytes] = [known, bytes];
    const bytesMax = this.#deps.findBytesMax();
    if (this.#bytes <= bytesMax) return;
    // Many go at once, because each new walk passes the places of those that went before.
    for (const oldest of this.#entries.keys()) {
      if (this.#bytes <= bytesMax * (31 / 32)) break;
      this.#delete(oldest);
    }
  }

  #delete(name: string): void {
    this.#count(-(this.#entries.get(name)?.bytes ?? 0));
    this.#entries.delete(name);
  }

  #clear(): void {
    this.#count(-this.#bytes);
    this.#entries.clear();
  }

  #count(bytes: number): void {
    this.#bytes += bytes;
    if (this.#deps.account !== undefined) this.#deps.account.bytes += bytes;
  }
}

function toPlace(status: unknown): string {
  return `${String(readField(status, 'state'))} ${String(readField(status, 'node'))}`;
}
