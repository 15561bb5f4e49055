import { findTenant, toOwnName } from '../../../base/tenant-names.js';
import { segmentToText, type TopicPattern } from '../../../base/topic.js';
import type { HostNode } from '../../../host/host-node.js';
import type { DeviceInfo } from '../../devices/api.js';
import { nameToRef } from '../../devices/api/device-names.js';
import { deviceTopic } from '../../devices/api/device-topic.js';
import { findReportPattern, reportEnd } from './fact-names.js';

/** A device as the events of a rule name it. */
export interface SeenDevice {
  /** All its topics lie below this one. */
  readonly root: string;
  readonly product: string;
  readonly id: string;
}

/** The opposite of `findTopicDevice`. `undefined` for a device that the rules of this tenant cannot see. */
export function findSeenDevice(
  { parts }: Pick<HostNode, 'parts'>,
  tenant: string | undefined,
  { device, edge }: Pick<DeviceInfo, 'device' | 'edge'>,
): SeenDevice | undefined {
  if (tenant !== undefined && findTenant(device) !== tenant) return undefined;
  const ref = nameToRef(device);
  const prefix = edge === undefined ? '' : (parts.access.prefixOf?.(edge) ?? '');
  const [product, id] = [toOwnName(ref.product), ref.id.slice(prefix.length)];
  return { root: prefix + deviceTopic({ product: tenant === undefined ? ref.product : product, id }), product, id };
}

/** The segments of a pattern up to the id of its devices. `undefined` if it is not below `/device`. */
export function findDeviceSegments(pattern: TopicPattern): readonly string[] | undefined {
  const reports = pattern.segments[0] === 'device-state' ? undefined : findReportPattern(pattern);
  return reports?.slice(1, -reportEnd.length).split('/');
}

/** The products that patterns name. `undefined` if they may select any. */
export function findProducts(patterns: readonly TopicPattern[]): readonly string[] | undefined {
  const products = patterns.map((pattern) => {
    const segments = findDeviceSegments(pattern) ?? [];
    return segments[0] === '$tenant' ? '*' : (segments.at(-2) ?? '*');
  });
  const named = [...new Set(products)];
  return named.includes('*') || named.length > productsMax ? undefined : named.map((one) => segmentToText(one));
}

/** Each product costs a question or a comparison of its own. With more, all devices are read. */
const productsMax = 50;
