import type { DirectoryUpdate } from '../directory-calls.ts';

/** The updates of one write. */
export interface UpdatePart {
  readonly updates: DirectoryUpdate[];
  /**
   * Total CPU cost of reading the part's records. A record of typical size costs 0, and a larger one 1 for every 2 kB
   * beyond that size.
   */
  weight: number;
}

/** Maximum weight of a part: about 256 kB, as much as 16 queued commands can take. */
const partWeightMax = 128;

/**
 * Splits a batch of device updates so that each write decodes only a few large records, which queued commands can
 * cause, and does not block the event loop. `weigh` returns the cost of a device's record. Records of typical size stay
 * together, and so do all updates of one device.
 */
export function splitUpdates(
  updates: readonly DirectoryUpdate[],
  weigh: (name: string) => number,
): readonly UpdatePart[] {
  let last: UpdatePart = { updates: [], weight: 0 };
  const parts = [last];
  const byName = new Map<string, UpdatePart>();
  for (const update of updates) {
    if (!byName.has(update.name)) {
      const weight = weigh(update.name);
      if (weight > 0 && last.weight > 0 && last.weight + weight > partWeightMax) {
        last = { updates: [], weight: 0 };
        parts.push(last);
      }
      last.weight += weight;
      byName.set(update.name, last);
    }
    byName.get(update.name)?.updates.push(update);
  }
  return parts;
}
