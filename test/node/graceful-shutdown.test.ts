import assert from 'node:assert/strict';
import { must } from '../../src/base/assert.ts';
import { sleep } from '../../src/base/time/waiting.ts';
import { SimTarget } from '../testing/scenarios/bridges/sim-target.ts';
import { SimBrokers } from '../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../testing/scenarios/broker/sim-mqtt-client.ts';
import { SimFleet } from '../testing/scenarios/devices/sim-fleet.ts';
import { nodeRunners, startRunner } from '../../src/features/rules/cluster/node-runners.ts';
import { yamlToRules } from '../testing/scenarios/rules/sim-rules.ts';
import { hostOf } from '../../src/host/host-of.ts';
import { type ClusterNode, defineObject } from '../../src/index.ts';
import { registry as registryFeature } from '../../src/state/registry/feature.ts';
import { type SimCluster, withReplication } from '../../src/testing/sim-cluster.ts';

type Write = (id: number) => Promise<unknown>;

const names = ['a', 'b', 'c'];
const edgeKey = 'the key of the edge';
const topics = ['/device/meter/*/message/**'];
const rule = "name: hot\nfrom: '/device/meter/{device}/message/**'\neach: device\nalarm: { raise: 'true' }";
const counter = defineObject('counter', {
  slots: 16,
  state: { count: 0 },
  methods: { add: ({ state }) => ++state.count },
});

/** Three brokers whose reports go to a stream, a rule and a bridge. Each node is the leader of one more stream. */
async function startPlant(): Promise<SimCluster> {
  const brokers = new SimBrokers(1, names, { slots: 8 }, { ...withReplication(names), accounts: { edge: edgeKey } });
  const { cluster } = brokers;
  const fleet = new SimFleet(cluster);
  brokers.openDevices = async (node) => {
    await fleet.open(node, true);
    const accept = (client: Parameters<SimFleet['accept']>[1]) => fleet.accept(node.name, client);
    return { accept, findCommandFilter: () => undefined, reportUnreceived: () => undefined };
  };
  await cluster.settle(new SimTarget(cluster, 'cloud', []).listen());
  await brokers.open(names);
  const start = async (node: ClusterNode): Promise<void> => {
    const ruleCluster = { ...(await nodeRunners(node).host.cluster()), slots: 8 };
    await startRunner(node, yamlToRules(rule, node.parts.clock), {}, { cluster: async () => ruleCluster });
    await node.bridges.start('up', { server: 'tcp://cloud', forwards: topics });
    await node.objects.define(counter);
    await node.streams.define(`of-${node.name}`);
  };
  await cluster.settle(Promise.all(names.map((name) => start(cluster.node(name)))));
  await cluster.settle(cluster.node('a').streams.define('reports', { topics }));
  const edge = { hub: names.map((name) => `${name}:7700`), key: edgeKey };
  await cluster.settle(cluster.start('edge', { data: '/data', label: 'edge', seeds: [], edge }));
  await cluster.pass(5000);
  return cluster;
}

async function createWrites(cluster: SimCluster, name: string, victim: string): Promise<Record<string, Write>> {
  const { streams, objects, registry, parts } = cluster.node(name);
  const stream = await cluster.settle(streams.open(`of-${victim}`));
  const client = new SimMqttClient(cluster, { clientId: `on-${name}` });
  client.connect(name);
  await cluster.until(() => client.state === 'connected');
  return {
    stream: (id) => stream.append(id, { id: `${name} ${id}` }),
    object: (id) =>
      Promise.all(Array.from({ length: 16 }, (_, key) => objects.get(counter, `key ${key + (id % 2) * 16}`).add())),
    registry: (id) => registry.put(`/${name}`, `${id}`),
    async report(id) {
      const payload = JSON.stringify({ id });
      client.publish(`meter/${name}${id % 16}/report`, payload, 1);
      while (!client.acknowledged.has(payload)) await sleep(parts.clock, 5);
    },
  };
}

/** A write ends when the hub has it. The victim is the leader of the stream that collects. */
async function createEdgeWrite(cluster: SimCluster, victim: string): Promise<Write> {
  const { streams, parts } = cluster.node('edge');
  const sources = [{ edge: '*', stream: 'readings' }];
  await cluster.settle(cluster.node(victim).streams.define('collected', { sources }));
  const readings = await cluster.settle(streams.define('readings'));
  return async (id) => {
    const { sequence } = await readings.append(id);
    while (((await readings.info()).upstream?.[0]?.position ?? 0) <= sequence) await sleep(parts.clock, 20);
  };
}

async function findLeader(cluster: SimCluster): Promise<string> {
  const voters = must(hostOf(cluster.node('a')).find(registryFeature)?.admin, 'the voters');
  const statuses = [...(await cluster.settle(voters.voters())).values()];
  const leaders = statuses.flatMap((status) => ('role' in status && status.role === 'leader' ? status.node : []));
  return must(leaders[0], 'a leader');
}

/** The longest time of one write on the other nodes, for each kind of data. */
async function measureStop(cluster: SimCluster, victim: string): Promise<Record<string, number>> {
  const { clock } = cluster.network.machine('clients');
  const longestMs: Record<string, number> = {};
  const done = new AbortController();
  const repeat = async (kind: string, write: Write): Promise<void> => {
    for (let id = 0; !done.signal.aborted; id += 1) {
      const startMs = clock.now();
      await write(id);
      longestMs[kind] = Math.max(longestMs[kind] ?? 0, Math.round(clock.now() - startMs));
      await sleep(clock, 50);
    }
  };
  const loops = [repeat('edge', await createEdgeWrite(cluster, victim))];
  for (const name of names.filter((one) => one !== victim)) {
    const writes = await createWrites(cluster, name, victim);
    loops.push(...Object.entries(writes).map(([kind, write]) => repeat(kind, write)));
  }
  // Busy nodes answer this late, so that each step of a handover counts.
  cluster.network.faults.setEverywhere({ delayMinMs: 15, delayMaxMs: 30 });
  await cluster.pass(1000);
  await cluster.settle(cluster.stop(victim));
  await cluster.pass(2000);
  done.abort();
  await cluster.settle(Promise.all(loops));
  for (const name of cluster.running) cluster.kill(name, 'reset');
  return longestMs;
}

describe('the graceful shutdown of one of three nodes with replication', function () {
  this.timeout(180_000);

  it('delays no write on the others for more than a second, even if it leads the registry @slow', async () => {
    const cluster = await startPlant();
    const longestMs = await measureStop(cluster, await findLeader(cluster));
    const slow = Object.entries(longestMs).filter(([, ms]) => ms > 1000);
    assert.deepEqual([Object.keys(longestMs).length, slow], [5, []]);
  });
});
