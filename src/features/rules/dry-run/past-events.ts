import type { InvokeOptions } from '../../../cluster/rpc/api.ts';
import type { CancelToken } from '../../../base/cancel.ts';
import { ClusterError } from '../../../base/errors.ts';
import { estimateMutableBytes } from '../../../base/heap-bytes.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import { toClusterName, stripTenantPrefixes } from '../../../base/tenant-names.ts';
import { TimerQueue } from '../../../base/time/timer-queue.ts';
import { matchesPattern, type TopicPattern, topicSegment } from '../../../base/topic.ts';
import { hasFields } from '../../../base/value-paths.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { callWire, follow, nodesOf } from '../../../host/operations/call-nodes.ts';
import { eachPage } from '../../../host/operations/paging.ts';
import type { DeviceInfo } from '../../devices/api.ts';
import { readCompleteInfo } from '../../devices/api/device-attributes.ts';
import { nameToRef, toName } from '../../devices/api/device-names.ts';
import { productsOf } from '../../devices/api/node-products.ts';
import type { HistoryCompleteness, HistoryEntry, HistoryPoint } from '../../history/api.ts';
import { historyService, historyWires, nestReadings, queryTimeoutMs } from '../../history/api/past-events.ts';
import {
  findDeviceSegments,
  findProducts,
  findVisibleDevice,
  type VisibleDevice,
} from '../attributes/device-topics.ts';
import { reportEnd } from '../attributes/attribute-names.ts';
import { type DeviceAttributesSnapshot, toAttributesSnapshot } from '../attributes/known-device.ts';
import { dayMs } from '../machine/window-calendar.ts';
import type { PastRequest } from './past-results.ts';

/** A device of the history, with its current entry in the directory. */
export interface PastDevice extends VisibleDevice {
  /** Cluster-wide name of the device, which includes its tenant. */
  readonly name: string;
  readonly reportTopic: string;
  /** The device in the form from which expressions read its attributes. */
  readonly known: DeviceAttributesSnapshot;
  readonly labels: Readonly<Record<string, string>>;
}

/** A stored report or event, restored to the form that it had on the bus. */
export interface PastEvent {
  readonly device: PastDevice;
  readonly timeMs: number;
  readonly topic: string;
  readonly value: unknown;
}

/** Selects which part of the history is read. */
export interface PastSelection extends Pick<PastRequest, 'scope' | 'tenant' | 'devices'> {
  readonly patterns: readonly TopicPattern[];
  /** True if a rule reads the attributes or labels of devices, which are then fetched from the directory. */
  readonly needsAttributes: boolean;
  readonly cancel: CancelToken;
  /** Maximum size of the events that are in memory at one time. */
  readonly bytesMax: number;
  /** Adds a note to the result of the run. */
  readonly addNote: (text: string) => void;
}

/** A point is a stored report. An entry is a stored event, connect or disconnect, and only an entry has a `kind`. */
type Stored = HistoryPoint | HistoryEntry;
type Kind = 'report' | 'event' | 'connection';

/** A sequence of stored events of one device in time order. `at` is the index of the next one to merge. */
interface SortedSequence {
  readonly name: string;
  readonly items: Stored[];
  at: number;
}

/** Maximum number of concurrent reads of the device directory. */
const concurrentReadsMax = 64;

/** Returns the kinds of stored events whose topics can match a pattern. */
export function findKinds(pattern: TopicPattern): readonly Kind[] {
  const device = findDeviceSegments(pattern);
  const matches = (...end: string[]): boolean =>
    device !== undefined && matchesPattern(pattern.text, [...device, ...end]);
  return [
    ...(matches('message', 'property', 'report') ? (['report'] as const) : []),
    ...(matches('message', 'event', pattern.segments.at(-1) ?? '') ? (['event'] as const) : []),
    ...(matches('online') || matches('offline') ? (['connection'] as const) : []),
  ];
}

/**
 * Returns the options for a call to the history service, preferring the instance on this node. Throws `not-found` if no
 * node has the service.
 */
export function toHistoryOptions({ rpc, name }: HostNode, cancel: CancelToken): InvokeOptions {
  const nodes = nodesOf(rpc, historyService);
  if (nodes.length === 0) throw new ClusterError('not-found', historyService.absent.text, { ran: false });
  return nodes.includes(name) ? { cancel, node: name } : { cancel };
}

/**
 * Reads the stored reports and events of devices from the history in time order, so that `PastRunner` can replay them
 * through a rule. The history is sorted by device, so this class loads one time range at a time, and merges the sorted
 * sequences (`SortedSequence`) of its devices.
 */
export class PastEvents {
  readonly #node: HostNode;
  readonly #selection: PastSelection;
  readonly #kinds: ReadonlySet<Kind>;
  readonly #filters: readonly { readonly product?: string; readonly devices?: readonly string[] }[];
  /** Devices seen so far, by name. The value is undefined for a device that the rule cannot see. */
  readonly #devices = new Map<string, PastDevice | undefined>();
  /** Estimated heap size of the cached devices. */
  bytes = 0;

  constructor(node: HostNode, selection: PastSelection) {
    const { patterns, tenant, devices } = selection;
    this.#node = node;
    this.#selection = selection;
    this.#kinds = new Set(patterns.flatMap(findKinds));
    const products = findProducts(patterns)?.map((product) => ({ product: toClusterName(tenant, product) }));
    const named = devices?.map((device) => toClusterName(tenant, toName(device)));
    // An empty filter selects all devices.
    this.#filters = named === undefined ? (products ?? [{}]) : [{ devices: named }];
  }

  /**
   * Yields the events of consecutive time ranges. The length of a range adapts to what fits into memory. Ranges are
   * whole days where those fit, because the history stores data by day.
   */
  async *read(fromMs: number, toMs: number): AsyncGenerator<{ events: Iterable<PastEvent>; endMs: number }> {
    let spanMs = dayMs;
    for (let startMs = fromMs; startMs < toMs;) {
      const endMs = Math.min(toMs, startMs - (startMs % spanMs) + spanMs);
      const { sequences, bytes } = await this.#readRange(startMs, endMs);
      if (bytes > this.#selection.bytesMax) {
        if (spanMs === 1) {
          throw new ClusterError('too-large', 'the reports of one moment are too many: choose some devices');
        }
        spanMs = Math.ceil(spanMs / 4);
        continue;
      }
      await this.#loadDevices(sequences);
      yield { events: this.#merge(sequences), endMs };
      if (bytes < this.#selection.bytesMax / 4 && endMs - startMs === spanMs) spanMs *= 2;
      startMs = endMs;
    }
  }

  /** Loads a time range. Stops early, with an incomplete result, once `bytes` exceeds the limit. */
  async #readRange(
    from: number,
    to: number,
  ): Promise<{ readonly sequences: readonly SortedSequence[]; readonly bytes: number }> {
    const { bytesMax, tenant, addNote: note } = this.#selection;
    const sequences: SortedSequence[] = [];
    let bytes = 0;
    for await (const { items, notes = [] } of this.#eachBatch(from, to)) {
      for (const text of notes) note(tenant === undefined ? text : stripTenantPrefixes(tenant, text));
      let sequence = sequences.at(-1);
      for (const item of items) {
        if (sequence?.name !== item.device || item.timeMs < (sequence.items.at(-1)?.timeMs ?? 0)) {
          sequences.push((sequence = { name: item.device, items: [], at: 0 }));
          bytes += 200;
        }
        sequence.items.push(item);
        bytes += 'kind' in item ? estimateMutableBytes(item, bytesMax, true) : estimatePointBytes(item);
      }
      if (bytes > bytesMax) break;
    }
    return { sequences, bytes };
  }

  /** Yields events and connects before reports, because a report with the same timestamp as a connect came after it. */
  async *#eachBatch(from: number, to: number): AsyncGenerator<HistoryCompleteness & { items: readonly Stored[] }> {
    const { scope, tenant, cancel } = this.#selection;
    const { rpc } = this.#node;
    const options = toHistoryOptions(this.#node, cancel);
    const kinds = (['event', 'connection'] as const).filter((kind) => this.#kinds.has(kind));
    for (const filter of this.#filters) {
      const query = { ...filter, from, to, ...withoutUndefined({ scope, tenant }) };
      const readPage = (after?: string) =>
        callWire(
          rpc,
          historyWires.entries,
          { ...query, kinds, limit: 5000, ...withoutUndefined({ after }) },
          { ...options, timeoutMs: queryTimeoutMs },
        );
      if (kinds.length > 0) yield* eachPage(readPage);
      if (this.#kinds.has('report')) yield* follow(rpc, historyWires.read, query, options);
    }
  }

  /** Caches the devices of these sequences that have not been seen yet. */
  async #loadDevices(sequences: readonly SortedSequence[]): Promise<void> {
    const { tenant, needsAttributes: needsFacts, cancel } = this.#selection;
    const names = [...new Set(sequences.map(({ name }) => name))].filter((name) => !this.#devices.has(name));
    const loadDevice = async (name: string): Promise<void> => {
      // An id with a slash belongs to a device behind an edge (a remote site), and begins with the prefix of that edge.
      // Its topics can only be built from its directory entry, which names the edge, so the directory is always read.
      const mustRead = needsFacts || nameToRef(name).id.includes('/');
      const info: DeviceInfo = mustRead
        ? await readCompleteInfo(this.#node, name)
        : { device: name, state: 'unknown', registered: false };
      const visible = findVisibleDevice(this.#node, tenant, info);
      const device = visible && {
        ...visible,
        name,
        reportTopic: visible.root + reportEnd,
        known: toAttributesSnapshot(
          { ...info, model: productsOf(this.#node).find(nameToRef(name).product)?.model },
          undefined,
        ),
        labels: info.labels ?? {},
      };
      this.#devices.set(name, device);
      this.bytes += estimateMutableBytes(device, Infinity, true);
    };
    for (let at = 0; at < names.length; at += concurrentReadsMax) {
      if (cancel.cancelled) throw new ClusterError('cancelled', 'nobody waits for the devices');
      await Promise.all(names.slice(at, at + concurrentReadsMax).map(loadDevice));
    }
  }

  /** Merges the sequences in time order. `TimerQueue` serves as a priority queue by timestamp. */
  *#merge(sequences: readonly SortedSequence[]): Generator<PastEvent> {
    const queue = new TimerQueue<readonly [SortedSequence, PastDevice]>();
    for (const sequence of sequences) {
      const device = this.#devices.get(sequence.name);
      if (device !== undefined) queue.add(sequence.items[0]?.timeMs ?? 0, [sequence, device]);
    }
    for (let next = queue.take(); next !== undefined; next = queue.take()) {
      const { 0: sequence, 1: device } = next;
      const item = sequence.items[sequence.at];
      sequence.at += 1;
      const following = sequence.items[sequence.at];
      if (following !== undefined) queue.add(following.timeMs, next);
      if (item !== undefined) yield 'kind' in item ? entryToEvent(device, item) : pointToEvent(device, item);
    }
  }
}

function estimatePointBytes({ properties }: HistoryPoint): number {
  let bytes = 120;
  for (const path in properties) {
    const value = properties[path];
    bytes += typeof value === 'string' ? 48 + 2 * value.length : 32;
  }
  return bytes;
}

function pointToEvent(device: PastDevice, { timeMs, properties: readings }: HistoryPoint): PastEvent {
  const properties = isPlain(readings) ? readings : nestReadings(readings);
  const value = { product: device.product, device: device.id, timeMs, properties };
  return { device, timeMs, topic: device.reportTopic, value };
}

/** True if the readings are already in the form of a report, as most are, and need no `nestReadings`. */
function isPlain(readings: HistoryPoint['properties']): boolean {
  for (const path in readings) {
    const value = readings[path];
    const needsConversion = typeof value === 'string' ? value.startsWith('[') : typeof value === 'bigint';
    if (needsConversion || path.includes('.') || path.includes('\\')) return false;
  }
  return true;
}

function entryToEvent(device: PastDevice, { timeMs, kind, name, value }: HistoryEntry): PastEvent {
  const fieldsOfKind = kind === 'event' ? { event: name, data: value } : hasFields(value) && value;
  const topic = kind === 'event' ? `${device.root}/message/event/${topicSegment(name)}` : `${device.root}/${name}`;
  return { device, timeMs, topic, value: { product: device.product, device: device.id, timeMs, ...fieldsOfKind } };
}
