/**
 * The names of the device attributes that a rule's expressions can read, and functions that find the device of a topic.
 * The attributes are the device's `labels`, `settings`, desired values (`wanted`) and last reported values (`latest`).
 * A message carries them in `facts`.
 */
import { findTenant, toClusterName } from '../../../base/tenant-names.ts';
import { segmentToText, type TopicPattern } from '../../../base/topic.ts';
import { findCapturedName } from '../../devices/api/device-attributes.ts';
import { findName } from '../../devices/api/device-names.ts';
import type { RuleMessage } from '../api.ts';

/** The device attributes that expressions can read, with their types for the expression compiler. */
export const attributeTypes: Readonly<Record<string, string>> = {
  labels: 'map<string, string>',
  settings: 'dyn',
  wanted: 'dyn',
  latest: 'dyn',
};

/**
 * Matches the beginning of a device's topic: the tenant, the prefix of an edge (a remote node that sends to this
 * cluster, its hub), the product and the id.
 */
const deviceStart = /^(?:\/\$tenant\/([^/]+))?((?:\/[^/]+)*?)\/device\/([^/]+)\/([^/]+)/;

const stateTopic = /^\/device-state\/([^/]+)\/([^/]+)$/;

/** Fast path for the common case: the names contain no escapes, and the product does not belong to a tenant. */
const plainStart = /^\/device\/(?!tenant--)([\w.:-]+\/[\w.:-]+)(?:\/|$)/;

/**
 * Returns the device to which a topic belongs, as `product/id` with its tenant's prefix, if any. For a tenant's rule it
 * is always a device of that tenant, whatever the topic says.
 */
export function findTopicDevice(rule: string, topic: string): string | undefined {
  const plain = plainStart.exec(topic)?.[1];
  if (plain !== undefined) return toClusterName(findTenant(rule), plain);
  const [, stateProduct, stateId] = stateTopic.exec(topic) ?? [];
  if (stateProduct !== undefined && stateId !== undefined) {
    const product = toClusterName(findTenant(rule), segmentToText(stateProduct));
    return findName({ product, id: segmentToText(stateId) });
  }
  const [, topicTenant, prefix = '', product, id] = deviceStart.exec(topic) ?? [];
  const ruleTenant = findTenant(rule);
  if (product === undefined || id === undefined || (ruleTenant !== undefined && topicTenant !== undefined)) {
    return undefined;
  }
  // The device `boiler/b1` of the edge with the prefix `/hall1` is `boiler/hall1/b1` at the hub.
  const device = prefix === '' ? id : `${prefix.slice(1)}/${id}`;
  return findCapturedName({ tenant: ruleTenant ?? topicTenant, product, device });
}

/**
 * Converts the topic pattern of a rule to the pattern for the reports of the same devices. For example,
 * `/device-state/boiler/**` gives the report topic of every boiler. Returns `undefined` if the pattern does not select
 * devices.
 */
export function findReportPattern({ segments: patternSegments }: TopicPattern): string | undefined {
  const segments = patternSegments[0] === 'device-state' ? patternSegments.with(0, 'device') : patternSegments;
  const at = segments.indexOf('device');
  if (at < 0 || segments.slice(0, at).includes('**')) return undefined;
  const [product, id] = segments.slice(at + 1);
  if (product === undefined || (id === undefined && product !== '**')) return undefined;
  // `**` matches any number of segments, so it stands for all products and ids, or for all ids.
  const device = product === '**' ? ['*', '*'] : [product, id === '**' ? '*' : id];
  return `/${[...segments.slice(0, at + 1), ...device].join('/')}${reportEnd}`;
}

/** The suffix of a report's topic. */
export const reportEnd = '/message/property/report';

/** True if a message has all of these device attributes. */
export function hasAttributes({ facts }: RuleMessage, names: readonly string[]): boolean {
  for (const name of names) if (facts?.[name] === undefined) return false;
  return true;
}
