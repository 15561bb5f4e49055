/**
 * Implements `devices.history`. The past reports of a device can be in three places:
 *
 * - A stream whose definition matches the topic of the device's reports.
 * - The store of the feature `history`, called the recorded history here.
 * - A database that a bridge writes.
 *
 * Unless the caller chooses a stream or a bridge, the first two are combined.
 */
import type { Resolved } from '../../../config/field.ts';
import type { historyOptions } from '../api/device-options.ts';
import { reportTopic } from '../api/device-topic.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { findTenant, toOwnName } from '../../../base/tenant-names.ts';
import { matchesPattern, topicToSegments } from '../../../base/topic.ts';
import { hasFields } from '../../../base/value-paths.ts';
import type { DevicePoint, DeviceStatus, ReadDeviceHistory } from '../api.ts';
import type { StreamInfo, Streams } from '../../../state/streams/api.ts';
import type { RecordedHistory } from '../api/recorded-history.ts';
import { checkNotAborted } from './cluster-commands.ts';
import { nameToRef } from './device-name.ts';
import { goodValues } from './good-values.ts';
import { PeriodValues } from './period-values.ts';

/** The sources from which past reports can be read. */
export interface HistorySources {
  readonly streams: Streams;
  /** Returns the prefix of an edge's topics. */
  readonly prefixOf: (edge: string) => string | undefined;
  readonly loadRecorded: () => Promise<RecordedHistory>;
  /** Returns a reader for the database that a bridge writes. Throws `not-found`. */
  readonly ofBridge: (bridge: string) => ReadDeviceHistory;
}

const pointsMax = 10_000;

type HistoryRange = Resolved<typeof historyOptions>;

/** Reads past reports of a device. Rejects with `too-large` instead of omitting points. */
export async function readHistory(
  sources: HistorySources,
  { device: name, edge }: DeviceStatus,
  options: HistoryRange,
  nowMs: number,
): Promise<readonly DevicePoint[]> {
  const { from, to, everyMs, signal } = options;
  checkNotAborted(signal);
  const toMs = to?.(nowMs) ?? nowMs + 1;
  const fromMs = from?.(nowMs) ?? toMs - 3_600_000;
  if (fromMs > toMs) throw new ClusterError('invalid-options', 'option from: give a time before the option to');
  // An edge is a remote node or cluster that forwards to this one under a topic prefix, such as `/hall1`. Its device
  // `boiler/b1` is called `boiler/hall1/b1` here, but reports on `/hall1/device/boiler/b1/…`. So move the prefix from
  // the id to the topic.
  const prefix = edge === undefined ? '' : (sources.prefixOf(edge) ?? '');
  const device = nameToRef(name);
  const topic = prefix + reportTopic({ ...device, id: device.id.slice(prefix.length) });
  const read = await chooseReader(sources, options, device.product, topic);
  const periods = new Map<number, Period>();
  for await (const { timeMs, properties } of read(device, { fromMs, toMs })) {
    checkNotAborted(signal);
    // Without `every`, each report gets a key of its own.
    const key = everyMs === undefined ? periods.size : timeMs - (timeMs % everyMs);
    const period = periods.get(key) ?? { timeMs: everyMs === undefined ? timeMs : key, values: new PeriodValues() };
    if (periods.set(key, period).size > pointsMax) {
      throw new ClusterError(
        'too-large',
        `the history has more than ${pointsMax} points: give a shorter range or a longer every`,
      );
    }
    period.values.add(properties);
  }
  return Array.from(periods.values(), toPoint).toSorted((one, other) => one.timeMs - other.timeMs);
}

interface Period {
  readonly timeMs: number;
  readonly values: PeriodValues;
}

function toPoint({ timeMs, values }: Period): DevicePoint {
  return { timeMs, properties: values.toFields() };
}

async function chooseReader(
  { streams, ofBridge, loadRecorded }: HistorySources,
  { stream, bridge }: HistoryRange,
  product: string,
  topic: string,
): Promise<ReadDeviceHistory> {
  if (bridge !== undefined) return ofBridge(bridge);
  if (stream !== undefined) return readStream(streams, stream, topic);
  const tenant = findTenant(product);
  const candidateStreams = await listStreamsThatRecord(streams, topic);
  const findHistoryReader = async (): Promise<ReadDeviceHistory | undefined> =>
    (await loadRecorded()).findReader(product);
  if (!candidateStreams.some((info) => findTenant(info.name) === tenant && retainsHistory(info))) {
    return (await findHistoryReader()) ?? readStream(streams, chooseStream(candidateStreams, topic, tenant), topic);
  }
  // The stream may have deleted its oldest records, so the recorded history fills in the time before them.
  const name = chooseStream(candidateStreams, topic, tenant);
  const streamReader = readStream(streams, name, topic);
  // Each partition deletes its records independently, so the stream is complete only from the latest of their start
  // times.
  const partitions = candidateStreams.find((one) => one.name === name)?.partitions ?? [{ name }];
  return async function* (device, range) {
    const uncoveredUntilMs = Math.max(
      ...(await Promise.all(partitions.map((log) => findUncoveredUntilMs(streams, log.name)))),
    );
    const uncoveredRange = { fromMs: range.fromMs, toMs: Math.min(range.toMs, uncoveredUntilMs) };
    const historyReader = uncoveredRange.fromMs < uncoveredRange.toMs ? await findHistoryReader() : undefined;
    if (historyReader !== undefined) {
      yield* withoutTimes(historyReader(device, uncoveredRange), () => streamReader(device, uncoveredRange));
    }
    yield* streamReader(device, range);
  };
}

/**
 * Returns the time before which a stream may be missing reports: the millisecond after its oldest record, or `Infinity`
 * if it is empty.
 */
async function findUncoveredUntilMs(streams: Streams, name: string): Promise<number> {
  const stream = await streams.open(name);
  for await (const { timeMs } of stream.read({ from: { time: 0 }, untilNow: true })) return timeMs + 1;
  return Infinity;
}

/**
 * Omits the points whose time also occurs in `readOthers`. A report that arrived late has an old timestamp but a recent
 * position in the stream, so both sources would return it. `readOthers` is called only if there is a point to compare.
 */
async function* withoutTimes(
  points: AsyncIterable<DevicePoint>,
  readOthers: () => AsyncIterable<DevicePoint>,
): AsyncGenerator<DevicePoint, void> {
  let timesMs: Set<number> | undefined;
  for await (const point of points) {
    if (timesMs === undefined) {
      timesMs = new Set();
      for await (const { timeMs } of readOthers()) timesMs.add(timeMs);
    }
    if (!timesMs.has(point.timeMs)) yield point;
  }
}

function readStream(streams: Streams, name: string, topics: string): ReadDeviceHistory {
  return async function* (_device, { fromMs, toMs }) {
    const stream = await streams.open(name);
    // Reports that an edge has buffered arrive late, so reading cannot stop at the first record after the range.
    for await (const event of stream.read({ from: { time: Math.max(0, fromMs) }, topics, untilNow: true })) {
      const properties = readField(event.value, 'properties');
      const timeMs = Number(readField(event.value, 'timeMs') ?? event.timeMs);
      if (timeMs >= fromMs && timeMs < toMs && typeof properties === 'object') {
        yield {
          timeMs,
          // Omit the values whose quality is bad or stale.
          properties: goodValues(hasFields(properties) ? properties : {}, readField(event.value, 'quality')),
        };
      }
    }
  };
}

async function listStreamsThatRecord(streams: Streams, topic: string): Promise<readonly StreamInfo[]> {
  const segments = topicToSegments(topic);
  return (await streams.list()).filter(
    ({ name, definition: { topics = [] } }) =>
      !isHistoryStream(name) && topics.some((one) => matchesPattern(one, segments)),
  );
}

function chooseStream(recording: readonly StreamInfo[], topic: string, tenant: string | undefined): string {
  const tenantStreams = filterOrAll(recording, ({ name }) => findTenant(name) === tenant);
  const [found, ...others] = filterOrAll(tenantStreams, retainsHistory).map(({ name }) => name);
  if (found === undefined) {
    const remedy = 'enable the history, define a stream, or give the option stream or bridge';
    throw new ClusterError('not-found', `no stream records ${topic}: ${remedy}`);
  }
  if (others.length === 0) return found;
  // A tenant must not learn the names of the operator's streams.
  const all = findTenant(found) === tenant ? [found, ...others].toSorted().join(', ') : 'of the operator';
  throw new ClusterError('invalid-options', `the streams ${all} record ${topic}: choose one with the option stream`);
}

/** False for a stream that is a table of latest values or a queue, because neither retains past reports. */
function retainsHistory({ definition: { retention } }: StreamInfo): boolean {
  return retention?.eventsPerTopic !== 1 && retention?.untilAcknowledged !== true;
}

/**
 * True for a stream that the feature `history` uses as its own input buffer. It cannot be read as a history, because
 * its records are deleted once they are compacted.
 */
function isHistoryStream(name: string): boolean {
  return /^history\..+\.inbox$/.test(toOwnName(name));
}

/** Returns the items that pass a test, or all of them if none does. */
function filterOrAll<Item>(items: readonly Item[], isPreferred: (item: Item) => boolean): readonly Item[] {
  return items.some(isPreferred) ? items.filter(isPreferred) : items;
}
