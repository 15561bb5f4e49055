import type { HistoryEntry, HistoryPoint } from '../../../../src/features/history/api.ts';
import type { EmbeddedSettings } from '../../../../src/features/history/embedded/embedded-settings.ts';
import type { EmbeddedStore } from '../../../../src/features/history/embedded/embedded-store.ts';
import { dayMs } from '../../../../src/features/history/embedded/machine/manifest.ts';
import type { RunningEmbeddedStore } from '../../../../src/features/history/embedded/run-embedded-store.ts';
import type { DeviceSummaries } from '../../../../src/features/history/history-store.ts';
import { neverCancelled, runSimHistory, SimHistoryCounts } from '../../../testing/scenarios/history/sim-history.ts';
import { must } from '../../../../src/base/assert.ts';
import type { ClusterNode } from '../../../../src/node/cluster-node.ts';
import type { NodeOptions } from '../../../../src/node/options/node-options.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';
import { collect } from '../store-contract.ts';

export const allTimes = { fromMs: 0, toMs: 7_258_118_400_000 };
export const allKinds = ['event', 'command', 'connection', 'alarm'] as const;
export const allAggregates = ['min', 'max', 'sum', 'mean', 'count', 'first', 'last', 'increase'] as const;

/** An embedded history on the simulated node `a`. Its methods let the time pass. */
export class LoneHistory {
  readonly cluster: SimCluster;
  /** Midnight of the first day. */
  readonly todayMs: number;
  readonly counts = new SimHistoryCounts();
  readonly #settings: Partial<EmbeddedSettings>;
  #running: RunningEmbeddedStore | undefined;

  constructor(settings: Partial<EmbeddedSettings> = {}, seed = 1) {
    this.cluster = new SimCluster(seed, ['a']);
    this.todayMs = this.cluster.simulator.wallMs();
    this.#settings = settings;
    this.setDay(0);
  }

  get store(): EmbeddedStore {
    return this.running.store;
  }

  get running(): RunningEmbeddedStore {
    return must(this.#running, 'a started history');
  }

  get node(): ClusterNode {
    return this.cluster.node('a');
  }

  async start(options: NodeOptions = {}): Promise<this> {
    const { cluster } = this;
    await cluster.settle(cluster.start('a', { data: '/data', metrics: this.counts, ...options }));
    await this.run();
    return this;
  }

  /** Starts the history on the running node. */
  async run(): Promise<void> {
    this.#running = await this.cluster.settle(runSimHistory(this.node, this.#settings));
  }

  async restart(): Promise<void> {
    this.cluster.kill('a', 'reset');
    await this.start();
  }

  /** Sets the wall clock to noon of a day, counted from the first one. */
  setDay(day: number): void {
    this.cluster.network.machine('a').loop.setWallClock((day + 0.5) * dayMs);
  }

  write(...points: readonly HistoryPoint[]): Promise<void> {
    return this.cluster.settle(this.store.write(points, neverCancelled));
  }

  compact(): Promise<void> {
    return this.cluster.settle(this.store.compact(neverCancelled), 600_000);
  }

  async notes(range = allTimes): Promise<readonly string[]> {
    return (await this.cluster.settle(this.store.catchUp(range, neverCancelled))).notes ?? [];
  }

  points(devices: readonly string[], range = allTimes): Promise<HistoryPoint[]> {
    return this.#ask(() => this.store.readPoints({ devices, ...range, properties: undefined }, neverCancelled));
  }

  summaries(devices: readonly string[], range = allTimes, startsMs = [range.fromMs]): Promise<DeviceSummaries[]> {
    const query = { devices, ...range, properties: undefined, startsMs, aggregates: allAggregates };
    return this.#ask(() => this.store.summarize(query, neverCancelled));
  }

  entries(devices: readonly string[] | undefined, range = allTimes): Promise<HistoryEntry[]> {
    return this.#ask(() =>
      this.store.readEntries({ devices, ...range, kinds: allKinds, name: undefined }, neverCancelled),
    );
  }

  devices(): Promise<string[]> {
    return this.#ask(() => this.store.listDevices(undefined, neverCancelled));
  }

  /** The number of records that a stream of the history still has. */
  async recordsOf(part: string): Promise<number> {
    const stream = await this.cluster.settle(this.node.streams.open(`history.test.${part}`));
    const { first = 0, next = 0 } = await this.cluster.settle(stream.info());
    return next - first;
  }

  async #ask<Item>(ask: () => AsyncIterable<readonly Item[]>): Promise<Item[]> {
    await this.notes();
    return this.cluster.settle(collect(ask()));
  }
}
