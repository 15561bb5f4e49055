import { readField } from '../../base/errors.js';
import { segmentToText } from '../../base/topic.js';
import { type AlarmNames, alarmToDevice } from './alarm-device.js';
import { deviceLevels } from './device-topics.js';
import type { Subjects } from './grants.js';
import { findOwnName, findTenant, toOwnName } from '../../base/tenant-names.js';
import type { Tenant } from './tenant.js';
import type { ClusterTopics } from './topic-owners.js';

/** The part of the cluster that a principal lives in. No right reaches beyond it. */
export interface Scope {
  /** Its rights, its prefix and its devices have the names of this tenant. */
  readonly tenant?: Pick<Tenant, 'name' | 'quotas' | 'phase' | 'deviceProtocols'> | undefined;
  /** Stands before its topics, such as `/hall1`. Its rights name topics without it. */
  readonly prefix?: string | undefined;
  /** Its only devices. */
  readonly devices?: DeviceSet | undefined;
  /** While it is false, the topics below `/history` are those of programs, and belong to no device. @defaultValue true */
  readonly hasHistory?: (() => boolean) | undefined;
  /** The prefixes of edges. The topics below them belong to devices too. */
  readonly edgePrefixes?: ReadonlySet<string> | undefined;
  /** The MQTT topics of other protocols than JSON. They belong to devices too. */
  readonly topics?: Pick<ClusterTopics, 'protocols'> | undefined;
}

/** Some devices. */
export interface DeviceSet {
  /** `*`, `product/*`, `product/id` or `label=value`. */
  readonly selectors: readonly string[];
  /** `device` is `product/id`. */
  has(device: string): boolean;
}

/** The labels of a device. */
export type Labels = Readonly<Record<string, string>>;

/** The devices that selectors name. */
export function createDeviceSet(selectors: readonly string[], labelsOf: (device: string) => Labels): DeviceSet {
  return { selectors, has: (device) => selectors.some((selector) => selects(selector, device, labelsOf(device))) };
}

/** Says whether a selector of the rights `devices` and `speak` names a device. A selector with the name of a tenant before it names only its devices. */
export function selects(selector: string, device: string, labels: Labels): boolean {
  const tenant = findTenant(selector);
  if (tenant === undefined) return selectsOwn(selector, device, labels);
  const own = findOwnName(tenant, device);
  return own !== undefined && selectsOwn(toOwnName(selector), own, labels);
}

function selectsOwn(selector: string, device: string, labels: Labels): boolean {
  const [, label, value] = labelSelector.exec(selector) ?? [];
  // A tenant chooses its labels, so they mean nothing outside of it.
  if (label !== undefined) return labels[label] === value && findTenant(device) === undefined;
  return (
    selector === '*' || selector === device || (selector.endsWith('/*') && device.startsWith(selector.slice(0, -1)))
  );
}

/** Says whether a selector is `label=value`. */
export function isLabelSelector(selector: string): boolean {
  return labelSelector.test(selector);
}

const labelSelector = /^([^/=]+)=(.*)$/s;

/** False if a topic of the bus belongs to a device or an alarm outside of the scope. `value` is that of an event on it. */
export function hasTopic(scope: Scope, topic: string, value?: unknown): boolean {
  const { devices } = scope;
  if (devices === undefined) return true;
  const hasBelow = (prefix: string): boolean =>
    isOfDevices(scope, prefix === scope.prefix ? devices : ofEdge(devices, prefix), topic.slice(prefix.length), value);
  return isOfDevices(scope, devices, topic, value) && listEdgePrefixes(scope, topic).every(hasBelow);
}

/** Like `hasTopic`, for a topic that gets the prefix of the scope after the check. */
export function hasWrittenTopic(scope: Scope, topic: string, value?: unknown): boolean {
  const { devices, prefix } = scope;
  if (prefix === undefined) return hasTopic(scope, topic, value);
  return devices === undefined || isOfDevices(scope, devices, topic, value);
}

/** False if an event of the bus tells of an MQTT client that is not, by its login or its id, a device of the scope. */
export function hasClient(scope: Scope, topic: string, value: unknown): boolean {
  const { devices } = scope;
  if (devices === undefined) return true;
  return ['', ...listEdgePrefixes(scope, topic)].every((prefix) => {
    if (!topic.startsWith(`${prefix}/mqtt-client/`)) return true;
    const names = ['user', 'clientId']
      .map((field) => readField(value, field))
      .filter((name) => typeof name === 'string');
    const own = prefix === '' || prefix === scope.prefix ? devices : ofEdge(devices, prefix);
    return names.some((name) => name.includes('/') && own.has(scope.tenant === undefined ? name : toOwnName(name)));
  });
}

/** The prefixes of edges with which a topic begins. */
export function listEdgePrefixes({ edgePrefixes }: Scope, topic: string): readonly string[] {
  if (edgePrefixes === undefined || edgePrefixes.size === 0) return [];
  const prefixes: string[] = [];
  for (let end = topic.indexOf('/', 1); end > 0; end = topic.indexOf('/', end + 1)) prefixes.push(topic.slice(0, end));
  return prefixes.filter((prefix) => edgePrefixes.has(prefix));
}

/** The devices as the edge with this prefix names them: its `boiler/b1` is `boiler/hall1/b1` at the hub. */
function ofEdge(devices: DeviceSet, prefix: string): DeviceSet {
  return { selectors: devices.selectors, has: (device) => devices.has(device.replace('/', `${prefix}/`)) };
}

function isOfDevices(scope: Scope, devices: DeviceSet, topic: string, value: unknown): boolean {
  const { hasHistory } = scope;
  const [, root, ...rest] = topic.split('/').map(segmentToText);
  if (root === '$tenant') return false;
  if (root === 'mqtt') return hasMqttTopic(scope, devices, rest.join('/'));
  if (root === 'history' && rest.length === 2) return devices.has(`${rest[0]}/${rest[1]}`) || hasHistory?.() === false;
  if (root === 'scalebus' && rest[0] === 'history') return devices.has(`${rest[1]}/${rest[2]}`);
  if (root === 'alarm') return hasAlarm(devices, eventToAlarm(scope, rest, value));
  return (root !== 'device' && root !== 'device-state') || devices.has(`${rest[0]}/${rest[1]}`);
}

function eventToAlarm(scope: Scope, [rule = '', key = '']: readonly string[], alarm: unknown): AlarmNames {
  // A tenant has no other names than its own.
  const tenant = scope.tenant === undefined ? readField(alarm, 'tenant') : undefined;
  return { rule, key, value: readField(alarm, 'value'), device: readField(alarm, 'device'), tenant };
}

/** Says whether an alarm belongs to one of the devices. */
export function hasAlarm(devices: DeviceSet, alarm: AlarmNames): boolean {
  return devices.has(alarmToDevice(alarm));
}

/** An MQTT topic as rights name it; `undefined` if it is outside of the scope. */
export function findOwnMqttTopic(scope: Scope, topic: string): string | undefined {
  const { prefix, devices } = scope;
  if (prefix !== undefined && !topic.startsWith(`${prefix.slice(1)}/`)) return undefined;
  const own = prefix === undefined ? topic : topic.slice(prefix.length);
  return devices === undefined || hasMqttTopic(scope, devices, own) ? own : undefined;
}

/** The part of a filter below the prefix. The member of a group takes messages from the others, so its whole filter must be in the scope. */
export function findOwnFilter(
  { prefix = '', devices, topics }: Scope,
  { filter, group }: Subjects['mqtt-subscribe'],
): Subjects['mqtt-subscribe'] | undefined {
  const levels = filter.split('/');
  for (const wanted of prefix.split('/').slice(1)) {
    if (group === undefined && levels[0] === '#') break;
    const level = levels.shift();
    if (level !== wanted && (level !== '+' || group !== undefined)) return undefined;
  }
  if (group !== undefined && devices !== undefined && !hasGroupFilter(devices, levels, topics)) return undefined;
  return levels.length === 0 ? undefined : { filter: levels.join('/'), group };
}

function hasGroupFilter(devices: DeviceSet, levels: readonly string[], topics: Scope['topics']): boolean {
  const [filter, protocols] = [levels.join('/'), topics?.protocols ?? []];
  if (!protocols.every((protocol) => protocol.listDevices(filter).every((device) => devices.has(device)))) return false;
  if (!levels.includes('#') && protocols.some((protocol) => protocol.claims(filter))) return true;
  const kind = levels.includes('#') && levels.length <= 3 ? '+' : (levels[2] ?? '');
  return (kind !== '+' && !deviceLevels.has(kind)) || devices.has(`${levels[0]}/${levels[1]}`);
}

/** Brokers may read one topic with different protocols, so each device that it can belong to must be in the scope. */
function hasMqttTopic({ topics }: Scope, devices: DeviceSet, topic: string): boolean {
  // A delayed or direct message is one on the topic that follows.
  const inner = topic.replace(/^(?:\$delayed\/\d+\/|\$p2p\/[^/]*\/)+/, '');
  if (inner !== topic && !hasMqttTopic({ topics }, devices, inner)) return false;
  for (const protocol of topics?.protocols ?? []) {
    const device = protocol.findDevice(topic);
    if (device !== undefined && !devices.has(device)) return false;
  }
  const [product, id, kind = ''] = topic.split('/', 3);
  if (!deviceLevels.has(kind) || devices.has(`${product}/${id}`)) return true;
  return topics?.protocols.some((protocol) => protocol.claims(topic)) === true;
}
