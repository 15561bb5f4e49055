/**
 * A history in an external database is written through the queue of a bridge. These are the messages that the history
 * itself puts into that queue, in addition to events from the bus. Sharing one queue keeps all changes of a device in
 * order.
 */
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { hasFields } from '../../../base/value-paths.ts';
import { entryKinds } from '../method-options.ts';
import { findName } from '../../devices/api/device-names.ts';
import type { HistoryEntry, HistoryPoint, HistoryValue } from '../api.ts';
import type { RecordedEvent, EventRows } from '../intake/history-intake.ts';
import { findStorable, isStorablePath, isStorableTime } from '../intake/reading-limits.ts';
import { findMeaning } from '../intake/topic-meaning.ts';
import type { Change } from './changes.ts';

/**
 * Topic for a list of points to write. No history subscribes to any topic in this file, so publishing to them on the
 * bus has no effect.
 */
export const writeTopic = '/scalebus/history/write';

/** Topic for the name of a device to remove. */
export const removeTopic = '/scalebus/history/remove';

/** Topic for an event that an edge has recorded, with the edge's timestamp. */
export const collectedTopic = '/scalebus/history/collected';

/**
 * Topic for `{ points, entries }` of one device that were set aside until its removal had finished, and that the
 * database then rejected. Such a message only enters the queue from the dead letters.
 */
export const heldTopic = '/scalebus/history/held';

/** Size of the cache from topics to message keys. */
const topicsMax = 100_000;

/** Reads a value on `collectedTopic`. Throws `invalid-value`. */
export function readCollected(message: unknown): RecordedEvent {
  const [topic, value, timeMs] = ['topic', 'value', 'timeMs'].map((name) => readField(message, name));
  return typeof topic === 'string' && typeof timeMs === 'number' ? { topic, value, timeMs } : throwInvalid();
}

/** Reads a value on `heldTopic`. Throws `invalid-value`. */
export function readHeld(message: unknown): EventRows {
  const [points, entries] = ['points', 'entries'].map((name) => readField(message, name));
  if (!Array.isArray(points) || !Array.isArray(entries)) return throwInvalid();
  return { points: points.map((point) => readPoint(point)), entries: entries.map((entry) => readEntry(entry)) };
}

/**
 * Parses a message on the write, remove or held topic, and returns `undefined` for any other topic. Throws
 * `invalid-value`, because a program can send anything to a bridge.
 */
export function findSentChange(topic: string, value: unknown): Change | undefined {
  if (topic === removeTopic) return { removed: findName(value) ?? throwInvalid() };
  if (topic === heldTopic) return readHeld(value);
  if (topic !== writeTopic) return undefined;
  return { points: Array.isArray(value) ? value.map((point) => readPoint(point)) : throwInvalid(), entries: [] };
}

/**
 * Creates the function that returns the key of a message, which is its device. The key is empty for a message without a
 * device, and for points of several devices, which an earlier release may have left in the queue.
 */
export function createKeyReader(): (event: { readonly topic: string; readonly value: unknown }) => string {
  const keyByTopic = new BoundedMap<string, string>(topicsMax);
  return ({ topic, value }) => {
    if (topic === removeTopic) return findName(value) ?? '';
    if (topic === writeTopic || topic === heldTopic) {
      const rows = topic === writeTopic ? value : ['points', 'entries'].flatMap((name) => readField(value, name));
      const devices = new Set(Array.isArray(rows) ? rows.map((row) => readField(row, 'device')) : []);
      const [device] = devices;
      return devices.size === 1 && typeof device === 'string' ? device : '';
    }
    const eventTopic = topic === collectedTopic ? readField(value, 'topic') : topic;
    if (typeof eventTopic !== 'string') return '';
    const key = keyByTopic.get(eventTopic) ?? findMeaning(eventTopic, undefined)?.device ?? '';
    keyByTopic.set(eventTopic, key);
    return key;
  };
}

function readPoint(point: unknown): HistoryPoint {
  const [device, timeMs, properties] = ['device', 'timeMs', 'properties'].map((name) => readField(point, name));
  if (typeof device !== 'string' || typeof timeMs !== 'number' || !isStorableTime(timeMs) || !hasFields(properties)) {
    return throwInvalid();
  }
  const pairs = Object.entries(properties).map(
    ([path, value]) => [isStorablePath(path) ? path : throwInvalid(), readValue(value)] as const,
  );
  return { device, timeMs, properties: Object.fromEntries(pairs) };
}

function readEntry(entry: unknown): HistoryEntry {
  const [device, timeMs, name] = ['device', 'timeMs', 'name'].map((field) => readField(entry, field));
  if (typeof device !== 'string' || typeof timeMs !== 'number' || !isStorableTime(timeMs) || typeof name !== 'string') {
    return throwInvalid();
  }
  const kind = entryKinds.find((one) => one === readField(entry, 'kind')) ?? throwInvalid();
  return { device, timeMs, kind, name, value: readField(entry, 'value') ?? null };
}

function readValue(value: unknown): HistoryValue {
  const isScalar =
    typeof value === 'number' || typeof value === 'string' || typeof value === 'boolean' || typeof value === 'bigint';
  return (isScalar ? findStorable(value) : undefined) ?? throwInvalid();
}

function throwInvalid(): never {
  throw new ClusterError('invalid-value', 'the message is not a change of a history');
}
