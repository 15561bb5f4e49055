import assert from 'node:assert/strict';
import { sleep } from '../../src/base/time/waiting.ts';
import { createMqttBroker } from '../../src/features/broker/mqtt-broker.ts';
import { loadProtocols } from '../../src/features/devices/commands/load-protocols.ts';
import type { ClusterNode } from '../../src/node/cluster-node.ts';
import type { NodeOptions } from '../../src/node/options/node-options.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';
import { LoadBalancer } from './load-balancer.ts';
import { WebServer } from './web-server.ts';

const firstServers = ['a', 'b', 'c'];
const spareServers = ['d', 'e', 'f'];
const edgeKey = 'the key of the edge in the hall';
const dataKey = 'the data key, which never changes at this site';
/** No step of a healthy site takes longer. */
const patienceMs = 300_000;

/** Ample time for a node to store the outcome of a handler. */
const storeOutcomeMs = 200;

/** Where the runs of jobs are stored. */
export type RunStore = 'stream' | 'registry';

export const addressOf = (name: string): string => `${name}:7700`;

/**
 * A simulated production site, at the default options apart from fewer slots and a data key:
 *
 * - The *servers* are nodes with a data directory, three replicas, a broker, a console and the application's handlers.
 * - `app` is a node without data, from which the application makes its requests. It is never restarted.
 * - `edge` is a single node at a remote site, with a broker of its own.
 */
export class Site {
  readonly sim: SimCluster;
  readonly http: LoadBalancer;
  readonly web: WebServer;
  /** The servers that belong to the cluster, whether or not they run at the moment. */
  readonly servers: string[] = [...firstServers];
  readonly voters: string[];
  /** The machines that have never run a node. */
  readonly spares: string[] = [...spareServers];
  readonly devices: { reconnect(): void }[] = [];
  /** Starts the application's handlers on a server. */
  serve: (node: ClusterNode) => Promise<unknown> = async () => undefined;
  readonly #logger: NodeOptions['logger'];
  /** True during an outage that the operator has announced. */
  isClosed = false;
  #openRequests = 0;

  constructor(seed: number, logger: NodeOptions['logger'] = false, runStore: RunStore = 'stream') {
    // Runs stay in the registry if its only voter has no data directory.
    this.voters = runStore === 'stream' ? [...firstServers] : ['app'];
    this.sim = new SimCluster(seed, [...firstServers, ...spareServers, 'app', 'edge']);
    this.sim.objectSlots = 8;
    this.http = new LoadBalancer(this.sim.simulator);
    this.web = new WebServer(this.sim);
    this.#logger = logger;
  }

  get app(): ClusterNode {
    return this.sim.node('app');
  }

  get edge(): ClusterNode {
    return this.sim.node('edge');
  }

  /** A server that runs and is not stopping. */
  pickServer(): ClusterNode {
    const running = this.sim.running.filter((name) => this.servers.includes(name)).map((name) => this.sim.node(name));
    return running.find(({ state }) => state === 'running') ?? assert.fail('no server runs');
  }

  get nowMs(): number {
    return this.sim.simulator.now();
  }

  /** Starts all nodes, and applies the resources before the application's handlers start. */
  async open(resources: readonly string[], edgeResources: readonly string[]): Promise<void> {
    const nodes = await Promise.all(this.servers.map((name) => this.#startNode(name)));
    await this.sim.start('app', this.#memberOptions());
    await this.apply(this.app, resources);
    await Promise.all(nodes.map((node) => this.#startModules(node)));
    if (edgeResources.length === 0) return;
    const edge = { hub: [...firstServers, ...spareServers].map(addressOf), name: 'hall', key: edgeKey };
    const alone = { label: 'edge', seeds: [], data: '/data' } as const;
    await this.sim.start('edge', { ...alone, edge, logger: this.#logger });
    await this.apply(this.edge, edgeResources);
    await startBroker(this.edge);
  }

  async apply({ resources }: ClusterNode, documents: readonly string[]): Promise<void> {
    if (documents.length === 0) return;
    const { revision } = await resources.apply([{ file: 'day.yaml', text: documents.join('\n---\n') }]);
    const reports = await resources.wait(revision);
    assert.deepEqual(
      reports.filter(({ state }) => state !== 'ready'),
      [],
    );
  }

  /** Starts a server in the order of `scalebus node`, and resolves when it is ready. */
  async startServer(name: string): Promise<void> {
    await this.#startModules(await this.#startNode(name));
  }

  /**
   * Runs a request of the application. It is postponed while all servers are being restarted, because an operator
   * announces such an outage. Devices and workers know nothing of it.
   */
  async whenOpen<Result>(request: () => Promise<Result>): Promise<Result> {
    while (this.isClosed) await this.until(() => !this.isClosed, 'the end of the outage');
    this.#openRequests += 1;
    try {
      return await request();
    } finally {
      this.#openRequests -= 1;
    }
  }

  /** Spends time in a handler. A restart of all nodes waits for a moment at which none runs. */
  async work(durationMs: number): Promise<void> {
    this.#openRequests += 1;
    await this.sleep(durationMs);
    void this.sleep(storeOutcomeMs).then(() => (this.#openRequests -= 1));
  }

  /** Runs `outage` while the application makes no requests. */
  async whileClosed(outage: () => Promise<void>): Promise<void> {
    this.isClosed = true;
    await this.until(() => this.#openRequests === 0, 'the end of all requests', { everyMs: 10 });
    await outage();
    this.isClosed = false;
  }

  sleep(durationMs: number): Promise<void> {
    return sleep(this.sim.simulator, durationMs);
  }

  async until(
    condition: () => boolean | Promise<boolean>,
    what: string,
    { everyMs = 100, maxMs = patienceMs } = {},
  ): Promise<void> {
    for (const endMs = this.nowMs + maxMs; !(await condition()); await this.sleep(everyMs)) {
      assert.ok(this.nowMs < endMs, `waited in vain for ${what}`);
    }
  }

  #memberOptions(): NodeOptions {
    const registry = { voters: this.voters.map(addressOf) };
    return { seeds: this.servers.map(addressOf), registry, dataKey, logger: this.#logger };
  }

  #startNode(name: string): Promise<ClusterNode> {
    const accounts = {
      hall: { key: edgeKey, publish: ['/device/**', '/alarm/**'], answer: ['/device/*/*/command/*'] },
    };
    return this.sim.start(name, {
      ...this.#memberOptions(),
      data: '/data',
      // The side whose runs are in the registry has fewer voters, and must keep the same replicas.
      ...(this.voters.length < 3 && { copies: 3 }),
      accounts,
      tags: { role: 'server' },
    });
  }

  async #startModules(node: ClusterNode): Promise<void> {
    await node.startup.whenReady();
    await this.serve(node);
    await startBroker(node);
    await this.http.add(node);
  }
}

async function startBroker(node: ClusterNode): Promise<void> {
  await createMqttBroker(node, {
    listen: `${node.name}:1883`,
    insecure: true,
    slots: 8,
    logins: [{ kind: 'accounts' }, { kind: 'anonymous' }],
    devices: { protocol: await loadProtocols(['json', 'tasmota']) },
  }).start();
}
