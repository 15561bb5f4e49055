import { pickRandom } from '../../../core/random.js';
import type { NodeOptions } from '../../../node/options/node-options.js';
import type { EventStream, StreamEvent, StreamRetention } from '../../../state/streams/api.js';
import type { SimOutcome, SimScenario } from '../../../testing/sim-scenario.js';
import { EdgeChecker } from './edge-checker.js';
import { ChaosRun } from '../../../testing/chaos-run.js';

/** Edges that record while hub, edges and network fail. In the end the hub must have every acknowledged record once, in order. */
export const edgeScenario: SimScenario = {
  name: 'edge',
  summary:
    'edges and their hub: kills, power failures, partitions, losses, clock jumps; then every acknowledged record once, in order',
  run: (seed) => new EdgeRun(seed).run(),
};

const edges = ['e1', 'e2'] as const;
const hubs = ['h1', 'h2'] as const;
const retentions: readonly StreamRetention[] = [{}, { untilAcknowledged: true }, { events: 5 }, { ageMs: 1000 }];
const strikes = ['kills', 'powerFailures', 'partitions', 'losses', 'clockJumps', 'stalls'] as const;
const chaosSteps = 8;
/** Longest time after the faults until the hub has everything. */
const calmMaxMs = 180_000;

class EdgeRun {
  readonly #run: ChaosRun;
  readonly #checkers = new Map<string, EdgeChecker>(edges.map((name) => [name, new EdgeChecker(name)]));
  readonly #retention: StreamRetention;

  constructor(seed: number) {
    this.#retention = retentions[seed % retentions.length] ?? {};
    this.#run = new ChaosRun(seed, [...hubs, ...edges], ['appended', ...strikes]);
  }

  async run(): Promise<SimOutcome> {
    for (const name of [...hubs, ...edges]) await this.#start(name);
    for (let step = 0; step < chaosSteps; step += 1) await this.#disturb();
    await this.#run.heal((name) => this.#start(name));
    this.#run.faults.push(...(await this.#run.untilRight(2000, calmMaxMs, () => this.#judge())));
    await this.#run.stopAll();
    const acknowledged = [...this.#checkers.values()].reduce((sum, checker) => sum + checker.acknowledged, 0);
    return this.#run.outcome({ acknowledged });
  }

  async #start(name: string): Promise<void> {
    const isHub = name.startsWith('h');
    await this.#run.attempt(`start of ${name}`, this.#run.cluster.start(name, isHub ? hubOptions : edgeOptions(name)));
    if (name === 'h1') await this.#run.attempt('the stream of the hub', this.#defineAll());
  }

  async #defineAll(): Promise<void> {
    await this.#run.cluster.node('h1').streams.define('all', { sources: [{ edge: '*', stream: 'readings' }] });
  }

  async #disturb(): Promise<void> {
    const { cluster, random } = this.#run;
    for (const edge of edges) this.#append(edge, random.below(12));
    // The fault comes while records are on their way.
    await cluster.pass(random.below(80) / 10);
    const name = pickRandom(random, [...hubs, ...edges]);
    const kind = pickRandom(random, ['start', 'start', ...strikes] as const);
    if (kind !== 'start') this.#run.strike(kind, name);
    else if (!cluster.running.includes(name)) await this.#start(name);
    await cluster.pass(random.below(random.below(6) === 0 ? 12_000 : 1000));
  }

  /** Appends without waiting: what happens meanwhile decides which receipts come. */
  #append(edge: string, count: number): void {
    const checker = this.#checkers.get(edge);
    if (checker === undefined || !this.#run.cluster.running.includes(edge)) return;
    const { streams } = this.#run.cluster.node(edge);
    const appendAll = async (): Promise<void> => {
      const stream: EventStream = await streams.define('readings', { retention: this.#retention });
      for (let index = 0; index < count; index += 1) {
        const number = checker.next();
        this.#run.count('appended');
        // A refused record is one that the hub need not have.
        void stream.append(number).then(
          () => checker.acknowledge(number),
          () => undefined,
        );
      }
    };
    appendAll().catch(() => undefined);
  }

  async #judge(): Promise<readonly string[]> {
    const events = await this.#run.attempt('reading the hub', this.#readHub());
    return [...this.#checkers.values()].flatMap((checker) => checker.judge(events ?? []));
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
