import { ColumnsBuilder } from '../blocks/columns.ts';
import type { HistoryEntry, HistoryPoint } from '../api.ts';
import { dayOf, type HistoryGap, joinGaps } from './machine/manifest.ts';
import { weighEntry } from './shapes.ts';
import { inboxBytesPerBufferByte } from './store-sizes.ts';

/** The unflushed data of one day. */
export interface FreshDay {
  readonly readings: Map<string, ColumnsBuilder>;
  /** Entries by device, in arrival order. */
  readonly entries: Map<string, HistoryEntry[]>;
}

/**
 * Number of readings that triggers a flush in a small fleet, long before memory is full. A new leader must read all
 * unflushed data again.
 */
const flushReadingsMin = 1_000_000;
/**
 * Average readings per block (the data of one device and day) that a large fleet must reach before a flush. With fewer,
 * names and headers would be most of what is stored.
 */
const readingsPerBlock = 48;
/** Limits that force a flush, because each of these collections is sorted without yielding. */
const blockReadingsMax = 100_000;
const blockPropertiesMax = 10_000;
const entriesMax = 20_000;
/** Maximum time for which data stays unflushed. */
const ageMaxMs = 3_600_000;
/**
 * Data with at least `quietFlushReadingsMin` readings is flushed after this long without a new record, as at the end of
 * an import.
 */
const quietMs = 30_000;
const quietFlushReadingsMin = 50_000;
/** Number of removed devices that forces a flush. */
const removalsMax = 10_000;

/**
 * The in-memory buffer (memtable) of an embedded history. It holds what the leader has read from the inbox, the stream
 * of incoming reports, until a flush writes it to disk as tables. Queries read it too. Its content is readings, which
 * are the values of device properties, and entries, which are events, commands, connects and alarms.
 */
export class FreshData {
  readonly days: Map<number, FreshDay> = new Map();
  /** Devices that were removed. All of their data that is older than this buffer is void. */
  readonly removed: Set<string> = new Set();
  /** Time ranges for which data is missing. */
  gaps: readonly HistoryGap[] = [];
  #heapBytes = 0;
  #readings = 0;
  #entries = 0;
  #blocks = 0;
  #hasLargeBlock = false;
  /** Monotonic time of the first record, or `undefined` while the buffer is empty. */
  #firstAtMs: number | undefined;
  #lastAtMs = 0;
  /** Size of the inbox records in this buffer. The inbox cannot delete them until the buffer is flushed. */
  #inboxBytes = 0;

  get heapBytes(): number {
    return this.#heapBytes;
  }

  get isEmpty(): boolean {
    return this.#firstAtMs === undefined;
  }

  /** Registers that `bytes` of inbox records were read at the monotonic time `nowMs`. */
  trackRecords(nowMs: number, bytes: number): void {
    this.#firstAtMs ??= nowMs;
    this.#lastAtMs = nowMs;
    this.#inboxBytes += bytes;
  }

  /** Returns the number of readings added. */
  addPoint({ device, timeMs, properties }: HistoryPoint): number {
    const { readings } = this.#dayAt(timeMs);
    let builder = readings.get(device);
    if (builder === undefined) {
      readings.set(device, (builder = new ColumnsBuilder()));
      this.#blocks += 1;
      this.#heapBytes += builder.heapBytes + 100 + device.length;
    }
    const { heapBytes, readings: readingsBefore } = builder;
    builder.add(timeMs, properties);
    this.#heapBytes += builder.heapBytes - heapBytes;
    this.#readings += builder.readings - readingsBefore;
    if (builder.readings >= blockReadingsMax || builder.properties >= blockPropertiesMax) this.#hasLargeBlock = true;
    return builder.readings - readingsBefore;
  }

  addEntry(entry: HistoryEntry): void {
    const { entries } = this.#dayAt(entry.timeMs);
    const deviceEntries = entries.get(entry.device);
    if (deviceEntries === undefined) entries.set(entry.device, [entry]);
    else deviceEntries.push(entry);
    this.#entries += 1;
    this.#heapBytes += 4 * weighEntry(entry);
  }

  addGap(gap: HistoryGap): void {
    this.gaps = joinGaps([...this.gaps, gap]);
  }

  remove(device: string): void {
    this.removed.add(device);
    for (const { readings, entries } of this.days.values()) {
      readings.delete(device);
      entries.delete(device);
    }
  }

  has(device: string): boolean {
    return [...this.days.values()].some(({ readings, entries }) => readings.has(device) || entries.has(device));
  }

  /** Whether there are readings for any day in [`firstDay`, `endDay`). */
  hasReadings(firstDay: number, endDay: number): boolean {
    for (const [day, { readings }] of this.days) if (day >= firstDay && day < endDay && readings.size > 0) return true;
    return false;
  }

  /** Whether the buffer must be flushed before it takes more records. */
  isFull(heapBytesMax: number): boolean {
    if (this.#heapBytes >= heapBytesMax || this.#hasLargeBlock) return true;
    if (this.#inboxBytes >= inboxBytesPerBufferByte * heapBytesMax) return true;
    if (this.#entries >= entriesMax || this.removed.size >= removalsMax) return true;
    return this.#readings >= Math.max(flushReadingsMin, readingsPerBlock * this.#blocks);
  }

  /** Whether the buffer should be flushed even though it is not full. */
  isFlushDue(nowMs: number): boolean {
    if (this.#firstAtMs === undefined) return false;
    if (nowMs - this.#firstAtMs >= ageMaxMs) return true;
    return this.#readings >= quietFlushReadingsMin && nowMs - this.#lastAtMs >= quietMs;
  }

  #dayAt(timeMs: number): FreshDay {
    const day = dayOf(timeMs);
    let found = this.days.get(day);
    if (found === undefined) {
      this.days.set(day, (found = { readings: new Map(), entries: new Map() }));
      this.#heapBytes += 500;
    }
    return found;
  }
}
