import { ClusterError } from '../../../base/errors.ts';
import { DeviceSummarizer } from '../blocks/device-summarizer.ts';
import type { DeviceSummaries, StoreQuery } from '../history-store.ts';
import { historyLimits } from '../machine/query-cost.ts';

/**
 * Number of buffered summaries at which they are passed on, about a megabyte. Every minor garbage collection copies
 * them while the node is paused.
 */
const bufferedMax = 4096;

/**
 * A group of devices that a query of an embedded history summarizes together, day by day. A summary has the statistics
 * of one property in one period. The summaries are passed on in parts, so that memory use does not grow with the range.
 */
export class SummaryGroup {
  readonly devices: readonly string[];
  readonly summarizers: readonly DeviceSummarizer[];
  #buffered = 0;

  constructor(devices: readonly string[], query: StoreQuery) {
    this.devices = devices;
    this.summarizers = devices.map((device) => new DeviceSummarizer(device, query));
  }

  /** Adds to the count of buffered summaries. Returns true when it is time to call `take`. */
  count(summaries: number): boolean {
    this.#buffered += summaries;
    return this.#buffered >= bufferedMax;
  }

  /**
   * Returns a function that calls `count` with a device's new summaries since its last call. Counting within a device
   * is necessary, because one device can have more properties than fit in the heap.
   */
  createCounter(summarizer: DeviceSummarizer): () => boolean {
    let counted = summarizer.summaries;
    return () => {
      const isFull = this.count(summarizer.summaries - counted);
      counted = isFull ? 0 : summarizer.summaries;
      return isFull;
    };
  }

  /** Removes and returns the buffered summaries. Throws `too-large` if there are more than a result may have values. */
  take(): readonly DeviceSummaries[] {
    const { valuesMax } = historyLimits;
    if (this.#buffered > valuesMax) {
      const hint = 'select fewer properties, or choose a longer `every`';
      throw new ClusterError('too-large', `the query needs more than ${valuesMax} values at one time: ${hint}`);
    }
    const items: DeviceSummaries[] = [];
    for (const summarizer of this.summarizers) {
      if (summarizer.summaries > 0) for (const item of summarizer.take()) items.push(item);
    }
    this.#buffered = 0;
    return items;
  }
}
