import { findDurationMs } from '../../../config/units.js';
import { textToTime } from '../../../core/date-text.js';
import { reportTopic } from '../api/device-topic.js';
import { ClusterError, readField } from '../../../core/errors.js';
import { checkOptionNames, optionError } from '../../../core/option-checks.js';
import { matchesSegments, parsePattern, topicToSegments } from '../../../core/topic.js';
import type { DeviceHistoryOptions, DevicePoint, DeviceStatus, ReadDeviceHistory } from '../api.js';
import type { Streams } from '../../../state/streams/api.js';
import { nameToRef } from './device-name.js';
import { goodValues } from './good-values.js';
import { PeriodValues } from './period-values.js';

/** Where earlier reports are. */
export interface HistorySources {
  readonly streams: Streams;
  /** What stands before the topics of an edge. */
  readonly prefixOf: (edge: string) => string | undefined;
  /** Reads an ISO text; NaN if it is none. It depends on the time zone of the machine. */
  /** Reads the database that a bridge writes. Throws `not-found`. */
  readonly ofBridge: (bridge: string) => ReadDeviceHistory;
}

const pointsMax = 10_000;
const names: ReadonlySet<string> = new Set(['from', 'to', 'every', 'stream', 'bridge']);

/** Reads earlier reports of a device. Rejects with `too-large` instead of leaving points out. */
export async function readHistory(
  sources: HistorySources,
  { device: name, edge }: DeviceStatus,
  options: DeviceHistoryOptions,
  nowMs: number,
): Promise<readonly DevicePoint[]> {
  checkOptionNames(options, names, 'history');
  const { from, to, every, stream, bridge } = options;
  const toMs = toTime('to', to ?? nowMs + 1, nowMs);
  const fromMs = toTime('from', from ?? toMs - 3_600_000, nowMs);
  if (fromMs > toMs) throw optionError('from', 'give a time before the option to', from);
  const everyMs = every === undefined ? undefined : toDurationMs('every', every);
  const prefix = edge === undefined ? '' : (sources.prefixOf(edge) ?? '');
  const device = nameToRef(name);
  const topic = prefix + reportTopic({ ...device, id: device.id.slice(prefix.length) });
  const read = bridge === undefined ? readStream(sources.streams, stream, topic) : sources.ofBridge(bridge);
  const periods = new Map<number, Period>();
  for await (const { timeMs, properties } of read(device, { fromMs, toMs })) {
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

function readStream(streams: Streams, name: string | undefined, topics: string): ReadDeviceHistory {
  return async function* (_device, { fromMs, toMs }) {
    const stream = await streams.open(name ?? (await findStream(streams, topics)));
    // Reports that an edge kept arrive late, so the reading cannot end at the first one after the range.
    for await (const event of stream.read({ from: { time: Math.max(0, fromMs) }, topics, untilNow: true })) {
      const properties = readField(event.value, 'properties');
      const timeMs = Number(readField(event.value, 'timeMs') ?? event.timeMs);
      if (timeMs >= fromMs && timeMs < toMs && typeof properties === 'object') {
        yield { timeMs, properties: goodValues({ ...properties }, readField(event.value, 'quality')) };
      }
    }
  };
}

async function findStream(streams: Streams, topic: string): Promise<string> {
  const segments = topicToSegments(topic);
  const found = (await streams.list()).find(
    ({ definition }) =>
      definition.topics?.flatMap(parsePattern).some((pattern) => matchesSegments(pattern.segments, segments)) === true,
  );
  if (found !== undefined) return found.name;
  throw new ClusterError('not-found', `no stream records ${topic}: define one, or give the option stream or bridge`);
}

/** Milliseconds, or a text such as `5m`. Throws `invalid-options`. */
function toDurationMs(option: string, given: number | string): number {
  const durationMs = findDurationMs(String(given), 'ms') ?? 0;
  if (durationMs >= 1) return durationMs;
  throw optionError(option, 'give a duration, such as 30s, 5m, 2h or 7d', given);
}

function toTime(option: string, given: Date | number | string, nowMs: number): number {
  const agoMs = typeof given === 'string' ? findDurationMs(given.replace(/^-/, '')) : undefined;
  if (agoMs !== undefined) return nowMs - agoMs;
  const timeMs = typeof given === 'string' && /^\d{4}-/.test(given) ? (textToTime(given) ?? Number.NaN) : Number(given);
  if (Number.isFinite(timeMs)) return timeMs;
  throw optionError(option, 'give a time such as 2026-01-31T08:00Z, or a duration before now such as 2h', given);
}
