import type { Clock } from '../../../base/clock.ts';
import { BoundedQueue } from '../../../base/collections/bounded-queue.ts';
import { readField } from '../../../base/errors.ts';
import { Listeners } from '../../../base/listeners.ts';
import type { Logger } from '../../../base/logger.ts';
import { copyText } from '../../../base/text.ts';
import { nextTurn, sleep } from '../../../base/time/waiting.ts';
import { hasFields } from '../../../base/value-paths.ts';
import type { LastValue } from '../../devices/api/device-attributes.ts';
import type { ReportOrder } from '../../devices/api/machine/report-order.ts';
import type { MemoryAccount } from '../quota/tenant-quota.ts';
import {
  findReportMs,
  type DeviceAttributesSnapshot,
  mergeValues,
  type ReadDevice,
  reportToValues,
  toAttributesSnapshot,
  estimateSnapshotBytes,
} from './known-device.ts';

/** Reads from the device directory. Each promise MUST settle in a bounded time. */
export interface AttributesSource {
  readDevice(name: string): Promise<ReadDevice>;
  readValues(name: string): Promise<readonly LastValue[]>;
}

export interface DeviceCacheDeps extends AttributesSource {
  readonly clock: Clock;
  readonly logger: Logger;
  findBytesMax(): number;
  /** The tenant's memory account, against which the cache counts. */
  readonly account?: MemoryAccount | undefined;
}

/** One rule's reference to a shared cache. The rule closes it when it stops. */
export interface AttributesLease {
  readonly cache: DeviceCache;
  /** Resolves when the cache is subscribed to all later changes. Never rejects. */
  ready(): Promise<void>;
  close(): void;
}

interface CacheEntry {
  /** The labels, settings, desired values and latest reported values of the device. */
  known: DeviceAttributesSnapshot;
  bytes: number;
  /**
   * The connection state and node of the device as of the last announced change, joined into one string for comparison.
   */
  place: string;
  /** The version in the last `/device-state` event, or 0 if there has been none since the read. */
  version: number;
  /**
   * Version of the desired values. They can change in the same event as the connection, so the comparison in `onState`
   * would miss that change without it.
   */
  readonly wantedVersion: unknown;
  /** True if the device's record in the directory has changed since it was read. */
  isOutdated: boolean;
  /** Time at which the read began. */
  readonly readAt: number;
  /** The cache's `#staleGeneration` when the read began. */
  readonly doubtCount: number;
  /** True while the device is in the queue for a background refresh. */
  awaitsRepair: boolean;
}

/** The changes and reports that arrive for a device while it is being read. */
interface PendingRead {
  changeCount: number;
  values: readonly LastValue[];
}

/**
 * Maximum number of concurrent reads. A connecting fleet brings hundreds of new devices per second, and a busy
 * directory takes half a second to respond.
 */
const concurrentReadsMax = 256;
/** A failed read holds its concurrency slot for this long, which limits the call rate during an outage. */
const failedReadPauseMs = 100;
/** Maximum number of reads in a row, so that the events of a device that changes constantly are still evaluated. */
const readAttemptsMax = 3;
/** An entry becomes stale at this age, because a change notification can be lost undetected. */
const staleAfterMs = 3_600_000;
/** How long a stale entry is still served without waiting. It is also served for this long after any failed read. */
const graceMs = 60_000;
const refreshQueueMax = 2 ** 20;
const entryBytes = 300;
const appliedReportsMax = 2048;

/**
 * Caches the attributes of devices for the rules of one owner (the operator or a tenant) on this node, so that an event
 * normally needs no call to the directory. Rules try `find`, and call `load` on a miss. Changes arrive through
 * `onState` and `onReport`.
 *
 * An entry is in one of these states:
 * - Fresh: `find` returns it.
 * - Stale: a change may have been missed, because `markStale` was called or the entry is older than `staleAfterMs`.
 *   `find` returns it and refreshes it in the background.
 * - Overdue: stale for longer than `graceMs`. It must be read again first, unless the directory is failing.
 * - Outdated: known to have changed. It is never served from the cache.
 *
 * A device has at most one read in flight, and at most `concurrentReadsMax` run concurrently. Reports that arrive
 * during a read are merged into its result, and a state change repeats the read. Above the size limit, the entries that
 * were read longest ago are evicted.
 */
export class DeviceCache {
  /**
   * Receives the name of each device whose record or connection state has changed, after the cache has processed the
   * change.
   */
  readonly changes: Listeners<string> = new Listeners();
  readonly #deps: DeviceCacheDeps;
  /** The entries by device name, in the order in which they were read. */
  readonly #entries = new Map<string, CacheEntry>();
  readonly #pendingReads = new Map<string, PendingRead & { readonly end: Promise<DeviceAttributesSnapshot> }>();
  /** Reads that wait for a concurrency slot. Their number is bounded by that of the waiting events. */
  readonly #slotWaiters = new BoundedQueue<() => void>(2 ** 30);
  /** Stale devices that have had an event, and are waiting for a background refresh. */
  readonly #refreshQueue = new BoundedQueue<string>(refreshQueueMax);
  /**
   * The time and device of each report that was applied, by report object. Every rule that gets a report passes it to
   * this cache, and a tenant can have any number of rules, so it must be merged only once.
   */
  #appliedReports = new WeakMap<object, string>();
  #appliedCount = 0;
  /** Number of reads that hold a concurrency slot. */
  #runningCount = 0;
  #bytes = 0;
  /** Number of calls of `markStale`. An entry that was read at a lower count is stale. */
  #staleGeneration = 0;
  /** The value of `#staleGeneration` when the last grace period ended. Entries with a lower count are overdue. */
  #overdueGeneration = 0;
  /** Start of the current grace period, or `Infinity` if there is none. */
  #graceStartedAt = Infinity;
  /** Time of the last failed read. */
  #failedAt = -Infinity;
  /** Number of calls of `clearAfterUnsubscribe`. The result of a read that overlaps such a call is not cached. */
  #valuesGeneration = 0;
  #isClosed = false;

  constructor(deps: DeviceCacheDeps) {
    this.#deps = deps;
  }

  /**
   * Returns the cached device, or `undefined` if it must be read first. A stale entry is returned for `graceMs`, and is
   * refreshed for later events.
   */
  find(name: string, needsValues: boolean): DeviceAttributesSnapshot | undefined {
    const entry = this.#findUsable(name, needsValues);
    if (entry === undefined || !this.#isStale(entry)) return entry?.known;
    if (this.#isOverdue(entry) && !this.#isFailing) return undefined;
    this.#queueRefresh(name, entry);
    return entry.known;
  }

  /**
   * Reads a device, or joins a read in flight. The directory is called only after `ready`. Rejects if the directory is
   * unreachable, unless there is a stale entry to return.
   */
  async load(name: string, needsValues: boolean, ready?: Promise<unknown>): Promise<DeviceAttributesSnapshot> {
    for (;;) {
      const read = (ownedName: string, pendingRead: PendingRead): Promise<DeviceAttributesSnapshot> =>
        Promise.resolve(ready).then(() => this.#readUnlessFailing(ownedName, pendingRead, needsValues));
      const known = await (this.#pendingReads.get(name)?.end ?? this.#startRead(name, read)).catch((error: unknown) => {
        const entry = this.#findUsable(name, needsValues);
        if (entry === undefined) throw error;
        return entry.known;
      });
      // A joined read may have skipped the latest values, in which case the loop reads again.
      if (!needsValues || known.values !== undefined) return known;
    }
  }

  /** Starts a background read, unless one is in flight or many others are queued. */
  prefetch(name: string, needsValues: boolean): void {
    if (this.#pendingReads.has(name) || this.#slotWaiters.size > 4 * concurrentReadsMax) return;
    this.#startRead(name, (ownedName, pendingRead) => this.#read(ownedName, pendingRead, needsValues)).catch(
      (error: unknown) => {
        this.#deps.logger.debug('a device was not read for the rules; its next event retries', { error });
      },
    );
  }

  /**
   * Applies a `/device-state` event, and decides whether the cached attributes are outdated.
   *
   * The directory publishes such an event for every write, without saying what has changed. One write changes either
   * the device's connection or its record, which has the labels and settings. So if the connection state and the node
   * are the same as before, the record has changed. If they differ, the cached attributes stay valid, and a device that
   * connects for each report causes no read.
   */
  onState(name: string, event: unknown): void {
    this.#applyState(name, event);
    this.changes.tell(name);
  }

  #applyState(name: string, event: unknown): void {
    const pendingRead = this.#pendingReads.get(name);
    if (pendingRead !== undefined) pendingRead.changeCount += 1;
    const entry = this.#entries.get(name);
    if (entry === undefined) return;
    const [connectionKey, version] = [toConnectionKey(event), Number(readField(event, 'version'))];
    // A known device that is now `unknown` may have been removed, together with its values.
    if (readField(event, 'state') === 'unknown' && connectionKey !== entry.place) {
      this.#delete(name);
      return;
    }
    const hasDesiredChanged = readField(readField(event, 'wanted'), 'version') !== entry.wantedVersion;
    // A version that does not increase means that events arrived out of order, so the entry is not trusted either.
    entry.isOutdated ||= connectionKey === entry.place || hasDesiredChanged || !(version > entry.version);
    [entry.place, entry.version] = [connectionKey, version];
  }

  /** Merges a report into the latest values. A second call with the same report has no effect. */
  onReport(name: string, report: unknown, order?: ReportOrder): void {
    const [entry, pendingRead] = [this.#entries.get(name), this.#pendingReads.get(name)];
    // Nothing needs the report unless the device's values are cached or being read.
    if ((entry?.known.values ?? pendingRead) === undefined) return;
    const timeMs = findReportMs(report, this.#deps.clock.wallMs());
    if (!hasFields(report) || this.#appliedReports.get(report) === `${timeMs} ${name}`) return;
    // Replace the weak map regularly, because a large one causes long garbage collection pauses.
    this.#appliedCount += 1;
    if (this.#appliedCount % appliedReportsMax === 0) this.#appliedReports = new WeakMap();
    this.#appliedReports.set(report, `${timeMs} ${name}`);
    const values = reportToValues(report, timeMs, order);
    if (pendingRead !== undefined) pendingRead.values = mergeValues(pendingRead.values, values);
    if (entry?.known.values === undefined) return;
    this.#updateEntry(name, entry, { ...entry.known, values: mergeValues(entry.known.values, values) });
  }

  /** Marks all entries as stale, because changes may have been missed. */
  markStale(): void {
    this.#expireGracePeriod();
    this.#staleGeneration += 1;
    this.#graceStartedAt = Math.min(this.#graceStartedAt, this.#deps.clock.now());
  }

  /**
   * Clears the cache. Call it when a rule stops subscribing to reports, because the cached latest values of those
   * devices would no longer be updated.
   */
  clearAfterUnsubscribe(): void {
    this.#valuesGeneration += 1;
    this.#clear();
  }

  close(): void {
    this.#isClosed = true;
    this.#clear();
  }

  get #isFailing(): boolean {
    return this.#deps.clock.now() - this.#failedAt < graceMs;
  }

  #findUsable(name: string, needsValues: boolean): CacheEntry | undefined {
    const entry = this.#entries.get(name);
    return entry?.isOutdated === false && !(needsValues && entry.known.values === undefined) ? entry : undefined;
  }

  #isOverdue({ doubtCount, readAt }: CacheEntry): boolean {
    this.#expireGracePeriod();
    return doubtCount < this.#overdueGeneration || this.#deps.clock.now() - readAt > staleAfterMs + graceMs;
  }

  #expireGracePeriod(): void {
    if (this.#deps.clock.now() - this.#graceStartedAt < graceMs) return;
    [this.#overdueGeneration, this.#graceStartedAt] = [this.#staleGeneration, Infinity];
  }

  #queueRefresh(name: string, entry: CacheEntry): void {
    if (entry.awaitsRepair || this.#refreshQueue.size >= refreshQueueMax) return;
    entry.awaitsRepair = true;
    this.#refreshQueue.push(copyText(name));
    this.#startRefreshes();
  }

  /** Starts queued refreshes. They use only an eighth of the concurrency, and leave the rest to waiting events. */
  #startRefreshes(): void {
    while (this.#runningCount < concurrentReadsMax / 8) {
      const name = this.#refreshQueue.shift();
      if (name === undefined) return;
      const entry = this.#entries.get(name);
      if (entry?.awaitsRepair !== true) continue;
      entry.awaitsRepair = false;
      this.prefetch(name, false);
    }
  }

  #isStale({ doubtCount, readAt }: CacheEntry): boolean {
    return doubtCount !== this.#staleGeneration || this.#deps.clock.now() - readAt > staleAfterMs;
  }

  #startRead(
    deviceName: string,
    read: (name: string, reading: PendingRead) => Promise<DeviceAttributesSnapshot>,
  ): Promise<DeviceAttributesSnapshot> {
    // Copy the name, because in V8 a substring retains the whole topic.
    const name = copyText(deviceName);
    const pendingRead: PendingRead = { changeCount: 0, values: [] };
    const end = this.#withSlot(() => read(name, pendingRead)).finally(() => this.#pendingReads.delete(name));
    this.#pendingReads.set(name, Object.assign(pendingRead, { end }));
    return end;
  }

  async #withSlot(read: () => Promise<DeviceAttributesSnapshot>): Promise<DeviceAttributesSnapshot> {
    if (this.#runningCount < concurrentReadsMax) this.#runningCount += 1;
    else await new Promise<void>((resolve) => void this.#slotWaiters.push(resolve));
    try {
      return await read();
    } catch (error) {
      this.#failedAt = this.#deps.clock.now();
      await sleep(this.#deps.clock, failedReadPauseMs);
      throw error;
    } finally {
      const next = this.#slotWaiters.shift();
      if (next === undefined) this.#runningCount -= 1;
      else next();
      this.#startRefreshes();
    }
  }

  /**
   * Reads a device, but returns a stale entry while the directory is failing. Events would otherwise wait for one
   * timeout after another during an outage.
   */
  async #readUnlessFailing(
    name: string,
    pendingRead: PendingRead,
    needsValues: boolean,
  ): Promise<DeviceAttributesSnapshot> {
    if (this.#isFailing) await nextTurn(this.#deps.clock);
    const entry = this.#isFailing ? this.#findUsable(name, needsValues) : undefined;
    // An entry whose desired values are still unknown is always read again.
    if (entry?.known.wanted === undefined || !this.#isStale(entry)) return this.#read(name, pendingRead, needsValues);
    return entry.known;
  }

  async #read(name: string, pendingRead: PendingRead, needsValues: boolean): Promise<DeviceAttributesSnapshot> {
    const deps = this.#deps;
    const begin = { readAt: deps.clock.now(), doubtCount: this.#staleGeneration, awaitsRepair: false };
    const [cachedEntry, valuesGeneration] = [this.#entries.get(name), this.#valuesGeneration];
    const cachedValues = cachedEntry?.known.values;
    // Reports keep cached values current, so they are read again only if the entry is stale.
    const mustReadValues =
      cachedEntry === undefined || cachedValues === undefined ? needsValues : this.#isStale(cachedEntry);
    const directoryValues = mustReadValues ? await deps.readValues(name) : undefined;
    for (let reads = 1; ; reads += 1) {
      const { changeCount } = pendingRead;
      const device = await deps.readDevice(name);
      const isOutdated = pendingRead.changeCount !== changeCount;
      if (isOutdated && reads < readAttemptsMax) continue;
      const valuesBeforeRead =
        directoryValues === undefined ? cachedValues : mergeValues(cachedValues ?? [], directoryValues);
      const known = toAttributesSnapshot(device, valuesBeforeRead && mergeValues(valuesBeforeRead, pendingRead.values));
      if (this.#isClosed || valuesGeneration !== this.#valuesGeneration) return known;
      const desiredVersion = device.wanted?.version;
      const entry = {
        ...begin,
        known,
        bytes: 0,
        place: toConnectionKey(device),
        version: 0,
        wantedVersion: desiredVersion,
        isOutdated,
      };
      this.#delete(name);
      this.#entries.set(name, entry);
      this.#updateEntry(name, entry, known);
      return known;
    }
  }

  #updateEntry(name: string, entry: CacheEntry, known: DeviceAttributesSnapshot): void {
    const bytes = entryBytes + 2 * name.length + estimateSnapshotBytes(known);
    this.#addBytes(bytes - entry.bytes);
    [entry.known, entry.bytes] = [known, bytes];
    const bytesMax = this.#deps.findBytesMax();
    if (this.#bytes <= bytesMax) return;
    // Evict a little more than necessary, so that this loop runs rarely. Each iteration of a `Map` from its start has
    // to skip the entries that were deleted there, so evicting one at a time would be slow.
    for (const oldest of this.#entries.keys()) {
      if (this.#bytes <= bytesMax * (31 / 32)) break;
      this.#delete(oldest);
    }
  }

  #delete(name: string): void {
    this.#addBytes(-(this.#entries.get(name)?.bytes ?? 0));
    this.#entries.delete(name);
  }

  #clear(): void {
    this.#addBytes(-this.#bytes);
    this.#entries.clear();
  }

  #addBytes(bytes: number): void {
    this.#bytes += bytes;
    if (this.#deps.account !== undefined) this.#deps.account.bytes += bytes;
  }
}

function toConnectionKey(status: unknown): string {
  return `${String(readField(status, 'state'))} ${String(readField(status, 'node'))}`;
}
