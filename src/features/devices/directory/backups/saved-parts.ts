/**
 * Bounds what a node keeps on disk for one device. A node that stops saves the latest values that it could not write to
 * the device's directory record. Each stop saves one _part_, so several stops in a row would pile them up.
 *
 * A part has three fields that matter here:
 * - `activity.values`: the values. Each is a tuple whose first item is the name of the property.
 * - `since`: a time at which the device is known to have existed. If the device is removed after that time, the part is
 *   invalid, because its name may now belong to a new device.
 * - `claim`: where the device was connected. Only a part with a claim can create the device's record if there is none.
 */
import { sameBytes } from '../../../../base/bytes.ts';
import { joinValues, type LastValue, noActivity } from '../activity.ts';
import type { DirectoryWire } from '../device-record.ts';
import type { DirectoryUpdate } from '../directory-calls.ts';

/**
 * The values of a device that one stop has saved. Parts are never merged, because a removal between two stops
 * invalidates only the earlier part.
 */
export type SavedPart = Omit<DirectoryUpdate, 'name'>;

/**
 * Size limit for the earlier parts of a device. It is eight times the limit for its latest values, so a record could
 * not take them all anyway.
 */
const earlierBytesMax = 128 * 1024;

/**
 * Returns the values of earlier parts that `next` does not replace. Beyond the size limit the oldest parts are dropped,
 * and `hasDroppedParts` is true.
 */
export function findNeededParts(
  earlier: readonly SavedPart[],
  next: SavedPart,
  wire: Pick<DirectoryWire, 'encode'>,
): { readonly parts: readonly SavedPart[]; readonly hasDroppedParts: boolean } {
  const newest = new Map(next.activity?.values.map((value) => [value[0], value]));
  const isReplaced = (value: LastValue): boolean => {
    const later = newest.get(value[0]);
    return later !== undefined && sameBytes(wire.encode(joinValues(value, later)), wire.encode(later));
  };
  const parts: SavedPart[] = [];
  let bytes = 0;
  for (const part of earlier.toReversed()) {
    const { activity = noActivity, since = 0, claim } = part;
    // Dropping a value in favour of `next` is safe only if `next` stays valid for at least as long as this part. That
    // holds if this part has the earlier `since`, because every removal that invalidates `next` then invalidates this
    // part too.
    const isOlder = since <= (next.since ?? Infinity);
    const values = isOlder ? activity.values.filter((value) => !isReplaced(value)) : activity.values;
    // A part without values is still needed if it has a claim and the next newer part has none.
    const isNeededForClaim = claim !== undefined && (parts.at(-1) ?? next).claim === undefined;
    if (values.length === 0 && !isNeededForClaim) continue;
    const needed = { ...part, activity: { values, log: activity.log } };
    bytes += wire.encode(needed).length;
    if (bytes > earlierBytesMax) break;
    parts.push(needed);
  }
  return { parts: parts.toReversed(), hasDroppedParts: bytes > earlierBytesMax };
}
