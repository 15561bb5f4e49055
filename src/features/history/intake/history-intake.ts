/**
 * Converts the bus events of devices to the rows that a history stores, for both the embedded store and external
 * databases. There are two kinds of rows. A point has the property values (readings) of one device at one time. An
 * entry is an item in a device's timeline: an event, a command, a connection change or an alarm change.
 */
import { isDate, isStringLike } from '../../../base/data.ts';
import { readField } from '../../../base/errors.ts';
import { findIsoTimeMs, withoutZoneName } from '../../../base/time/epoch.ts';
import { hasFields } from '../../../base/value-paths.ts';
import { goodValues } from '../../devices/api/device-names.ts';
import type { HistoryEntry, HistoryEntryKind, HistoryPoint } from '../api.ts';
import { flattenReadings, isFlat } from './flatten-readings.ts';
import type { TimestampAssigner } from './own-times.ts';
import {
  findStorableJson,
  isStorablePath,
  isStorableTime,
  isTooHeavy,
  readingLimits,
  tooHeavyMessage,
} from './reading-limits.ts';
import { findMeaning, type TopicMeaning } from './topic-meaning.ts';
import { findDevicePoints } from './written-points.ts';

/** An event on one of `historyTopics`. */
export interface RecordedEvent {
  readonly topic: string;
  readonly value: unknown;
  /** When the event was recorded. Used if the value has no time of its own. */
  readonly timeMs: number;
  /** Identifies the record. Set by a reader that may process the same record again. */
  readonly recordId?: string;
}

/** The rows that a history stores for an event. */
export interface EventRows {
  readonly points: readonly HistoryPoint[];
  readonly entries: readonly HistoryEntry[];
}

/** Selects the events that an intake accepts, and is notified of the data that it drops. */
export interface IntakeOptions {
  readonly tenant: string | undefined;
  /** The name of this cluster at its hub, if it is an edge. */
  readonly edge?: string | undefined;
  /**
   * Returns false for a product that belongs to another history. It gets the product's cluster-wide name.
   * @defaultValue all
   */
  readonly hasProduct?: ((product: string) => boolean) | undefined;
  /** Returns true if the store will immediately delete a report or an entry with this time. @defaultValue never */
  readonly isTooOld?: ((kind: 'report' | HistoryEntryKind, timeMs: number, recordedMs: number) => boolean) | undefined;
  /** Called with the number of readings or entries that cannot be stored in full, and the reason for the first one. */
  readonly onDrop: (topic: string, count: number, reason: string) => void;
}

const emptyList: readonly never[] = [];
const noRows: EventRows = { points: emptyList, entries: emptyList };
/** Size at which the cache of parsed topics is cleared. */
const parsedTopicsMax = 100_000;
const burstTooLongReason =
  'it replaces an earlier one: more than one in a millisecond have come for too long, so give each its own timeMs';
const tooOldReason = 'its timeMs is older than all that the history keeps: give milliseconds, and check the clock';

/**
 * Converts events to points and entries. An event with its own time always gives the same result, so storing a
 * duplicate changes nothing.
 */
export class HistoryIntake {
  readonly #options: IntakeOptions;
  readonly #parsedTopics = new Map<string, TopicMeaning>();

  constructor(options: IntakeOptions) {
    this.#options = options;
  }

  /**
   * Converts an event, whose value may be anything that the bus can carry. If the event has no timestamp,
   * `timeAssigner` assigns one that does not collide with earlier events. `hasDevice` returns false for a device that
   * another partition of the history stores, whose events are skipped.
   */
  eventToRows(
    event: RecordedEvent,
    timeAssigner?: TimestampAssigner,
    hasDevice?: (device: string) => boolean,
  ): EventRows {
    const { topic, value } = event;
    const meaning = this.#parsedTopics.get(topic) ?? this.#parseAndCacheTopic(topic);
    if (meaning === undefined) return this.#drop(topic, 'its topic names no device of this history');
    if (this.#belongsToOtherHistory(meaning) || hasDevice?.(meaning.device) === false) return noRows;
    if (!hasFields(value)) return this.#drop(topic, 'its value is not an object');
    const { kind, device } = meaning;
    if (kind === 'points') return this.#convertPoints(topic, device, value['points']);
    const reportedTime = value['timeMs'] ?? undefined;
    const timeMs = toTimeMs(reportedTime ?? event.timeMs);
    if (!isStorableTime(timeMs)) return this.#drop(topic, 'its timeMs is not a time between 1970 and 2200');
    this.#reportIfTooOld(event, kind, timeMs);
    const rows =
      kind === 'report'
        ? this.#convertReport(topic, device, timeMs, value)
        : this.#convertEntry(topic, { ...meaning, kind }, timeMs, value);
    return reportedTime === undefined && timeAssigner !== undefined
      ? this.#assignTime(rows, event, timeAssigner)
      : rows;
  }

  #belongsToOtherHistory({ product }: TopicMeaning): boolean {
    return product !== '' && this.#options.hasProduct?.(product) === false;
  }

  /**
   * Notifies `onDrop` of data that is older than the retention. The data is still passed to the store, because it may
   * only look too old: the clock of the node that recorded it may be ahead.
   */
  #reportIfTooOld(event: RecordedEvent, kind: 'report' | HistoryEntryKind, timeMs: number): void {
    if (this.#options.isTooOld?.(kind, timeMs, event.timeMs) === true) {
      this.#options.onDrop(event.topic, 1, tooOldReason);
    }
  }

  #assignTime(
    { points, entries }: EventRows,
    { topic, recordId }: RecordedEvent,
    timeAssigner: TimestampAssigner,
  ): EventRows {
    const first = points[0] ?? entries[0];
    if (first === undefined) return noRows;
    // Times must be unique within each series. A series is one property of a device, or all its entries of one kind,
    // which thereby keep their order. The series name starts with the length of the device name, and uses `.` before a
    // property and `!` before a kind, so that two different series never get the same name.
    const names = 'kind' in first ? [`!${first.kind}`] : Object.keys(first.properties).map((path) => `.${path}`);
    const series = names.map((name) => `${first.device.length} ${first.device}${name}`);
    const { timeMs, isUnique: isFree } = timeAssigner.assign(series, first.timeMs, recordId);
    if (!isFree) this.#options.onDrop(topic, series.length, burstTooLongReason);
    return {
      points: points.map(({ device, properties }) => ({ device, timeMs, properties })),
      entries: entries.map((entry) => ({ ...entry, timeMs })),
    };
  }

  #convertEntry(
    topic: string,
    meaning: TopicMeaning & { readonly kind: HistoryEntryKind },
    timeMs: number,
    value: Readonly<Record<string, unknown>>,
  ): EventRows {
    const { kind, device } = meaning;
    // A hub that has sent a command through its directory has its own entry, and collects that of the edge too.
    const { onlyAt } = value;
    if (kind === 'command' && onlyAt !== undefined && onlyAt !== this.#options.edge) return noRows;
    const name = kind === 'command' || kind === 'alarm' ? value['name'] : meaning.name;
    if (typeof name !== 'string' || !isStorablePath(name)) {
      return this.#drop(topic, `its name is not a string of 1 to ${readingLimits.pathLengthMax} characters`);
    }
    const stored = toEntryValue(extractEntryValue(kind, value), kind !== 'event');
    if (stored.isTruncated) {
      this.#drop(topic, `its value has more than ${readingLimits.textBytesMax} bytes, and is omitted`);
    }
    return { points: emptyList, entries: [{ device, timeMs, kind, name, value: stored.value }] };
  }

  #convertReport(topic: string, device: string, timeMs: number, report: Readonly<Record<string, unknown>>): EventRows {
    const reported = report['properties'];
    if (!hasFields(reported)) return this.#drop(topic, 'its value has no object `properties`');
    const { quality } = report;
    if (!hasFields(quality) && isFlat(reported)) {
      return { points: [{ device, timeMs, properties: reported }], entries: emptyList };
    }
    if (isTooHeavy(reported)) return this.#drop(topic, tooHeavyMessage);
    // A report's `quality` can mark single values as bad or stale. Only the other values are stored.
    const { properties, count, dropped, dropReason: why } = flattenReadings(goodValues(reported, quality));
    if (why !== undefined) this.#options.onDrop(topic, dropped, why);
    return count === 0 ? noRows : { points: [{ device, timeMs, properties }], entries: emptyList };
  }

  #convertPoints(topic: string, device: string, rawPoints: unknown): EventRows {
    const points = findDevicePoints(device, rawPoints);
    if (points !== undefined) return { points, entries: emptyList };
    this.#options.onDrop(
      topic,
      Array.isArray(rawPoints) ? rawPoints.length : 1,
      'its value has no list of valid points, or too many',
    );
    return noRows;
  }

  #parseAndCacheTopic(topic: string): TopicMeaning | undefined {
    const meaning = findMeaning(topic, this.#options.tenant);
    if (this.#parsedTopics.size >= parsedTopicsMax) this.#parsedTopics.clear();
    if (meaning !== undefined) this.#parsedTopics.set(topic, meaning);
    return meaning;
  }

  #drop(topic: string, reason: string): EventRows {
    this.#options.onDrop(topic, 1, reason);
    return noRows;
  }
}

/** Parses a time in any of the forms that a rule can produce. Returns NaN for anything else. */
function toTimeMs(time: unknown): number {
  if (typeof time === 'number') return Math.floor(time);
  if (isStringLike(time)) return toTimeMs(time.toJSON());
  if (typeof time === 'string') return findIsoTimeMs(withoutZoneName(time)) ?? Number.NaN;
  const isNumeric = typeof time === 'bigint' || (typeof time === 'object' && time !== null && isDate(time));
  return isNumeric ? Number(time) : Number.NaN;
}

function extractEntryValue(kind: HistoryEntryKind, value: Readonly<Record<string, unknown>>): unknown {
  if (kind === 'event') return value['data'];
  if (kind !== 'connection') return value['value'];
  const [node, clientId, remote, reason] = ['node', 'clientId', 'remote', 'reason'].map((name) =>
    readField(value, name),
  );
  return { node, clientId, remote, reason };
}

/** The value of an entry, as it is passed to stores. */
interface EntryValue {
  /** A JSON value. Long integers are strings. */
  readonly value: unknown;
  /** True if the value was too large, and some or all of it is omitted. */
  readonly isTruncated: boolean;
}

/** The fields of commands and alarms that come from outside, and can be of any size. */
const unboundedFields: ReadonlySet<string> = new Set(['input', 'output', 'value']);

/**
 * Replaces a value that is too large by `{ omitted: true }`. With `keepsMetadata`, the fields other than
 * `unboundedFields` are kept, because they say who did what.
 */
function toEntryValue(original: unknown, keepsMetadata: boolean): EntryValue {
  const text = findStorableJson(original);
  if (text !== undefined) return { value: JSON.parse(text), isTruncated: false };
  const fields = keepsMetadata && hasFields(original) ? original : {};
  // More fields than this cannot fit within the limit.
  const names = Object.keys(fields).slice(0, readingLimits.textBytesMax / 4);
  const metadata = names.filter((name) => !unboundedFields.has(name)).map((name) => [name, fields[name]]);
  const metadataJson = findStorableJson({ ...Object.fromEntries(metadata), omitted: true });
  return { value: metadataJson === undefined ? { omitted: true } : JSON.parse(metadataJson), isTruncated: true };
}
