import type { DeviceNews } from '../directory-calls.js';

/** The news of one write. */
export interface NewsPart {
  readonly news: DeviceNews[];
  /** That of its records. See `OwnedRecords.weigh`. */
  weight: number;
}

/** About 256 kB, as much as 16 kept commands can take. */
const partWeightMax = 128;

/** Divides news so that one write reads few large records. Usual records stay together, and so do all news of one device. */
export function splitNews(news: readonly DeviceNews[], weigh: (name: string) => number): readonly NewsPart[] {
  let last: NewsPart = { news: [], weight: 0 };
  const parts = [last];
  const byName = new Map<string, NewsPart>();
  for (const one of news) {
    if (!byName.has(one.name)) {
      const weight = weigh(one.name);
      if (weight > 0 && last.weight > 0 && last.weight + weight > partWeightMax) {
        last = { news: [], weight: 0 };
        parts.push(last);
      }
      last.weight += weight;
      byName.set(one.name, last);
    }
    byName.get(one.name)?.news.push(one);
  }
  return parts;
}
