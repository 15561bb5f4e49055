import { isRecord } from '../../../config/faults.js';

/** A longer list is a curve or an image, and gets no fields. */
const channelsMax = 8;

/**
 * A function of profiles. It gives each number in a list a field of its own, so `Power: [23, 67]` adds `Power1` and `Power2`. The history stores
 * a list as text. The list stays, because rules read it by index.
 */
export function withChannels(value: unknown): unknown {
  if (!isRecord(value)) return value;
  const fields: [string, unknown][] = [];
  for (const [name, inner] of Object.entries(value)) {
    fields.push([name, withChannels(inner)]);
    const items: readonly unknown[] = Array.isArray(inner) && inner.length <= channelsMax ? inner : [];
    for (const [index, item] of items.entries()) {
      const channel = `${name}${index + 1}`;
      if (typeof item === 'number' && !Object.hasOwn(value, channel)) fields.push([channel, item]);
    }
  }
  return Object.fromEntries(fields);
}
