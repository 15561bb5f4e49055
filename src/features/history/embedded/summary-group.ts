import { ClusterError } from '../../../base/errors.js';
import { DeviceSummarizer } from '../blocks/device-summarizer.js';
import type { DeviceSummaries, StoreQuery } from '../history-store.js';
import { checkMeters, historyLimits } from '../machine/query-cost.js';

/** About a megabyte. Each collection of young objects copies them, while the node stands still. */
const heldMax = 4096;

/** Devices that are summarized together, day by day. Their summaries leave in parts, so that memory does not grow with the range. */
export class SummaryGroup {
  readonly devices: readonly string[];
  readonly summarizers: readonly DeviceSummarizer[];
  #held = 0;

  constructor(devices: readonly string[], query: StoreQuery) {
    this.devices = devices;
    this.summarizers = devices.map((device) => new DeviceSummarizer(device, query));
  }

  /** Counts summaries that a device has got. Returns true when it is time for `take`. */
  count(summaries: number): boolean {
    this.#held += summaries;
    return this.#held >= heldMax;
  }

  /** Returns a `count` of what a device has got since the last call, because one device can have more properties than the heap holds. */
  follow(summarizer: DeviceSummarizer): () => boolean {
    let counted = summarizer.summaries;
    return () => {
      const isFull = this.count(summarizer.summaries - counted);
      counted = isFull ? 0 : summarizer.summaries;
      return isFull;
    };
  }

  /** The summaries since the last call. Throws `too-large` if the group holds more than an answer may have values, or too many meters. */
  take(): readonly DeviceSummaries[] {
    const { valuesMax } = historyLimits;
    if (this.#held > valuesMax) {
      const hint = 'select fewer properties, or choose a longer `every`';
      throw new ClusterError('too-large', `the query needs more than ${valuesMax} values at one time: ${hint}`);
    }
    const items: DeviceSummaries[] = [];
    let meters = 0;
    for (const summarizer of this.summarizers) {
      if (summarizer.summaries > 0) for (const item of summarizer.take()) items.push(item);
      meters += summarizer.meters;
    }
    this.#held = 0;
    checkMeters(meters, this.devices.length);
    return items;
  }
}
