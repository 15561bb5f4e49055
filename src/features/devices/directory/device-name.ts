import { ClusterError, readField } from '../../../core/errors.js';
import { describeGiven } from '../../../core/option-checks.js';
import { isWellFormed, utf8Length } from '../../../core/text.js';
import { topicSegment } from '../../../core/topic.js';
import type { DeviceRef } from '../api/device.js';

/** The name of a device, which is also the key of its record. The first slash ends the product, so the product is escaped. */
export function refToName({ product, id }: DeviceRef): string {
  return `${product.replaceAll(/[%/\p{Cc}]/gu, encodeURIComponent)}/${id}`;
}

/** The opposite of `refToName`. */
export function nameToRef(name: string): DeviceRef {
  const end = name.indexOf('/');
  const product = name.slice(0, end).replaceAll(/%(?:25|2F|7F|[01][\dA-F]|C2%[89][\dA-F])/g, decodeURIComponent);
  return { product, id: name.slice(end + 1) };
}

/** The name of a device that a caller gave, or `undefined` if it is none. */
export function findName(given: unknown): string | undefined {
  const ref = typeof given === 'string' && given.includes('/') ? nameToRef(given) : given;
  const product = readField(ref, 'product');
  const id = readField(ref, 'id');
  const name = isPart(product) && isPart(id) ? refToName({ product, id }) : undefined;
  return name !== undefined && utf8Length(name) <= nameBytesMax ? name : undefined;
}

/** Like `findName`. Throws `invalid-value`. */
export function toName(given: unknown): string {
  const name = findName(given);
  if (name !== undefined) return name;
  throw new ClusterError(
    'invalid-value',
    `name a device as product/id, such as boiler/b1, with 1 to ${partLengthMax} characters each, not ${describeGiven(given)}`,
  );
}

const partLengthMax = 256;
const nameBytesMax = 1000;

function isPart(part: unknown): part is string {
  return typeof part === 'string' && part !== '' && part.length <= partLengthMax && isWellFormed(part);
}

/** Where the owner of a device's record publishes each change of its state. */
export function stateTopic({ product, id }: DeviceRef): string {
  return `/device-state/${topicSegment(product)}/${topicSegment(id)}`;
}
