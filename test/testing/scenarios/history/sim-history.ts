/**
 * Helpers for scenarios and tests that run the embedded history on a simulated node. The embedded history is the
 * built-in time-series store for the values that devices report.
 */
import { CancelSource, type CancelToken } from '../../../../src/base/cancel.ts';
import { hostOf } from '../../../../src/host/host-of.ts';
import type { HostNode } from '../../../../src/host/host-node.ts';
import type { Counter, Gauge, Histogram, Metrics } from '../../../../src/io/metrics/api.ts';
import { noMetrics } from '../../../../src/io/metrics/no-metrics.ts';
import type { EmbeddedSettings } from '../../../../src/features/history/embedded/embedded-settings.ts';
import { dayMs } from '../../../../src/features/history/embedded/machine/manifest.ts';
import {
  runEmbeddedStore,
  type RunningEmbeddedStore,
} from '../../../../src/features/history/embedded/run-embedded-store.ts';
import { type RunningPartitions, runPartitions } from '../../../../src/features/history/embedded/run-partitions.ts';
import type { StoreSizes } from '../../../../src/features/history/embedded/store-sizes.ts';
import { HistoryIntake } from '../../../../src/features/history/intake/history-intake.ts';
import { historyTopics } from '../../../../src/features/history/intake/history-topics.ts';
import { defaultInboxBytes } from '../../../../src/features/history/options.ts';

/** Store sizes so small that a few hundred reports cause flushes, merges and moves. */
export const smallSizes: StoreSizes = {
  bufferBytes: 8000,
  cacheBytes: 20_000,
  deviceListBytes: 100_000_000,
  pageBytes: 200,
  tablePages: 6,
  slackBytes: 2000,
};

/** A token that is never cancelled. */
export const neverCancelled: CancelToken = new CancelSource();

/** Runs an embedded history named `test` for all devices on a node. Throws if the history drops an event. */
export function runSimHistory(
  node: Pick<HostNode, 'parts'>,
  settings: Partial<EmbeddedSettings> = {},
): Promise<RunningEmbeddedStore> {
  return runEmbeddedStore(hostOf(node), toSettings(settings));
}

/** Like `runSimHistory`, but divides the devices among `count` partitions, each with its own leader. */
export function runSimPartitions(
  node: Pick<HostNode, 'parts'>,
  count: number,
  settings: Partial<EmbeddedSettings> = {},
): Promise<RunningPartitions> {
  return runPartitions(hostOf(node), toSettings(settings), count);
}

function toSettings(settings: Partial<EmbeddedSettings>): EmbeddedSettings {
  const intake = new HistoryIntake({
    tenant: undefined,
    onDrop: (topic, _count, why) => {
      throw new Error(`${topic}: ${why}`);
    },
  });
  return {
    name: 'test',
    topics: historyTopics({}),
    keepMs: 30 * dayMs,
    keepSummariesMs: 730 * dayMs,
    inboxBytesMax: defaultInboxBytes,
    eventToRows: intake.eventToRows.bind(intake),
    sizes: smallSizes,
    ...settings,
  };
}

/** Collects the metrics of a simulated node, so that a test can read those of its history. */
export class SimHistoryCounts implements Metrics {
  readonly #values = new Map<string, number>();

  /** Reads a metric by its name without the prefix `scalebus_history_`. */
  of(name: string): number {
    return this.#values.get(`scalebus_history_${name}`) ?? 0;
  }

  counter(name: string): Counter {
    return { add: (count = 1) => void this.#values.set(name, (this.#values.get(name) ?? 0) + count) };
  }

  gauge(name: string): Gauge {
    return { set: (value) => void this.#values.set(name, value) };
  }

  histogram(name: string, help: string): Histogram {
    return noMetrics.histogram(name, help);
  }
}
