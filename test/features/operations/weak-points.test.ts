import assert from 'node:assert/strict';
import { type Logger, silentLogger } from '../../../src/base/logger.ts';
import { invokeOnNode } from '../../../src/host/operations-service/operations-contract.ts';
import { healthOf, mergeWeakPoints } from '../../../src/host/node-health.ts';
import { type ClusterNode, defineObject, type NodeOptions } from '../../../src/index.ts';
import { weakPointsToLines } from '../../../src/state/resources/commands/resource-lines.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];
const stored = { data: 'data', registry: { voters: names.map((name) => `${name}:7700`) } };
const order = defineObject('order', { slots: 4, state: { count: 0 }, methods: { add: ({ state }) => ++state.count } });

async function startAll(optionsOf: (name: string) => NodeOptions): Promise<SimCluster> {
  const cluster = new SimCluster(1, names);
  await cluster.settle(Promise.all(names.map((name) => cluster.start(name, { ...stored, ...optionsOf(name) }))));
  await cluster.pass(5000);
  return cluster;
}

function createLogged(): { cluster: SimCluster; logger: Logger; lines: string[] } {
  const lines: string[] = [];
  const noteAs = (level: string) => (text: string) => void lines.push(`${level}: ${text}`);
  const logger = { ...silentLogger, error: noteAs('error'), warn: noteAs('warn'), info: noteAs('info') };
  return { cluster: new SimCluster(1, names), logger, lines };
}

function isAboutRegistry(line: string): boolean {
  return line.includes('of the registry') && line.includes('found');
}

async function defineData(cluster: SimCluster): Promise<void> {
  const { streams } = cluster.node('a');
  await cluster.settle(streams.define('plain'));
  await cluster.settle(streams.define('reports', { copies: 2, topics: ['/report'] }));
  await cluster.settle(Promise.all(names.map((name) => cluster.node(name).objects.define(order))));
  await cluster.pass(5000);
}

async function subjectsOf(cluster: SimCluster, node: ClusterNode): Promise<readonly string[]> {
  const reports = await cluster.settle(node.resources.status());
  return mergeWeakPoints(reports.map(({ weakPoints }) => weakPoints))
    .map(({ subject }) => subject)
    .toSorted();
}

describe('the single points of failure', () => {
  it('are each listed once in a cluster with one replica', async () => {
    const cluster = await startAll(() => ({ copies: 1 }));
    assert.deepEqual(await subjectsOf(cluster, cluster.node('b')), []);
    await defineData(cluster);
    const subjects = await subjectsOf(cluster, cluster.node('b'));
    assert.deepEqual(subjects, ['stream plain']);
    const waited = await cluster.settle(cluster.node('b').resources.wait(1, 0));
    assert.deepEqual(weakPointsToLines(waited), []);
  });

  it('do not include reports because a node without data has loaded the devices of a replicated cluster @slow', async () => {
    const cluster = await startAll(() => ({}));
    const app = await cluster.settle(cluster.start('app', { registry: stored.registry }));
    await cluster.settle(Promise.all(names.map((name) => cluster.node(name).devices.list())));
    await cluster.pass(5000);
    await cluster.settle(app.devices.list());
    await cluster.pass(5000);
    assert.deepEqual(await subjectsOf(cluster, app), []);
  });

  it('are absent with replication on three machines @slow', async () => {
    const cluster = await startAll(() => ({}));
    await defineData(cluster);
    assert.deepEqual(await subjectsOf(cluster, cluster.node('b')), []);
  });

  it('include a bridge queue with one replica, until the suggested fix is applied @slow', async () => {
    const cluster = await startAll(() => ({}));
    const { resources } = cluster.node('b');
    const apply = async (fields: string): Promise<string> => {
      const text = `kind: bridge\nname: up\nserver: tcp://cloud\nnodes: [a]\nforwards: [/up]\n${fields}\n`;
      await cluster.settle(resources.apply([{ file: 'f', text }]));
      await cluster.pass(5000);
      return weakPointsToLines(await cluster.settle(resources.status())).join();
    };
    const named = /stream bridge\.up.*one replica.*`queue: \{ copies: 3 \}`/;
    assert.equal(await apply(''), '');
    assert.match(await apply('queue: { copies: 1 }'), named);
    assert.match(await apply(''), named);
    assert.equal(await apply('queue: { copies: 3 }'), '');
  });

  it('include a stream from before the cluster had replicas, until its first follower is in sync @slow', async () => {
    const cluster = await startAll(() => ({ copies: 1 }));
    const stream = await cluster.settle(cluster.node('a').streams.define('old'));
    for (let count = 0; count < 3; count += 1) await cluster.settle(stream.append(new Uint8Array(500_000)));
    await cluster.settle(Promise.all(names.map((name) => cluster.stop(name))));
    await cluster.settle(Promise.all(names.map((name) => cluster.start(name, { ...stored, copies: 3 }))));
    const seen = new Set<string>();
    const look = (): boolean => {
      const points = cluster.running.flatMap((name) => healthOf(cluster.node(name)).weakPoints());
      for (const { subject, message } of points) seen.add(`${subject}: ${message}`);
      return seen.size > 0 && points.length === 0;
    };
    await cluster.until(look);
    assert.match([...seen].join(), /stream old: its second replica is not in sync/);
    assert.equal((await cluster.settle(cluster.node('a').streams.list()))[0]?.definition.strict, true);
  });

  it('include a stream with its own copies option while its appends are confirmed by only one disk @slow', async () => {
    const cluster = await startAll(() => ({}));
    const node = cluster.node('a');
    const stream = await cluster.settle(node.streams.define('own', { copies: 1 }));
    for (let count = 0; count < 20; count += 1) await cluster.settle(stream.append(new Uint8Array(500_000)));
    const isNamed = (): boolean =>
      healthOf(node)
        .weakPoints()
        .some(({ subject }) => subject === 'stream own');
    const changed = node.streams.update('own', { copies: 3, strict: false });
    const seen = new Set<string>();
    for (let copies = 1; copies === 1;) {
      const receipt = stream.append(1).then((one) => ({ ...one, isNamed: isNamed() }));
      const last = await cluster.settle(receipt);
      copies = last.copies ?? 1;
      if (copies === 1) seen.add(`one disk, named: ${last.isNamed}`);
    }
    await cluster.settle(changed);
    assert.deepEqual([...seen], ['one disk, named: true']);
    assert.ok(!isNamed());
    await cluster.settle(Promise.all(['b', 'c'].map((name) => cluster.stop(name))));
    assert.equal((await cluster.settle(stream.append(2))).copies, 1);
    assert.ok(isNamed());
  });

  it('do not include a missing registry in the log of a voter that starts slowly', async () => {
    const { cluster, logger, lines } = createLogged();
    await cluster.settle(cluster.start('a', { ...stored, copies: 3 }));
    const starting = cluster.start('b', { ...stored, copies: 3, logger });
    await cluster.until(() => lines.includes('info: link up'));
    cluster.network.machine('b').loop.stall(31_000, 'immediate');
    await cluster.settle(starting);
    await cluster.pass(31_000);
    assert.deepEqual(lines.filter(isAboutRegistry), []);
  });

  it('name late voters as a possible cause of a missing registry, and log when it is found', async () => {
    const { cluster, logger, lines } = createLogged();
    await cluster.settle(cluster.start('a', { data: 'data', copies: 3, registry: false, logger }));
    await cluster.pass(31_000);
    await cluster.settle(cluster.start('b', { data: 'data', copies: 3, registry: true }));
    await cluster.pass(5000);
    assert.deepEqual(lines.filter(isAboutRegistry), [
      'error: this node has found no voter of the registry, so it acknowledges no reports: start the voters, and check the seeds. Give the option registry only if the cluster has never had one',
      'info: this node has found the voters of the registry',
    ]);
  });

  it('include a single node and its only voter', async () => {
    const cluster = new SimCluster(1, ['a']);
    const node = await cluster.settle(cluster.start('a', { data: 'data' }));
    await cluster.settle(node.streams.define('plain'));
    const found = await cluster.settle(invokeOnNode(node.rpc, { node: 'a', timeoutMs: 5000 }, 'weakPoints', undefined));
    assert.deepEqual(
      found.map(({ subject }) => subject),
      ['all stored data', 'registry', 'stream plain'],
    );
  });

  it('cannot be fixed by replication on a node without a data directory', async () => {
    await assert.rejects(
      async () => new SimCluster(1, ['a']).start('a', { copies: 3 }),
      /copies needs the option data/,
    );
  });
});
