import { isFromOtherCluster } from '../../../cluster/access/system-names.ts';
import type { BusEvent } from '../../../cluster/bus/api.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { describeGiven } from '../../../base/option-checks.ts';
import { findTenant, toClusterName } from '../../../base/tenant-names.ts';
import { isWellFormed, utf8Length } from '../../../base/text.ts';
import { segmentToText, topicSegment } from '../../../base/topic.ts';
import type { DeviceRef } from '../api/device.ts';

/**
 * Returns the name of a device, which is also the key of its record. The first slash separates product and id, so the
 * product is escaped.
 */
export function refToName({ product, id }: DeviceRef): string {
  return `${product.replaceAll(/[%/\p{Cc}]/gu, encodeURIComponent)}/${id}`;
}

/** Reverses `refToName`. */
export function nameToRef(name: string): DeviceRef {
  const end = name.indexOf('/');
  const product = name.slice(0, end).replaceAll(/%(?:25|2F|7F|[01][\dA-F]|C2%[89][\dA-F])/g, decodeURIComponent);
  return { product, id: name.slice(end + 1) };
}

/** Normalizes a device name or reference from a caller. Returns `undefined` if it is invalid. */
export function findName(input: unknown): string | undefined {
  const ref = typeof input === 'string' && input.includes('/') ? nameToRef(input) : input;
  const product = readField(ref, 'product');
  const id = readField(ref, 'id');
  const name = isPart(product) && isPart(id) ? refToName({ product, id }) : undefined;
  return name !== undefined && utf8Length(name) <= nameBytesMax ? name : undefined;
}

/** Like `findName`, but throws `invalid-value`. */
export function toName(input: unknown): string {
  const name = findName(input);
  if (name !== undefined) return name;
  throw new ClusterError(
    'invalid-value',
    `name a device as product/id, such as boiler/b1, with 1 to ${partLengthMax} characters each, not ${describeGiven(input)}`,
  );
}

/**
 * Maps a device of an edge, a remote node or cluster, to its reference in the central cluster (the hub). Edges with
 * different prefixes may use the same ids, so the prefix, without its leading slash, becomes part of the id.
 */
export function toRefAtHub(prefix: string, name: string): DeviceRef {
  const { product, id } = nameToRef(name);
  return { product, id: `${prefix}/${id}`.slice(1) };
}

const partLengthMax = 256;
const nameBytesMax = 1000;

function isPart(part: unknown): part is string {
  return typeof part === 'string' && part !== '' && part.length <= partLengthMax && isWellFormed(part);
}

/** The topic on which the owner of a device's record publishes each change of its state. */
export function stateTopic({ product, id }: DeviceRef): string {
  return `/device-state/${topicSegment(product)}/${topicSegment(id)}`;
}

/**
 * Returns the device of an event on a `stateTopic`. Returns `undefined` for an event from another cluster, and if the
 * value names a different device than the topic, because permissions apply to topics.
 */
export function findStateName(event: BusEvent): string | undefined {
  const name = readField(event.value, 'device');
  if (typeof name !== 'string' || isFromOtherCluster(event)) return undefined;
  return findName(name) === name && stateTopic(nameToRef(name)) === event.topic ? name : undefined;
}

/**
 * Returns the name of a device from the `tenant`, `product` and `device` segments that a topic pattern has captured.
 * Returns `undefined` if a topic outside a tenant would name a device of that tenant, because a permission for
 * `/device/**` would otherwise reach it.
 */
export function findCapturedName({
  tenant,
  product = '',
  device = '',
}: Readonly<Record<string, string | undefined>>): string | undefined {
  const name = toClusterName(tenant, refToName({ product: segmentToText(product), id: segmentToText(device) }));
  return findTenant(name) === tenant ? name : undefined;
}
