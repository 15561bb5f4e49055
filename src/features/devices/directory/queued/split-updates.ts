import type { DirectoryUpdate } from '../directory-calls.js';

/** The updates of one write. */
export interface UpdatePart {
  readonly updates: DirectoryUpdate[];
  /** Total cost of reading the part's records. See `OwnedRecords.weigh`. */
  weight: number;
}

/** Maximum weight of a part: about 256 kB, as much as 16 queued commands can take. */
const partWeightMax = 128;

/**
 * Splits updates so that each write reads only a few large records. Records of typical size stay together, and so do
 * all updates of one device.
 */
export function splitUpdates(
  updates: readonly DirectoryUpdate[],
  weigh: (name: string) => number,
): readonly UpdatePart[] {
  let last: UpdatePart = { updates: [], weight: 0 };
  const parts = [last];
  const byName = new Map<string, UpdatePart>();
  for (const one of updates) {
    if (!byName.has(one.name)) {
      const weight = weigh(one.name);
      if (weight > 0 && last.weight > 0 && last.weight + weight > partWeightMax) {
        last = { updates: [], weight: 0 };
        parts.push(last);
      }
      last.weight += weight;
      byName.set(one.name, last);
    }
    byName.get(one.name)?.updates.push(one);
  }
  return parts;
}
