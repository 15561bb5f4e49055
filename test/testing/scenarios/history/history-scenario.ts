import { readField } from '../../../../src/base/errors.ts';
import { pickRandom } from '../../../../src/base/random.ts';
import { every } from '../../../../src/base/time/every.ts';
import { healthyDisk } from '../../../../src/testing/sim-disk.ts';
import { ChaosRun } from '../../chaos-run.ts';
import { beginGrayFailure, type GrayFailure, grayFailures } from '../../gray-failures.ts';
import { withReplication } from '../../../../src/testing/sim-cluster.ts';
import type { SimOutcome, SimScenario } from '../../sim-scenario.ts';
import type { HistoryPoint } from '../../../../src/features/history/api.ts';
import { dayMs } from '../../../../src/features/history/embedded/machine/manifest.ts';
import type { HistoryStore } from '../../../../src/features/history/history-store.ts';
import { findHistoryErrors, type SeenHistory } from './history-checker.ts';
import { neverCancelled, runSimPartitions, SimHistoryCounts } from './sim-history.ts';

/**
 * Simulates the embedded history, which is the built-in time-series store for the values that devices report
 * (readings). It writes late and duplicate readings, while the history's leader node fails in the middle of writing
 * pages of data to its disk. Queries must return each acknowledged reading exactly once.
 */
export const historyScenario: SimScenario = {
  name: 'history',
  weight: 25,
  summary:
    'an embedded history on one node or with copies, at times with partitions, while its leader is killed, paused or partitioned, flaps, has a slow disk, or loses its power, its time, its disk or its free space during compaction: each acknowledged reading counts once',
  run: (seed) => new HistoryRun(seed).run(),
};

const singleNodeFaults = ['kills', 'powerFailures', 'fullDisks'] as const;
const clusterFaults = [...singleNodeFaults, 'partitions', 'pauses', 'stops', ...grayFailures] as const;
const steps = 4;
const devices = ['pump/1', 'pump/2', 'pump/3', 'valve/1', 'valve/2'];

/** A reading that the scenario has sent. Its only value is `n`, a number that is unique within the run. */
interface Reading {
  readonly device: string;
  readonly timeMs: number;
  readonly n: number;
  isAcknowledged: boolean;
}

class HistoryRun {
  readonly #chaos: ChaosRun;
  readonly #names: readonly string[];
  readonly #stores = new Map<string, Required<HistoryStore>>();
  readonly #metricsByNode = new Map<string, SimHistoryCounts>();
  readonly #sent: Reading[] = [];
  readonly #removed = new Set<string>();
  readonly #startMs: number;
  /**
   * Number of partitions into which the history divides its devices. The fault `partitions` is unrelated, and isolates
   * a node.
   */
  readonly #historyPartitionCount: number;
  #isSending = true;

  constructor(seed: number) {
    this.#names = seed % 2 === 0 ? ['a'] : ['a', 'b', 'c'];
    // Two of every 50 seeds use a partitioned history: an even one, with a single node, and an odd one, with three.
    this.#historyPartitionCount = [4, 9].includes(seed % 50) ? 3 : 1;
    this.#chaos = new ChaosRun(seed, this.#names, [...clusterFaults, 'clockJumps', 'lostNodes', 'answers']);
    // Make the nodes distrust a sudden jump of their wall clock, as real nodes do. Otherwise a jump of a year ahead
    // would make the readings expire.
    this.#chaos.cluster.doubtsJumps = true;
    this.#startMs = this.#chaos.cluster.simulator.wallMs() - 4 * dayMs;
  }

  async run(): Promise<SimOutcome> {
    const { cluster, random } = this.#chaos;
    await this.#chaos.attempt('the start', Promise.all(this.#names.map((name) => this.#start(name))));
    every(cluster.network.machine('clients').clock, 250, () => this.#send());
    for (let step = 0; step < steps && this.#chaos.violations.length === 0; step += 1) {
      await this.#chaos.attempt('a removal', this.#writeAndRemove(`old/${step}`));
      const leader = await this.#awaitWritingLeader();
      const repairClock = random.below(2) === 0 ? this.#chaos.jumpClock(leader) : undefined;
      await this.#injectFault(pickRandom(random, this.#names.length === 1 ? singleNodeFaults : clusterFaults), leader);
      repairClock?.();
      await this.#check(false);
    }
    // Finally, lose the leader for good, and let the other nodes take over.
    if (this.#names.length > 1) {
      this.#chaos.count('lostNodes');
      const leader = await this.#awaitWritingLeader();
      cluster.kill(leader, 'silent');
      this.#stores.delete(leader);
      await cluster.pass(8000);
    }
    this.#isSending = false;
    await cluster.pass(5000);
    await this.#check(true);
    await this.#chaos.attempt('the last compaction', this.#anyStore().compact(neverCancelled), 180_000);
    await this.#check(true);
    const acknowledged = this.#sent.filter(({ isAcknowledged }) => isAcknowledged).length;
    if (acknowledged < this.#sent.length / 10) {
      this.#chaos.violations.push(`only ${acknowledged} readings were acknowledged`);
    }
    return this.#chaos.outcome({ sent: this.#sent.length, acknowledged });
  }

  async #start(name: string): Promise<void> {
    const counts = new SimHistoryCounts();
    this.#metricsByNode.set(name, counts);
    const options = this.#names.length === 1 ? { data: '/data' } : withReplication(this.#names);
    const node = await this.#chaos.cluster.start(name, { ...options, metrics: counts });
    this.#stores.set(name, (await runSimPartitions(node, this.#historyPartitionCount)).store);
  }

  #anyStore(): Required<HistoryStore> {
    return pickRandom(this.#chaos.random, [...this.#stores.values()]);
  }

  /** Sends without waiting, so that concurrent faults decide which readings are acknowledged. */
  #send(): void {
    if (!this.#isSending || this.#stores.size === 0) return;
    const { random } = this.#chaos;
    const readings = Array.from({ length: 6 }, () => this.#createReading(pickRandom(random, devices)));
    // Also resend a random earlier reading, unless it is of a device that is being removed.
    const repeated = pickRandom(random, this.#sent);
    if (devices.includes(repeated.device)) readings.push(repeated);
    this.#write(readings).catch(() => this.#chaos.count('refused'));
  }

  /**
   * Creates a reading at a random time within about five days. The random part is a multiple of 100 s, so adding the
   * reading's number in milliseconds makes the time unique.
   */
  #createReading(device: string): Reading {
    const number = this.#sent.length + 1;
    const reading = {
      device,
      timeMs: this.#startMs + this.#chaos.random.below(4400) * 100_000 + number,
      n: number,
      isAcknowledged: false,
    };
    this.#sent.push(reading);
    return reading;
  }

  async #write(readings: readonly Reading[]): Promise<void> {
    await this.#anyStore().write(
      readings.map(({ device, timeMs, n }) => ({ device, timeMs, properties: { n } })),
      neverCancelled,
    );
    for (const reading of readings) reading.isAcknowledged = true;
  }

  async #writeAndRemove(device: string): Promise<void> {
    await this.#write(Array.from({ length: 20 }, () => this.#createReading(device)));
    await this.#write(Array.from({ length: 20 }, () => this.#createReading('pump/1')));
    await this.#anyStore().remove(device, neverCancelled);
    this.#removed.add(device);
  }

  /**
   * Waits until a node is in the middle of writing pages of the history, which only a leader does, and returns its
   * name.
   */
  async #awaitWritingLeader(): Promise<string> {
    const { cluster, random } = this.#chaos;
    await cluster.pass(1000 + random.below(3000));
    if (random.below(2) === 0) {
      this.#anyStore()
        .compact(neverCancelled)
        .catch(() => this.#chaos.count('brokenCompactions'));
    }
    const writtenOf = (name: string): number => this.#metricsByNode.get(name)?.of('written_bytes_total') ?? 0;
    // Each node must write a random number of further bytes, so that the fault hits at varying points.
    const byteThresholds = new Map(cluster.running.map((name) => [name, writtenOf(name) + random.below(4000)]));
    const findWritingNode = (): string | undefined =>
      cluster.running.find((name) => writtenOf(name) > (byteThresholds.get(name) ?? 0));
    if (!(await cluster.simulator.runUntil(() => findWritingNode() !== undefined, 120_000))) {
      this.#chaos.violations.push('no leader writes pages');
    }
    await cluster.pass(random.below(50) / 10);
    return findWritingNode() ?? 'a';
  }

  async #injectFault(kind: (typeof clusterFaults)[number], name: string): Promise<void> {
    const { cluster, random } = this.#chaos;
    const outageMs = pickRandom(random, [1000, 12_000]);
    const disk = cluster.disk(name);
    if (kind === 'slowDisk' || kind === 'flapping') {
      await this.#degrade(kind, name);
      return;
    }
    if (kind === 'fullDisks' || kind === 'pauses' || kind === 'stops') this.#chaos.count(kind);
    if (kind === 'fullDisks') disk.faults.totalBytes = disk.names.usedBytes + random.below(300);
    else if (kind === 'pauses') cluster.network.machine(name).loop.stall(outageMs, 'timer');
    else if (kind === 'stops') await this.#chaos.attempt(`the stop of ${name}`, cluster.stop(name));
    else this.#chaos.inject(kind, name);
    for (const missing of this.#chaos.missing) this.#stores.delete(missing);
    await cluster.pass(outageMs);
    disk.faults.totalBytes = healthyDisk().totalBytes;
    await this.#chaos.heal((missing) => this.#chaos.attempt(`the start of ${missing}`, this.#start(missing)));
    await cluster.pass(kind === 'fullDisks' ? 12_000 : 6000);
  }

  async #degrade(kind: GrayFailure, name: string): Promise<void> {
    const { cluster, random } = this.#chaos;
    this.#chaos.count(kind);
    const repair = beginGrayFailure(cluster, name, kind, random);
    await cluster.pass(5000 + random.below(15_000));
    repair();
    await cluster.pass(6000);
  }

  /**
   * Queries the history and checks the result. `isQuiet` is true if no writes are in progress. Only readings that were
   * acknowledged before the query must appear.
   */
  async #check(isQuiet: boolean): Promise<void> {
    const acknowledged = new Set(this.#sent.filter(({ isAcknowledged }) => isAcknowledged));
    const seen = await this.#chaos.attempt('a question', this.#query(isQuiet));
    if (seen === undefined) return;
    this.#chaos.count('answers');
    const sent = this.#sent.map((reading) => ({ ...reading, isAcknowledged: acknowledged.has(reading) }));
    this.#chaos.violations.push(...findHistoryErrors({ sent, removed: this.#removed, isQuiet }, seen).slice(0, 10));
  }

  /**
   * Queries the whole history. Soon after a fault, the leader may still be moving or lagging. The store must then
   * report that it is incomplete or unavailable instead of returning too little, and this method returns `undefined`.
   * With `isQuiet`, no such excuse is accepted.
   */
  async #query(isQuiet: boolean): Promise<SeenHistory | undefined> {
    const store = this.#anyStore();
    const queriedMs = this.#chaos.cluster.simulator.wallMs();
    const range = { fromMs: this.#startMs, toMs: this.#startMs + 6 * dayMs };
    const selection = { ...range, devices: [...this.#removed, ...devices].toSorted(), properties: undefined };
    const seen = {
      points: [] as HistoryPoint[],
      totals: new Map<string, { count: number; sum: number }>(),
      devices: [] as string[],
    };
    try {
      const { completeUntilMs, notes = [] } = await store.catchUp(range, neverCancelled);
      this.#chaos.violations.push(...notes.filter((note) => note.includes('was lost')));
      if (completeUntilMs < queriedMs && !isQuiet) return undefined;
      for await (const points of store.readPoints(selection, neverCancelled)) seen.points.push(...points);
      for await (const names of store.listDevices(undefined, neverCancelled)) seen.devices.push(...names);
      const query = { ...selection, startsMs: [range.fromMs], aggregates: ['count', 'sum'] as const };
      for await (const batch of store.summarize(query, neverCancelled)) {
        for (const {
          device,
          summaries: [total],
        } of batch) {
          if (total !== undefined) seen.totals.set(device, total);
        }
      }
    } catch (error) {
      const reason = readField(error, 'code') === 'deadline-exceeded' ? readField(error, 'cause') : error;
      if (isQuiet || readField(reason, 'code') !== 'unavailable') throw error;
      return undefined;
    }
    return seen;
  }
}
