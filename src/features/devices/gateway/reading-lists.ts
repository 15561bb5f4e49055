/**
 * Prepares a message that contains many readings of one device, such as those that it buffered while offline, for
 * publishing by the gateway. Each reading is one report item: the values of the device at one time.
 */
import { skewMsMax } from '../api/machine/report-order.ts';
import { findEpochMs } from '../../../base/time/epoch.ts';
import type { DecodedItem } from '../api/device.ts';
import type { Products } from '../api/node-products.ts';

type Report = DecodedItem & { readonly kind: 'report' };

const readingsPerTurn = 100;

/**
 * Reverses the readings of one device if they are listed newest first, because rules drop a reading that is older than
 * the previous one. Sorting would be wrong for local times in the repeated hour at the end of daylight saving time,
 * which only their order disambiguates.
 */
export function toOldestFirst(
  items: readonly DecodedItem[],
  products: Products | undefined,
  nowMs: number,
): readonly DecodedItem[] {
  return items.length > 1 && isReadingList(items) && isNewestFirst(items, products, nowMs) ? items.toReversed() : items;
}

/**
 * Splits a long list of readings into batches, so that the node can do other work between them. Each batch but the last
 * ends in a `more` item, at which the gateway yields to the event loop before it reads the next batch.
 */
export function withPauses(items: readonly DecodedItem[]): readonly DecodedItem[] {
  if (items.length <= readingsPerTurn || !isReadingList(items)) return items;
  const readFrom = (start: number): readonly DecodedItem[] => {
    const end = start + readingsPerTurn;
    const part = items.slice(start, end);
    return end < items.length ? [...part, { kind: 'more', read: () => readFrom(end) }] : part;
  };
  return readFrom(0);
}

function isReadingList(items: readonly DecodedItem[]): items is readonly Report[] {
  const [first] = items;
  if (first?.kind !== 'report') return false;
  const { product, id } = first.device;
  return items.every((item) => item.kind === 'report' && item.device.id === id && item.device.product === product);
}

/** Returns false if any reading has no usable time, because such a reading gets its time of arrival. */
function isNewestFirst(reports: readonly Report[], products: Products | undefined, nowMs: number): boolean {
  let localTimeCount = 0;
  // Local times can be compared without their zone offsets, which are slow to look up.
  const fromLocal = (clockMs: number): number => {
    localTimeCount += 1;
    return clockMs;
  };
  let lastMs: number | undefined;
  let netStepsBack = 0;
  for (const { device, properties, timeMs: timestamp } of reports) {
    // Prefer the product's time field to the item's own time. The fallback 0 is not a plausible time, so it gives
    // `undefined`.
    const timeMs = findEpochMs(products?.find(device.product)?.findTime?.(properties, fromLocal) ?? timestamp ?? 0);
    // A time in the future is unusable too. Local times are exempt, because their offset has not been applied.
    if (timeMs === undefined || (localTimeCount === 0 && timeMs > nowMs + skewMsMax)) return false;
    // Steps back in time minus steps forward.
    netStepsBack += Math.sign((lastMs ?? timeMs) - timeMs);
    lastMs = timeMs;
  }
  // Allow one step back for local times, which go back when daylight saving time ends.
  return netStepsBack > (localTimeCount > 0 ? 1 : 0);
}
