import { isRecord } from '../../../config/faults.js';

/** A longer list is a curve or an image, and gets no fields. */
const channelsMax = 8;

/**
 * A function of profiles. It gives each number in a list a field of its own, so `Power: [23, 67]` adds `Power1` and `Power2`. The history stores
 * a list as text. The list stays, because rules read it by index.
 */
export function withChannels(value: unknown): unknown {
  if (!isRecord(value)) return value;
  const fields = Object.entries(value).flatMap(([name, inner]) => {
    const isChannels = Array.isArray(inner) && inner.length <= channelsMax;
    const channels = (isChannels ? inner : [])
      .map((item: unknown, index) => [`${name}${index + 1}`, item] as const)
      .filter(([channel, item]) => typeof item === 'number' && !Object.hasOwn(value, channel));
    return [[name, withChannels(inner)] as const, ...channels];
  });
  return Object.fromEntries(fields);
}
