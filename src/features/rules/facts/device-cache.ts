import type { Clock } from '../../../core/clock.js';
import { BoundedQueue } from '../../../core/collections/bounded-queue.js';
import { readField } from '../../../core/errors.js';
import type { Logger } from '../../../core/logger.js';
import { copyText } from '../../../core/text.js';
import { sleep } from '../../../core/time/waiting.js';
import { hasFields } from '../../../core/value-paths.js';
import type { LastValue } from '../../devices/api/device-facts.js';
import type { MemoryAccount } from '../share/tenant-share.js';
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
  /** The wanted values can change in one write with the connection. */
  readonly wantedVersion: unknown;
  /** Its entry in the directory has changed since it was read. */
  isOutdated: boolean;
  /** When its reading began. */
  readonly readAt: number;
  readonly doubtCount: number;
}

/** What is heard of a device while it is read. */
interface Reading {
  changeCount: number;
  values: readonly LastValue[];
}

const readingsMax = 64;
/** A failed reading keeps its place this long, which limits the calls during an outage. */
const failureMs = 100;
/** A device that changes all the time is still judged. */
const readsMax = 3;
/** A change can be lost without any sign. */
const trustMs = 3_600_000;
const entryBytes = 300;
const takenMax = 2048;

/** The devices that the rules of one owner have read on this node. It follows their changes, so that an event needs no call. */
export class DeviceCache {
  readonly #deps: DeviceCacheDeps;
  /** The oldest first. */
  readonly #entries = new Map<string, Entry>();
  readonly #readings = new Map<string, Reading & { readonly end: Promise<KnownDevice> }>();
  /** The waiting events limit their number. */
  readonly #turns = new BoundedQueue<() => void>(2 ** 30);
  /** The time and device of each report that was taken. Each rule hands it over, and a tenant chooses their number. */
  #taken = new WeakMap<object, string>();
  #takenCount = 0;
  #runningCount = 0;
  #bytes = 0;
  #doubtCount = 0;
  #valuesCount = 0;
  #isClosed = false;

  constructor(deps: DeviceCacheDeps) {
    this.#deps = deps;
  }

  /** `undefined` if the device must be read first. One that may have missed a change is given, and is read again for later events. */
  find(name: string, needsValues: boolean): KnownDevice | undefined {
    const entry = this.#entries.get(name);
    if (entry === undefined || entry.isOutdated || (needsValues && entry.known.values === undefined)) return undefined;
    if (this.#isInDoubt(entry) && this.#runningCount < readingsMax / 2) this.prepare(name, needsValues);
    return entry.known;
  }

  /** Reads a device, or joins its reading. It asks the directory only after `ready`, and rejects while that is out of reach. */
  async load(name: string, needsValues: boolean, ready?: Promise<unknown>): Promise<KnownDevice> {
    for (;;) {
      const known = await (this.#readings.get(name)?.end ?? this.#begin(copyText(name), needsValues, ready));
      if (!needsValues || known.values !== undefined) return known;
    }
  }

  /** Begins a reading that nobody waits for, unless many others wait. */
  prepare(name: string, needsValues: boolean): void {
    if (this.#readings.has(name) || this.#turns.size > 16 * readingsMax) return;
    this.load(name, needsValues).catch((error: unknown) => {
      this.#deps.logger.debug('a device was not read for the rules; its next event tries again', { error });
    });
  }

  /**
   * Takes an event of `/device-state`. The directory changes either the entry or the connection in one write, so an event that changes neither
   * state nor node is about the entry. A device that connects for each report then costs no call.
   */
  onState(name: string, event: unknown): void {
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
  onReport(name: string, report: unknown): void {
    const [entry, reading] = [this.#entries.get(name), this.#readings.get(name)];
    if ((entry?.known.values ?? reading) === undefined) return;
    const timeMs = findReportMs(report, this.#deps.clock.wallMs());
    if (!hasFields(report) || this.#taken.get(report) === `${timeMs} ${name}`) return;
    // A large weak map makes the garbage collector pause for long.
    this.#takenCount += 1;
    if (this.#takenCount % takenMax === 0) this.#taken = new WeakMap();
    this.#taken.set(report, `${timeMs} ${name}`);
    const values = reportToValues(report, timeMs);
    if (reading !== undefined) reading.values = mergeValues(reading.values, values);
    if (entry?.known.values === undefined) return;
    this.#change(name, entry, { ...entry.known, values: mergeValues(entry.known.values, values) });
  }

  /** Changes may have been lost. */
  doubt(): void {
    this.#doubtCount += 1;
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

  #isInDoubt({ doubtCount, readAt }: Entry): boolean {
    return doubtCount !== this.#doubtCount || this.#deps.clock.now() - readAt > trustMs;
  }

  #begin(name: string, needsValues: boolean, ready: Promise<unknown> | undefined): Promise<KnownDevice> {
    const reading: Reading = { changeCount: 0, values: [] };
    const read = (): Promise<KnownDevice> => Promise.resolve(ready).then(() => this.#read(name, reading, needsValues));
    const end = this.#inTurn(read).finally(() => this.#readings.delete(name));
    this.#readings.set(name, Object.assign(reading, { end }));
    return end;
  }

  async #inTurn(read: () => Promise<KnownDevice>): Promise<KnownDevice> {
    if (this.#runningCount < readingsMax) this.#runningCount += 1;
    else await new Promise<void>((resolve) => void this.#turns.push(resolve));
    try {
      return await read();
    } catch (error) {
      await sleep(this.#deps.clock, failureMs);
      throw error;
    } finally {
      const next = this.#turns.shift();
      if (next === undefined) this.#runningCount -= 1;
      else next();
    }
  }

  async #read(name: string, reading: Reading, needsValues: boolean): Promise<KnownDevice> {
    const deps = this.#deps;
    const begin = { readAt: deps.clock.now(), doubtCount: this.#doubtCount };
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
