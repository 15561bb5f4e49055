import { pickRandom } from '../../../../src/base/random.ts';
import { healthyDisk } from '../../../../src/testing/sim-disk.ts';
import type { NodeOptions } from '../../../../src/node/options/node-options.ts';
import type { EventStream, StreamEvent, StreamRetention } from '../../../../src/state/streams/api.ts';
import type { SimOutcome, SimScenario } from '../../sim-scenario.ts';
import { EdgeChecker } from './edge-checker.ts';
import { ChaosRun } from '../../chaos-run.ts';

/**
 * Simulates edges, which are remote nodes that store records in a local stream and forward them to a central cluster,
 * the hub. The edges append records while the hub, the edges and the network fail. At the end, the hub must have every
 * acknowledged record exactly once, in order.
 */
export const edgeScenario: SimScenario = {
  name: 'edge',
  summary:
    'edges and their hub: kills, power failures, partitions, losses, clock jumps, full disks, restores; then every acknowledged record once, in order',
  run: (seed) => new EdgeRun(seed).run(),
};

const edges = ['e1', 'e2'] as const;
const hubs = ['h1', 'h2'] as const;
const retentions: readonly StreamRetention[] = [{}, { untilAcknowledged: true }, { events: 5 }, { ageMs: 1000 }];
/** The faults that `ChaosRun.inject` injects. Those in `diskFaults` are implemented here. */
const commonFaults = ['kills', 'powerFailures', 'partitions', 'losses', 'clockJumps', 'stalls'] as const;
const diskFaults = ['backups', 'restores', 'fullDisks'] as const;
const chaosSteps = 12;
/** Longest time for the hub to catch up after the last fault. */
const recoveryMaxMs = 180_000;

class EdgeRun {
  readonly #run: ChaosRun;
  readonly #checkers = new Map<string, EdgeChecker>(edges.map((name) => [name, new EdgeChecker(name)]));
  readonly #retention: StreamRetention;
  /** For each machine, a function that restores its latest backup. */
  readonly #restorers = new Map<string, () => void>();
  #isStopping = false;

  constructor(seed: number) {
    this.#retention = retentions[seed % retentions.length] ?? {};
    this.#run = new ChaosRun(seed, [...hubs, ...edges], ['appended', ...commonFaults, ...diskFaults]);
  }

  async run(): Promise<SimOutcome> {
    for (const name of [...hubs, ...edges]) await this.#start(name);
    // Create the streams before the first backups, so that a restore preserves the ids of their logs.
    for (const edge of edges) this.#append(edge, 1);
    await this.#run.cluster.pass(100);
    for (const name of [...hubs, ...edges]) this.#backUp(name);
    for (let step = 0; step < chaosSteps; step += 1) await this.#injectFault();
    for (const name of [...hubs, ...edges]) this.#makeSpace(name);
    await this.#run.heal((name) => this.#start(name));
    this.#run.violations.push(...(await this.#run.untilNoViolations(2000, recoveryMaxMs, () => this.#check())));
    this.#isStopping = true;
    await this.#run.stopAll();
    const acknowledged = [...this.#checkers.values()].reduce((sum, checker) => sum + checker.acknowledged, 0);
    return this.#run.outcome({ acknowledged });
  }

  async #start(name: string): Promise<void> {
    const isHub = name.startsWith('h');
    this.#makeSpace(name);
    await this.#run.attempt(`start of ${name}`, this.#run.cluster.start(name, isHub ? hubOptions : edgeOptions(name)));
    if (name === 'h1') await this.#run.attempt('the stream of the hub', this.#defineHubStream());
  }

  async #defineHubStream(): Promise<void> {
    const sources = [{ edge: '*', stream: 'readings' }];
    const stream = await this.#run.cluster.node('h1').streams.define('all', { sources });
    this.#follow(stream).catch((error: unknown) => {
      if (!this.#isStopping) this.#run.violations.push(`following the hub: ${String(error)}`);
    });
  }

  async #follow(stream: EventStream): Promise<void> {
    for await (const event of stream.read({ onGap: () => undefined })) {
      for (const checker of this.#checkers.values()) checker.sawAtHub(event);
    }
  }

  async #injectFault(): Promise<void> {
    const { cluster, random } = this.#run;
    for (const edge of edges) this.#append(edge, random.below(12));
    // Inject the fault while records are in flight.
    await cluster.pass(random.below(80) / 10);
    const name = pickRandom(random, [...hubs, ...edges]);
    const kind = pickRandom(random, ['start', 'start', 'restores', ...commonFaults, ...diskFaults] as const);
    if (kind === 'backups') this.#backUp(name);
    else if (kind === 'restores') await this.#restore(name);
    else if (kind === 'fullDisks') this.#fillDisk(name);
    else if (kind !== 'start') this.#run.inject(kind, name);
    else if (!cluster.running.includes(name)) await this.#start(name);
    await cluster.pass(random.below(random.below(6) === 0 ? 12_000 : 1000));
  }

  #backUp(name: string): void {
    const disk = this.#run.cluster.disk(name);
    const backup = disk.backUp();
    const onEdgeRestored = this.#checkers.get(name)?.backUp();
    const onHubRestored = name === 'h1' ? Array.from(this.#checkers.values(), (checker) => checker.backUpHub()) : [];
    this.#run.count('backups');
    this.#restorers.set(name, () => {
      disk.restore(backup);
      onEdgeRestored?.();
      for (const notify of onHubRestored) notify();
    });
  }

  async #restore(name: string): Promise<void> {
    const { cluster } = this.#run;
    // A restored hub can recover only the records that the edges still retain, so skip this if their retention is
    // limited.
    if (!this.#checkers.has(name) && Object.keys(this.#retention).length > 0) return;
    this.#run.count('restores');
    if (cluster.running.includes(name)) cluster.kill(name, 'reset');
    this.#restorers.get(name)?.();
    await this.#start(name);
  }

  #fillDisk(name: string): void {
    this.#run.count('fullDisks');
    const { faults, names } = this.#run.cluster.disk(name);
    faults.totalBytes = names.usedBytes + this.#run.random.below(300);
  }

  #makeSpace(name: string): void {
    this.#run.cluster.disk(name).faults.totalBytes = healthyDisk().totalBytes;
  }

  /** Appends without waiting, so that concurrent faults decide which appends are acknowledged. */
  #append(edge: string, count: number): void {
    const checker = this.#checkers.get(edge);
    if (checker === undefined || !this.#run.cluster.running.includes(edge)) return;
    const { streams } = this.#run.cluster.node(edge);
    const appendAll = async (): Promise<void> => {
      const stream: EventStream = await streams.define('readings', {
        retention: this.#retention,
      });
      for (let index = 0; index < count; index += 1) {
        const number = checker.next();
        this.#run.count('appended');
        // The hub is not required to have a refused record.
        void stream.append(number).then(
          () => checker.acknowledge(number),
          () => undefined,
        );
      }
    };
    appendAll().catch(() => undefined);
  }

  async #check(): Promise<readonly string[]> {
    const events = await this.#run.attempt('reading the hub', this.#readHub());
    return [...this.#checkers.values()].flatMap((checker) => checker.findViolations(events ?? []));
  }

  async #readHub(): Promise<readonly StreamEvent[]> {
    const stream = await this.#run.cluster.node('h1').streams.open('all');
    const events: StreamEvent[] = [];
    for await (const event of stream.read({ untilNow: true, onGap: () => undefined })) events.push(event);
    return events;
  }
}

const keyOf = (edge: string): string => `the secret key of ${edge}`;
const hubOptions: NodeOptions = {
  data: 'data',
  seeds: hubs.map((name) => `${name}:7700`),
  accounts: Object.fromEntries(edges.map((name) => [name, keyOf(name)])),
};

function edgeOptions(name: string): NodeOptions {
  const hub = hubs.map((one) => `${one}:7700`);
  return { data: 'data', label: name, seeds: [], edge: { hub, key: keyOf(name) } };
}
