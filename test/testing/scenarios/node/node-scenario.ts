import {
  call,
  defineService,
  type MethodDefinition,
  type ServiceContract,
} from '../../../../src/cluster/rpc/contract.ts';
import { pickRandom } from '../../../../src/base/random.ts';
import type { ClusterNode } from '../../../../src/node/cluster-node.ts';
import type { NodeOptions } from '../../../../src/node/options/node-options.ts';
import type { SimOutcome, SimScenario } from '../../sim-scenario.ts';
import { ChaosRun } from '../../chaos-run.ts';
import { findEventErrors, findInstanceErrors, findViewErrors } from './node-checker.ts';

/**
 * Runs complete nodes under faults, followed by a fault-free period. All nodes must then see the same members, be able
 * to call each other, receive each event exactly once, and shut down gracefully.
 */
export const nodeScenario: SimScenario = {
  name: 'nodes',
  summary: 'whole nodes: joins, kills, restarts, partitions, stalls; then one view, calls and events everywhere',
  run: (seed) => new NodeRun(seed).run(),
};

type EchoMethods = { readonly echo: MethodDefinition<'call', string, string> };

const echoService: ServiceContract<EchoMethods> = defineService('sim.echo', {
  version: '1.0.0',
  methods: { echo: call<string, string>({ idempotent: true }) },
});

const counterNames = ['starts', 'kills', 'partitions', 'stalls', 'losses', 'clocksSetBack', 'calls', 'events'];
const chaosSteps = 12;
const healMaxMs = 90_000;
const linkedMaxMs = 30_000;

class NodeRun {
  readonly #run: ChaosRun;
  readonly #names: readonly string[];
  readonly #options: NodeOptions;

  constructor(seed: number) {
    const count = 3 + (seed % 3);
    this.#names = Array.from({ length: count }, (_, index) => `n${index + 1}`);
    this.#run = new ChaosRun(seed, this.#names, counterNames);
    // Every fourth seed uses a static list of nodes instead of gossip.
    const nodes = this.#names.map((name) => ({ name, address: `${name}:7700` }));
    this.#options = seed % 4 === 3 ? { nodes } : {};
  }

  async run(): Promise<SimOutcome> {
    for (const name of this.#names) await this.#start(name);
    for (let step = 0; step < chaosSteps; step += 1) await this.#injectFault();
    await this.#run.heal((name) => this.#start(name));
    await this.#check();
    const stops = this.#run.cluster.running.length;
    await this.#run.stopAll(30_000);
    return this.#run.outcome({ stops });
  }

  async #start(name: string): Promise<void> {
    this.#run.count('starts');
    const started = this.#run.cluster.start(name, this.#options).then((node) => serve(node));
    await this.#run.attempt(`start of ${name}`, started, 30_000);
  }

  async #injectFault(): Promise<void> {
    const { cluster, random, missing } = this.#run;
    const { network } = cluster;
    const name = pickRandom(random, cluster.running);
    const kind = pickRandom(random, ['kills', 'start', 'partitions', 'heal', 'stalls', 'clock', 'losses'] as const);
    if (kind === 'start') {
      if (missing[0] !== undefined) await this.#start(missing[0]);
    } else if (kind === 'heal') {
      network.faults.heal();
    } else if (kind === 'clock') {
      // The clock change takes effect at the next start of this node.
      this.#run.count('clocksSetBack');
      network.machine(name).loop.setWallClock(-random.below(86_400_000));
    } else if (kind === 'losses') {
      this.#run.count('losses');
      network.faults.setEverywhere({ lossPercent: random.below(20) });
    } else if (kind !== 'kills' || cluster.running.length > 1) {
      this.#run.inject(kind, name);
    }
    await cluster.pass(500 + random.below(4000));
  }

  async #check(): Promise<void> {
    const viewErrors = (): string[] =>
      findViewErrors(
        this.#names,
        this.#nodes().map((node) => ({ name: node.name, members: node.members() })),
      );
    const instanceErrors = (): string[] =>
      this.#nodes().flatMap(({ name, rpc }) =>
        findInstanceErrors(
          this.#names,
          name,
          rpc.instances('sim.echo').map(({ node }) => node),
        ),
      );
    if (!(await this.#awaitNoErrors(viewErrors, healMaxMs)) || !(await this.#awaitNoErrors(instanceErrors, 15_000))) {
      return;
    }
    for (const from of this.#nodes()) for (const to of this.#names) await this.#checkCall(from, to);
    for (const from of this.#nodes()) await this.#checkEvent(from);
  }

  async #awaitNoErrors(findErrors: () => string[], maxMs: number): Promise<boolean> {
    const isCorrect = await this.#run.cluster.simulator.runUntil(() => findErrors().length === 0, maxMs);
    if (!isCorrect) this.#run.violations.push(...findErrors());
    return isCorrect;
  }

  /**
   * Checks that a call succeeds. Retries for up to `linkedMaxMs`, because a broken link is redialed only after a
   * backoff.
   */
  async #checkCall(from: ClusterNode, to: string): Promise<void> {
    this.#run.count('calls');
    const client = from.rpc.client(echoService, { timeoutMs: 2000 });
    const untilMs = this.#run.cluster.simulator.now() + linkedMaxMs;
    let last = '';
    while (this.#run.cluster.simulator.now() < untilMs) {
      const attempt = client.echo('hello', { node: to }).catch((error: unknown) => String(error));
      last = await this.#run.cluster.settle(attempt, 10_000);
      if (last === `hello ${to}`) return;
      await this.#run.cluster.pass(500);
    }
    this.#run.violations.push(`call from ${from.name} to ${to} for ${linkedMaxMs} ms: ${last}`);
  }

  async #checkEvent(from: ClusterNode): Promise<void> {
    this.#run.count('events');
    const topic = `/sim/check/${from.name}`;
    const receivedBy: string[] = [];
    const subscriptions = this.#nodes().map((node) => node.bus.subscribe(topic, () => void receivedBy.push(node.name)));
    const ready = Promise.all(subscriptions.map((one) => one.ready({ scope: 'cluster', timeoutMs: 5000 })));
    await this.#run.attempt(`subscriptions to ${topic}`, ready, 6000);
    from.bus.publish(topic, { from: from.name });
    await this.#run.cluster.pass(1000);
    this.#run.violations.push(...findEventErrors(this.#names, from.name, receivedBy));
    for (const subscription of subscriptions) subscription.stop();
  }

  #nodes(): readonly ClusterNode[] {
    return this.#run.cluster.running.map((name) => this.#run.cluster.node(name));
  }
}

function serve(node: ClusterNode): void {
  node.rpc.register(echoService, { echo: (text) => `${text} ${node.name}` });
}
