/**
 * Relates the devices in the directory to the topics of a rule, so that a rule can read the stored state of the devices
 * that its patterns select. The names can differ: a tenant's rule sees products without the tenant's prefix, and the
 * topics of a device behind an edge (a remote node or cluster) begin with the prefix of that edge.
 */
import { findTenant, toOwnName } from '../../../base/tenant-names.ts';
import { segmentToText, type TopicPattern } from '../../../base/topic.ts';
import type { HostNode } from '../../../host/host-node.ts';
import type { DeviceInfo } from '../../devices/api.ts';
import { nameToRef } from '../../devices/api/device-names.ts';
import { deviceTopic } from '../../devices/api/device-topic.ts';
import { findReportPattern, reportEnd } from './attribute-names.ts';

/** A device, as it is named in the events of a rule. */
export interface VisibleDevice {
  /** The common prefix of all topics of the device. */
  readonly root: string;
  readonly product: string;
  readonly id: string;
}

/**
 * Returns the names under which a device appears in the rules of a tenant, or of the operator if `tenant` is undefined.
 * Returns `undefined` for a device that these rules cannot see.
 */
export function findVisibleDevice(
  { parts }: Pick<HostNode, 'parts'>,
  tenant: string | undefined,
  { device, edge }: Pick<DeviceInfo, 'device' | 'edge'>,
): VisibleDevice | undefined {
  if (tenant !== undefined && findTenant(device) !== tenant) return undefined;
  const ref = nameToRef(device);
  const prefix = edge === undefined ? '' : (parts.access.prefixOf?.(edge) ?? '');
  const [product, id] = [toOwnName(ref.product), ref.id.slice(prefix.length)];
  return { root: prefix + deviceTopic({ product: tenant === undefined ? ref.product : product, id }), product, id };
}

/** Returns the segments of a pattern up to the device id, or `undefined` if the pattern is not below `/device`. */
export function findDeviceSegments(pattern: TopicPattern): readonly string[] | undefined {
  const reports = pattern.segments[0] === 'device-state' ? undefined : findReportPattern(pattern);
  return reports?.slice(1, -reportEnd.length).split('/');
}

/** Returns the products that the patterns name, or `undefined` if they can match any product or name too many. */
export function findProducts(patterns: readonly TopicPattern[]): readonly string[] | undefined {
  const products = patterns.map((pattern) => {
    const segments = findDeviceSegments(pattern) ?? [];
    return segments[0] === '$tenant' ? '*' : (segments.at(-2) ?? '*');
  });
  const named = [...new Set(products)];
  return named.includes('*') || named.length > productsMax ? undefined : named.map((one) => segmentToText(one));
}

/**
 * Maximum number of products that are handled individually, because each costs a query or a comparison. With more, all
 * devices are read.
 */
const productsMax = 50;
