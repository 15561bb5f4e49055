/**
 * Confines a *principal*, an authenticated caller from outside the cluster, to a tenant, a topic prefix or a set of
 * devices. `Principal.allows` calls these checks before it consults any permission. Most of them work out which device
 * a topic belongs to: an account with `devices: ['boiler/*']` must not get `/device/pump/p1/report`, even if it may
 * subscribe to `/**`.
 *
 * An *edge* is a node or cluster in another place. Its events appear in this cluster, its *hub*, below a prefix such as
 * `/hall1`.
 */
import { readField } from '../../base/errors.ts';
import { segmentToText } from '../../base/topic.ts';
import { type AlarmNames, alarmToDevice } from './alarm-device.ts';
import { deviceLevels } from './device-topics.ts';
import type { Subjects } from './grants.ts';
import { findOwnName, findTenant, toOwnName } from '../../base/tenant-names.ts';
import type { Tenant } from './tenant.ts';
import type { ClusterTopics } from './topic-owners.ts';

/** The part of the cluster to which a principal is confined. No permission reaches beyond it. */
export interface Scope {
  /** The tenant in whose namespace the permissions, prefix and devices are interpreted. */
  readonly tenant?: Pick<Tenant, 'name' | 'quotas' | 'phase' | 'deviceProtocols'> | undefined;
  /** Prefix of the principal's topics, such as `/hall1`. Permissions name topics without it. */
  readonly prefix?: string | undefined;
  /** If set, the only devices that the principal may access. */
  readonly devices?: DeviceSet | undefined;
  /**
   * While this returns false, topics below `/history` are application topics and belong to no device. @defaultValue
   * true
   */
  readonly hasHistory?: (() => boolean) | undefined;
  /** The topic prefixes of edges. Device topics are also recognized below these prefixes. */
  readonly edgePrefixes?: ReadonlySet<string> | undefined;
  /**
   * The topic layouts of the device protocols, which say to which device an MQTT topic belongs. The built-in JSON
   * protocol is not listed, because its layout is checked in this file.
   */
  readonly topics?: Pick<ClusterTopics, 'protocols'> | undefined;
}

/** A set of devices, defined by selectors. */
export interface DeviceSet {
  /** `*`, `product/*`, `product/id` or `label=value`. */
  readonly selectors: readonly string[];
  /** `device` is `product/id`. */
  has(device: string): boolean;
}

export type Labels = Readonly<Record<string, string>>;

/** Creates the set of devices that match any of the selectors. */
export function createDeviceSet(selectors: readonly string[], labelsOf: (device: string) => Labels): DeviceSet {
  return { selectors, has: (device) => selectors.some((selector) => selects(selector, device, labelsOf(device))) };
}

/**
 * Checks whether a selector of the permission `devices` or `speak` matches a device. A selector that is qualified with
 * a tenant matches only that tenant's devices.
 */
export function selects(selector: string, device: string, labels: Labels): boolean {
  const tenant = findTenant(selector);
  if (tenant === undefined) return matchesUnqualifiedSelector(selector, device, labels);
  const tenantDevice = findOwnName(tenant, device);
  return tenantDevice !== undefined && matchesUnqualifiedSelector(toOwnName(selector), tenantDevice, labels);
}

function matchesUnqualifiedSelector(selector: string, device: string, labels: Labels): boolean {
  const [, label, value] = labelSelector.exec(selector) ?? [];
  // A tenant chooses its own labels, so they must not match selectors outside the tenant.
  if (label !== undefined) return labels[label] === value && findTenant(device) === undefined;
  return (
    selector === '*' || selector === device || (selector.endsWith('/*') && device.startsWith(selector.slice(0, -1)))
  );
}

/** Checks whether a selector has the form `label=value`. */
export function isLabelSelector(selector: string): boolean {
  return labelSelector.test(selector);
}

const labelSelector = /^([^/=]+)=(.*)$/s;

/**
 * Returns false if a bus topic belongs to a device or alarm outside the scope. `value` is the value of an event on that
 * topic.
 */
export function hasTopic(scope: Scope, topic: string, value?: unknown): boolean {
  const { devices } = scope;
  if (devices === undefined) return true;
  const isAllowedBelowPrefix = (prefix: string): boolean =>
    isTopicAllowed(
      scope,
      prefix === scope.prefix ? devices : toEdgeDevices(devices, prefix),
      topic.slice(prefix.length),
      value,
    );
  // A topic such as `/hall1/device/boiler/b1/report` belongs to a device only if `/hall1` is the prefix of an edge. So
  // check the whole topic, and then the rest after each such prefix.
  return isTopicAllowed(scope, devices, topic, value) && listEdgePrefixes(scope, topic).every(isAllowedBelowPrefix);
}

/**
 * Like `hasTopic`, for a topic that the principal writes to. If the scope has a prefix, `topic` does not have it yet.
 */
export function hasWrittenTopic(scope: Scope, topic: string, value?: unknown): boolean {
  const { devices, prefix } = scope;
  if (prefix === undefined) return hasTopic(scope, topic, value);
  return devices === undefined || isTopicAllowed(scope, devices, topic, value);
}

/**
 * Returns false for an event about an MQTT client, unless the client's login name or client id is a device in the
 * scope. Other events pass.
 */
export function hasClient(scope: Scope, topic: string, value: unknown): boolean {
  const { devices } = scope;
  if (devices === undefined) return true;
  return ['', ...listEdgePrefixes(scope, topic)].every((prefix) => {
    if (!topic.startsWith(`${prefix}/mqtt-client/`)) return true;
    const names = ['user', 'clientId']
      .map((field) => readField(value, field))
      .filter((name) => typeof name === 'string');
    const applicableDevices = prefix === '' || prefix === scope.prefix ? devices : toEdgeDevices(devices, prefix);
    return names.some(
      (name) => name.includes('/') && applicableDevices.has(scope.tenant === undefined ? name : toOwnName(name)),
    );
  });
}

/** Returns the edge prefixes with which a topic begins. */
export function listEdgePrefixes({ edgePrefixes }: Scope, topic: string): readonly string[] {
  if (edgePrefixes === undefined || edgePrefixes.size === 0) return [];
  const prefixes: string[] = [];
  for (let end = topic.indexOf('/', 1); end > 0; end = topic.indexOf('/', end + 1)) prefixes.push(topic.slice(0, end));
  return prefixes.filter((prefix) => edgePrefixes.has(prefix));
}

/**
 * Adapts a device set to the names that the edge with this prefix uses: its `boiler/b1` is `boiler/hall1/b1` at the
 * hub.
 */
function toEdgeDevices(devices: DeviceSet, prefix: string): DeviceSet {
  return { selectors: devices.selectors, has: (device) => devices.has(device.replace('/', `${prefix}/`)) };
}

/** Returns false if a topic belongs to a tenant, or to a device outside `devices`. Other topics pass. */
function isTopicAllowed(scope: Scope, devices: DeviceSet, topic: string, value: unknown): boolean {
  const { hasHistory } = scope;
  const [, root, ...segments] = topic.split('/').map(segmentToText);
  if (root === '$tenant') return false;
  if (root === 'mqtt') return hasMqttTopic(scope, devices, segments.join('/'));
  if (root === 'history' && segments.length === 2) {
    return devices.has(`${segments[0]}/${segments[1]}`) || hasHistory?.() === false;
  }
  if (root === 'scalebus' && segments[0] === 'history') return devices.has(`${segments[1]}/${segments[2]}`);
  if (root === 'alarm') return hasAlarm(devices, eventToAlarm(scope, segments, value));
  return (root !== 'device' && root !== 'device-state') || devices.has(`${segments[0]}/${segments[1]}`);
}

function eventToAlarm(scope: Scope, [rule = '', key = '']: readonly string[], alarm: unknown): AlarmNames {
  // A tenant sees only its own names, so the `tenant` field is ignored for it.
  const tenant = scope.tenant === undefined ? readField(alarm, 'tenant') : undefined;
  return { rule, key, value: readField(alarm, 'value'), device: readField(alarm, 'device'), tenant };
}

/** Checks whether an alarm belongs to one of the devices. */
export function hasAlarm(devices: DeviceSet, alarm: AlarmNames): boolean {
  return devices.has(alarmToDevice(alarm));
}

/**
 * Returns an MQTT topic without the scope's prefix, as permissions name it, or `undefined` if it is outside the scope.
 */
export function findOwnMqttTopic(scope: Scope, topic: string): string | undefined {
  const { prefix, devices } = scope;
  if (prefix !== undefined && !topic.startsWith(`${prefix.slice(1)}/`)) return undefined;
  const unprefixedTopic = prefix === undefined ? topic : topic.slice(prefix.length);
  return devices === undefined || hasMqttTopic(scope, devices, unprefixedTopic) ? unprefixedTopic : undefined;
}

/**
 * Returns the part of a filter below the scope's prefix, or `undefined` if it is outside the scope. A member of a
 * shared subscription takes messages away from the other members, so its whole filter must be in scope.
 */
export function findOwnFilter(
  { prefix = '', devices, topics }: Scope,
  { filter, group }: Subjects['mqtt-subscribe'],
): Subjects['mqtt-subscribe'] | undefined {
  const levels = filter.split('/');
  // Consume the levels of the prefix. Only an unshared subscription may cover them with a wildcard.
  for (const prefixLevel of prefix.split('/').slice(1)) {
    if (group === undefined && levels[0] === '#') break;
    const level = levels.shift();
    if (level !== prefixLevel && (level !== '+' || group !== undefined)) return undefined;
  }
  if (group !== undefined && devices !== undefined && !isSharedFilterInScope(devices, levels, topics)) return undefined;
  return levels.length === 0 ? undefined : { filter: levels.join('/'), group };
}

/** Checks whether every device topic that the filter of a shared subscription can match belongs to one of `devices`. */
function isSharedFilterInScope(devices: DeviceSet, levels: readonly string[], topics: Scope['topics']): boolean {
  const [filter, protocols] = [levels.join('/'), topics?.protocols ?? []];
  if (!protocols.every((protocol) => protocol.listDevices(filter).every((device) => devices.has(device)))) return false;
  // `claims` is true if a protocol says that the topic is its own, so that the JSON protocol's layout does not apply.
  if (!levels.includes('#') && protocols.some((protocol) => protocol.claims(filter))) return true;
  // The JSON protocol uses `product/id/kind`, with the kinds in `deviceLevels`. A `#` that covers the kind counts as
  // `+`.
  const kind = levels.includes('#') && levels.length <= 3 ? '+' : (levels[2] ?? '');
  return (kind !== '+' && !deviceLevels.has(kind)) || devices.has(`${levels[0]}/${levels[1]}`);
}

/**
 * Checks whether an MQTT topic belongs to no device outside `devices`. Brokers may interpret the same topic with
 * different protocols, so every device that it could belong to must be in scope.
 */
function hasMqttTopic({ topics }: Scope, devices: DeviceSet, topic: string): boolean {
  // `$delayed/SECONDS/` and `$p2p/CLIENT/` are prefixes that make the broker deliver a message later, or to one client.
  // The topic after them must be in scope too.
  const inner = topic.replace(/^(?:\$delayed\/\d+\/|\$p2p\/[^/]*\/)+/, '');
  if (inner !== topic && !hasMqttTopic({ topics }, devices, inner)) return false;
  for (const protocol of topics?.protocols ?? []) {
    const device = protocol.findDevice(topic);
    if (device !== undefined && !devices.has(device)) return false;
  }
  // The JSON protocol uses `product/id/kind`, with the kinds in `deviceLevels`. That layout applies unless another
  // protocol `claims` the topic as its own.
  const [product, id, kind = ''] = topic.split('/', 3);
  if (!deviceLevels.has(kind) || devices.has(`${product}/${id}`)) return true;
  return topics?.protocols.some((protocol) => protocol.claims(topic)) === true;
}
