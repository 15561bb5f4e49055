/**
 * Reads the current values that the cluster has stored for the topics of a rule, and converts them to events. A rule
 * that has just started evaluates its alarm on them, so a boiler that is already too hot raises an alarm without a new
 * report.
 *
 * Each topic is returned as a `PresentTopic`. Its `read` returns the current value (`whole`), and the events from which
 * that value is merged, newest first (`parts`). Only the latest values of a device can come from several events.
 */
import { busRootOf, findTenant, mqttRootOf, toClusterName, toOwnName } from '../../../base/tenant-names.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import {
  matchesPattern,
  parsePattern,
  segmentToText,
  type TopicPattern,
  topicToSegments,
} from '../../../base/topic.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { callWire, nodesOf } from '../../../host/operations/call-nodes.ts';
import { findBusTopic } from '../../../io/mqtt/machine/topic-map.ts';
import { eachRetained } from '../../broker/api/each-retained.ts';
import {
  eachPageOfDevices,
  findOwnRow,
  hasDirectory,
  readLatest,
  stateTopic,
} from '../../devices/api/device-attributes.ts';
import { nameToRef, refToName } from '../../devices/api/device-names.ts';
import { reportTopic } from '../../devices/api/device-topic.ts';
import {
  isOlderValue,
  type OrderedValues,
  orderHeader,
  orderToHeader,
} from '../../devices/api/machine/report-order.ts';
import { productsOf } from '../../devices/api/node-products.ts';
import type { DeviceInfo } from '../../devices/api.ts';
import { catchingUpWire, edgesService, edgeStateTopic, listEdgesWire, toStateEvent } from '../../edge/api/edge-info.ts';
import { toAttributesSnapshot } from '../attributes/known-device.ts';
import type { PresentConnection, PresentEvent, PresentTopic, PresentValue } from '../state/rule-host.ts';

/**
 * Maximum number of selectors in a directory query, which compares each device with each selector. With more, all
 * devices are listed.
 */
const selectorsMax = 50;

/**
 * Yields the topics that match the patterns and have a current value: the states and reports of devices, and retained
 * MQTT messages. Topics use the tenant's own names. Implements `RuleHost.eachPresent`.
 */
export async function* listCurrentTopics(
  node: HostNode,
  tenant: string | undefined,
  patternStrings: readonly string[],
): AsyncGenerator<PresentTopic> {
  const patterns = patternStrings.flatMap((text) => parsePattern(text));
  const patternsBelow = (root: string): TopicPattern[] => patterns.filter(({ segments }) => segments[0] === root);
  const matches = ({ topic }: PresentTopic): boolean => {
    const segments = topicToSegments(topic);
    return patterns.some(({ text }) => matchesPattern(text, segments));
  };
  const devicePatterns = [...patternsBelow('device'), ...patternsBelow('device-state')];
  if (devicePatterns.length > 0 && hasDirectory(node)) {
    const selectors = [...new Set(devicePatterns.map(toSelector))];
    const scope = (selectors.length > selectorsMax ? ['*'] : selectors).map((one) => toClusterName(tenant, one));
    for await (const page of eachPageOfDevices(node, scope, 1000)) {
      const offlineParents = await findOfflineParents(node, patternsBelow('device-state').length > 0 ? page : []);
      yield* page.flatMap((info) => toTopics(node, tenant, info, offlineParents)).filter(matches);
    }
  }
  if (tenant === undefined && patternsBelow('edge-state').length > 0) {
    yield* (await readEdgeStates(node)).filter(matches);
  }
  for (const filter of new Set(patternsBelow('mqtt').map(toFilter))) {
    for await (const { topic, payload } of eachRetained(node, mqttRootOf(tenant) + filter)) {
      const tenantTopic = findBusTopic(topic)?.slice(busRootOf(tenant).length);
      const present = {
        topic: tenantTopic ?? '',
        read: async () => ({ whole: payload, parts: [{ value: payload, headers: {} }] }),
      };
      if (tenantTopic !== undefined && matches(present)) yield present;
    }
  }
}

async function readEdgeStates({ rpc }: HostNode): Promise<readonly PresentTopic[]> {
  const edges = nodesOf(rpc, edgesService).length > 0 ? await callWire(rpc, listEdgesWire, {}, {}) : [];
  return edges.map(toStateEvent).map((whole) => ({
    topic: edgeStateTopic(whole.edge),
    sinceMs: whole.sinceMs,
    read: async () => ({ whole, parts: [{ value: whole, headers: {} }] }),
  }));
}

/** Implements `RuleHost.listEdgesCatchingUp`. */
export async function listEdgesCatchingUp({ rpc }: HostNode): Promise<readonly string[]> {
  return nodesOf(rpc, edgesService).length > 0 ? callWire(rpc, catchingUpWire, undefined, {}) : [];
}

/** Returns the latest values of a device as reports. Implements `RuleHost.readReports`. */
export async function readReports(node: HostNode, device: string): Promise<readonly PresentEvent[]> {
  return hasDirectory(node) ? toReports(device, await readLatest(node, device)).parts : [];
}

/** Converts a pattern to a device selector of the directory, such as `boiler/*`. */
function toSelector({ segments: [, product = '*', id = '*'] }: TopicPattern): string {
  if (product.startsWith('*')) return '*';
  return refToName({ product: segmentToText(product), id: id.startsWith('*') ? '*' : segmentToText(id) });
}

/** Converts a bus pattern to an MQTT filter, which may match more than the pattern. */
function toFilter({ segments: [, ...segments] }: TopicPattern): string {
  const end = segments.indexOf('**');
  const levels = (end < 0 ? segments : segments.slice(0, end)).map((one) => (one === '*' ? '+' : segmentToText(one)));
  return (end < 0 && levels.length > 0 ? levels : [...levels, '#']).join('/');
}

/**
 * True if the device is offline only because its cluster node has stopped or failed, so that it will probably reconnect
 * to another one.
 *
 * A child device is connected through a parent, such as a gateway. A record stored before 0.4.0 has the reason
 * `parent-offline` even if the stop of a node has disconnected that parent. It may reconnect unless the parent is in
 * the given set of parents that are really offline.
 */
function mayReconnect({ reason, via }: DeviceInfo, offlineParents: ReadonlySet<string>): boolean {
  // `via` is the parent through which the device was connected.
  if (reason === 'parent-offline') return via !== undefined && !offlineParents.has(via);
  return reason === 'stopping' || reason === 'node-lost';
}

/**
 * Returns the parents of these devices that are really offline. A parent that has only lost its cluster node, and may
 * reconnect, is not included.
 */
async function findOfflineParents(node: HostNode, devices: readonly DeviceInfo[]): Promise<ReadonlySet<string>> {
  const parents = [...new Set(devices.flatMap(({ reason, via }) => (reason === 'parent-offline' ? (via ?? []) : [])))];
  const offlineParents = new Set<string>();
  for (let at = 0; at < parents.length; at += selectorsMax) {
    for await (const page of eachPageOfDevices(node, parents.slice(at, at + selectorsMax), selectorsMax)) {
      for (const info of page) {
        if (info.state !== 'online' && !mayReconnect(info, offlineParents)) offlineParents.add(info.device);
      }
    }
  }
  return offlineParents;
}

/** Returns the state topic and the report topic of a device. */
function toTopics(
  node: HostNode,
  tenant: string | undefined,
  info: DeviceInfo,
  offlineParents: ReadonlySet<string>,
): PresentTopic[] {
  const visibleInfo = tenant === undefined ? info : findOwnRow(info, tenant);
  if (visibleInfo === undefined) return [];
  const { device, state, sinceMs, reason, via, edge, labels, parent } = visibleInfo;
  const { product, id } = nameToRef(device);
  const topics: PresentTopic[] = [];
  const isAwaited = mayReconnect(info, offlineParents);
  if (sinceMs !== undefined) {
    const desired = info.wanted && { version: info.wanted.version, state: info.wanted.state };
    const whole = withoutUndefined({
      device,
      state,
      sinceMs,
      node: info.node,
      reason,
      via,
      edge,
      labels,
      parent,
      wanted: desired,
    });
    topics.push({
      topic: stateTopic({ product, id }),
      sinceMs,
      mayReconnect: isAwaited,
      read: async () => ({ whole, parts: [{ value: whole, headers: {} }] }),
    });
  }
  // Skip a device whose id has a slash: it belongs to an edge (a remote node) with a prefix, whose reports arrive on
  // other topics.
  if (findTenant(info.device) === tenant && !id.includes('/')) {
    const read = async (): Promise<PresentValue> => {
      const values = await readLatest(node, info.device);
      // A value from a report has a `ReportOrder`, and one that was fetched from an edge has none.
      const isFetched = (values.orders?.length ?? 0) < Object.keys(values.timesMs).length;
      return { ...toReports(info.device, values), fetchedFrom: isFetched ? edge : undefined };
    };
    const connection = findConnection(node, info);
    topics.push({ topic: reportTopic({ product, id }), mayReconnect: isAwaited, connection, read });
  }
  return topics;
}

function findConnection(host: HostNode, info: DeviceInfo): PresentConnection | undefined {
  const { device, state, node, sinceMs } = info;
  if (state !== 'online' || node === undefined || sinceMs === undefined) return undefined;
  const readEntry: PresentConnection['readEntry'] = () => {
    const model = productsOf(host).find(nameToRef(device).product)?.model;
    const { labels, settings } = toAttributesSnapshot({ ...info, model }, undefined);
    return { labels, settings };
  };
  return { node, sinceMs, readEntry };
}

/**
 * Reconstructs reports from the latest values. Each value has its time and its order, a tuple that gives the position
 * of its report among those of the device: `[connection number, arrival number, arrival time, device time]`. Values
 * with the same time and order came from one report. A value without a stored order gets one with an unknown connection
 * (0), so that it is ordered by its time.
 */
function toReports(name: string, { properties, timesMs, orders, replaced = [] }: OrderedValues): PresentValue {
  const { product, id } = nameToRef(name);
  const orderByProperty = new Map(orders);
  const latestValues = Object.entries(timesMs).map(
    ([property, timeMs]) =>
      [
        property,
        timeMs,
        properties[property],
        orderByProperty.get(property) ?? ([0, 1, timeMs, timeMs] as const),
      ] as const,
  );
  // For a property that a report has set to `null`, `replaced` has the value from before. Its report is reconstructed
  // too.
  const values = [...replaced, ...latestValues].map(([property, timeMs, value, order]) => ({
    property,
    timeMs,
    value,
    order,
    header: orderToHeader(order, timeMs),
  }));
  const parts = [...new Map(values.map((one) => [`${one.timeMs} ${one.header}`, one])).values()]
    .toSorted((left, right) => (isOlderValue(left.timeMs, right.timeMs, left.order, right.order) ? 1 : -1))
    .map(({ timeMs, header }) => {
      const reportValues = values.filter((one) => one.timeMs === timeMs && one.header === header);
      const fields = Object.fromEntries(reportValues.map(({ property, value }) => [property, value]));
      const value = { product: toOwnName(product), device: id, timeMs, properties: fields };
      return { value, headers: { [orderHeader]: header } };
    });
  return { whole: parts[0] && { ...parts[0].value, properties }, parts };
}
