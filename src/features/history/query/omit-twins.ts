/**
 * A hub and its edge can run the same rule, and the hub's history then collects the alarm changes of both. Two alarms
 * are *twins* if they have the same rule, key and device, and were raised on different sides at about the same time.
 * A timeline shows a change that both have made only once.
 *
 * Both are stored, because the conditions of the two rules may differ, and either entry can arrive hours after the other.
 */
import { readField } from '../../../base/errors.ts';
import { toJson } from '../../../base/plain-json.ts';
import { skewMsMax } from '../../devices/api/machine/report-order.ts';
import type { HistoryEntry } from '../api.ts';
import type { StoreEntryQuery } from '../history-store.ts';

interface AlarmChange {
  /** The device, rule and key. */
  readonly place: string;
  /** The edge that has recorded the change. Empty for a cluster that is no edge, which therefore sorts first. */
  readonly edge: string;
  readonly raisedMs: number;
  /** The `change` of the alarm, such as `raised`. */
  readonly kind: unknown;
  readonly isAcknowledgement: boolean;
  /** Who acknowledged the alarm. In a hub's copy of an edge's acknowledgement, it has the form `ann at hall1`. */
  readonly by: string;
  readonly entry: HistoryEntry;
}

/** An acknowledgement is copied to the other side only after an outage, so its twin is searched for this long. */
const copyDelayMsMax = 7 * 86_400_000;
/** Changes within this time are simultaneous. Clocks can differ by more, so beyond it the values are compared. */
const sameTimeMs = 5000;

/**
 * Removes the changes of an edge's alarms that a twin has made too. It finds the twins with `read`, so that the result
 * does not depend on where a page or a range ends. If the hub's acknowledgement is a copy of the edge's, it is shown at
 * the time of the original.
 */
export async function omitTwins(
  entries: readonly HistoryEntry[],
  read: (query: StoreEntryQuery) => AsyncIterable<readonly HistoryEntry[]>,
): Promise<readonly HistoryEntry[]> {
  const candidates = new Map<HistoryEntry, AlarmChange>();
  const buckets = new Map<string, AlarmChange[]>();
  const devices = new Set<string>();
  let [fromMs, toMs] = [Infinity, 0];
  for (const entry of entries) {
    const change = findChange(entry);
    if (change === undefined || (change.edge === '' && !change.by.includes(' at '))) continue;
    candidates.set(entry, change);
    devices.add(entry.device);
    const bucket = buckets.get(toBucket(change, 0)) ?? [];
    buckets.set(toBucket(change, 0), bucket);
    bucket.push(change);
    fromMs = Math.min(fromMs, Math.max(0, Math.floor(change.raisedMs) - skewMsMax));
    toMs = Math.max(toMs, entry.timeMs + 1 + (change.isAcknowledgement ? copyDelayMsMax : skewMsMax));
  }
  if (fromMs >= toMs) return entries;
  const omitted = new Set<AlarmChange | undefined>();
  const copies = new Map<HistoryEntry, HistoryEntry>();
  const query = { fromMs, toMs, devices: [...devices].toSorted(), kinds: ['alarm'], name: undefined } as const;
  for await (const others of read(query)) {
    for (const other of others.flatMap((entry) => findChange(entry) ?? [])) {
      const near = [-1, 0, 1].flatMap((offset) => buckets.get(toBucket(other, offset)) ?? []);
      for (const change of near) {
        if (isCopy(other, change)) copies.set(change.entry, { ...other.entry, timeMs: change.entry.timeMs });
        if (isCopy(change, other) || replaces(other, change)) omitted.add(change);
      }
    }
  }
  return entries.flatMap((entry) => copies.get(entry) ?? (omitted.has(candidates.get(entry)) ? [] : entry));
}

/** Twins are in the same bucket, or in adjacent ones. */
function toBucket({ place, raisedMs }: AlarmChange, offset: number): string {
  return `${Math.floor(raisedMs / skewMsMax) + offset} ${place}`;
}

function replaces(other: AlarmChange, change: AlarmChange): boolean {
  const raisesApartMs = Math.abs(other.raisedMs - change.raisedMs);
  if (other.edge >= change.edge || other.kind !== change.kind || raisesApartMs > skewMsMax) return false;
  if (change.isAcknowledgement) return true;
  const apartMs = Math.abs(other.entry.timeMs - change.entry.timeMs);
  const haveEqual = (read: (note: unknown) => unknown): boolean =>
    toJson(read(other.entry.value) ?? null) === toJson(read(change.entry.value) ?? null);
  const isSameRaise = raisesApartMs <= sameTimeMs || haveEqual(readValuesAtRaise);
  const hasSameCause = (): boolean => change.kind === 'raised' || haveEqual((note) => readField(note, 'value'));
  return isSameRaise && (apartMs <= sameTimeMs || (apartMs <= skewMsMax && hasSameCause()));
}

function readValuesAtRaise(note: unknown): unknown {
  const readings = readField(note, 'readings');
  return Array.isArray(readings) ? readings.map((reading) => readField(reading, 'value')) : undefined;
}

/** Whether `copy` is the later copy of an acknowledgement. An edge's wrong clock must not put it before the raise. */
function isCopy(copy: AlarmChange, original: AlarmChange): boolean {
  const { timeMs } = original.entry;
  const isInOrder = copy.raisedMs < timeMs && timeMs < copy.entry.timeMs;
  return (
    original.isAcknowledgement && replaces(copy, original) && copy.by.endsWith(` at ${original.edge}`) && isInOrder
  );
}

function findChange(entry: HistoryEntry): AlarmChange | undefined {
  const { kind, device, name, value } = entry;
  if (kind !== 'alarm' || device === '') return undefined;
  const [key, edge = '', raisedMs, change] = ['key', 'edge', 'raisedMs', 'change'].map((one) => readField(value, one));
  if (typeof key !== 'string' || typeof edge !== 'string' || typeof raisedMs !== 'number') return undefined;
  const isAcknowledgement = change === 'seen';
  const by = isAcknowledgement ? readField(value, 'by') : undefined;
  return {
    place: `${device}\n${name}\n${key}`,
    edge,
    raisedMs,
    kind: change,
    isAcknowledgement,
    by: typeof by === 'string' ? by : '',
    entry,
  };
}
