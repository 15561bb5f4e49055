import { sameBytes } from '../../../../base/bytes.js';
import { joinValues, type LastValue, noActivity } from '../activity.js';
import type { DirectoryWire } from '../device-record.js';
import type { DirectoryUpdate } from '../directory-calls.js';

/** What one stop has saved of a device. Parts never merge, because a removal between two stops ends only the earlier one. */
export type SavedPart = Omit<DirectoryUpdate, 'name'>;

/** Eight times the values that a device may have, so a record could not take all of them either. */
const earlierBytesMax = 128 * 1024;

/** What is still needed of earlier parts when `next` follows them. Beyond the limit the oldest ones go, and `isCut` says so. */
export function findNeededParts(
  earlier: readonly SavedPart[],
  next: SavedPart,
  wire: Pick<DirectoryWire, 'encode'>,
): { readonly parts: readonly SavedPart[]; readonly isCut: boolean } {
  const newest = new Map(next.activity?.values.map((value) => [value[0], value]));
  const isReplaced = (value: LastValue): boolean => {
    const later = newest.get(value[0]);
    return later !== undefined && sameBytes(wire.encode(joinValues(value, later)), wire.encode(later));
  };
  const parts: SavedPart[] = [];
  let bytes = 0;
  for (const part of earlier.toReversed()) {
    const { activity = noActivity, since = 0, claim } = part;
    // Then each removal that ends `next` ends this part too.
    const isOlder = since <= (next.since ?? Infinity);
    const values = isOlder ? activity.values.filter((value) => !isReplaced(value)) : activity.values;
    const makesRecord = claim !== undefined && (parts.at(-1) ?? next).claim === undefined;
    if (values.length === 0 && !makesRecord) continue;
    const needed = { ...part, activity: { values, log: activity.log } };
    bytes += wire.encode(needed).length;
    if (bytes > earlierBytesMax) break;
    parts.push(needed);
  }
  return { parts: parts.toReversed(), isCut: bytes > earlierBytesMax };
}
