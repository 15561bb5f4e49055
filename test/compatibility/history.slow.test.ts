/** A history is switched on while the cluster still has a node of the release 23bcc59. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import mqtt from 'mqtt';
import type { ClusterNode, NodeOptions } from '../../src/index.ts';
import { drawLabel, eventually } from '../integration/process-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { earlyRelease, todayFolder } from './history.ts';
import { buildRelease, needRelease } from './old-release.ts';
import { loadPackage, loadSources, type Product, quiet } from './product.ts';

const dayMs = 86_400_000;
const streams = ['inbox', 'commits', 'young', 'days', 'hours'].map((part) => `history.default.${part}`);

describe(`a history in a cluster with a node of ${earlyRelease}`, function mixedHistory() {
  this.timeout(180_000);
  let old: Product;
  let today: Product;
  let folder: string;
  let label: string;
  const running: ClusterNode[] = [];

  before(async function load() {
    needRelease(this, earlyRelease);
    [old, today] = [await loadPackage(buildRelease(earlyRelease)), await loadSources(todayFolder)];
  });
  beforeEach(() => {
    [folder, label] = [mkdtempSync(join(tmpdir(), 'scalebus-history-')), drawLabel()];
  });
  afterEach(async () => {
    for (const node of running.splice(0).toReversed()) await node.stop();
    rmSync(folder, { recursive: true });
  });

  async function start(product: Product, name: string, options: NodeOptions = {}): Promise<ClusterNode> {
    const seeds = running.map(({ address }) => address);
    const node = product.createNode({
      name,
      data: join(folder, name),
      port: 0,
      seeds,
      joinTimeoutMs,
      label,
      logger: quiet,
      ...options,
    });
    await node.start();
    running.push(node);
    await eventually('all nodes know each other', () =>
      running.every((one) => one.rpc.instances('scalebus.node').length === running.length),
    );
    return node;
  }

  async function stop(node: ClusterNode): Promise<void> {
    running.splice(running.indexOf(node), 1);
    await node.stop();
  }

  /** Sends a report through a broker of this node. */
  async function report(product: Product, node: ClusterNode, n: number): Promise<void> {
    const broker = product.createMqttBroker(node, { listen: '127.0.0.1:0', devices: true });
    await broker.start();
    const device = await mqtt.connectAsync(broker.urls[0] ?? '', { clientId: 'b1', reconnectPeriod: 0 });
    await device.publishAsync('boiler/b1/report', JSON.stringify({ n }), { qos: 1 });
    await device.endAsync();
    await broker.stop();
  }

  async function readNumbers({ history }: ClusterNode): Promise<string> {
    return (await history.points({ from: '3d' })).items.map(({ properties }) => properties['n']).join();
  }

  async function readStatus({ address }: ClusterNode): Promise<string> {
    const { out, errors } = await today.run('status', '--node', address);
    return out + errors;
  }

  async function listReplicas(node: ClusterNode): Promise<readonly string[]> {
    const infos = await Promise.all(streams.map(async (name) => (await node.streams.open(name)).info()));
    return [...new Set(infos.map(({ home: leader, copy }) => [leader, copy ?? []].flat().toSorted().join('+')))];
  }

  it('records the devices of that node, and warns the operator about it until it is upgraded', async () => {
    const earlier = await start(old, 'old', { registry: true });
    const node = await start(today, 'a', { history: true, registry: { voters: [earlier.address] } });
    await eventually('the old node knows the inbox', async () => (await earlier.streams.list()).length === 5);
    await report(old, earlier, 1);
    await eventually('the history has the report', async () => (await readNumbers(node)) === '1');
    const { items, notes } = await node.history.entries({});
    assert.equal(items[0]?.name, 'online');
    assert.match(String(notes), /no commands and alarms from nodes of an earlier release.*: old$/);
    assert.match(await readStatus(node), /earlier release.*: old/);
    assert.deepEqual(await listReplicas(node), ['a']);

    await stop(earlier);
    const upgraded = await start(today, 'old', {
      history: true,
      registry: true,
      port: Number(earlier.address.split(':')[1]),
    });
    await eventually('the upgraded node answers', async () => (await readNumbers(upgraded).catch(String)) === '1');
    assert.equal((await upgraded.history.entries({})).notes, undefined);
    assert.doesNotMatch(await readStatus(node), /earlier release/);
  });

  it('runs as a resource on the other nodes, and the response to apply names that node', async () => {
    const earlier = await start(old, 'old', { registry: true });
    const node = await start(today, 'a', { registry: { voters: [earlier.address] } });
    const { revision } = await node.resources.apply([{ file: 'history.yaml', text: '{ kind: history, name: all }' }]);
    const reports = await node.resources.wait(revision);
    assert.deepEqual(
      reports.map(({ state }) => state),
      ['ready', 'ready'],
    );
    assert.match(JSON.stringify(reports), /nodes of an earlier release.*: old"/);
    await eventually('the old node knows the inbox', async () => (await earlier.streams.list()).length === 5);
    await report(old, earlier, 1);
    await eventually('the history has the report', async () => (await readNumbers(node)) === '1');
  });

  it('places no stream on that node, and with replication gets its replicas once that node is upgraded', async () => {
    const voter = await start(today, 'voter', { registry: true, data: undefined });
    const registry = { voters: [voter.address] };
    const options = { history: true, copies: 2, registry } as const;
    const earlier = await start(old, 'old', { registry });
    const node = await start(today, 'a', options);
    const waitForReplicas = (replicas: string): Promise<void> =>
      eventually(replicas, async () => String(await listReplicas(node).catch(String)) === replicas, 60_000);
    await waitForReplicas('a');
    await node.history.write([{ device: 'boiler/b1', timeMs: Date.now() - dayMs, properties: { n: 1 } }]);
    await report(old, earlier, 2);
    await eventually('the history has the report', async () => (await readNumbers(node)) === '1,2');
    await node.history.compact();
    assert.deepEqual(await listReplicas(node), ['a']);

    await stop(earlier);
    const upgraded = await start(today, 'old', options);
    await waitForReplicas('a+old');

    // An old node that joins later does not replace a replica, so the history waits for the next new node.
    const late = await start(old, 'late', { registry });
    await stop(node);
    await assert.rejects(readNumbers(upgraded), /has no in-sync replica on a second node/);
    const next = await start(today, 'b', options);
    await eventually('b+old', async () => String(await listReplicas(next).catch(String)) === 'b+old', 60_000);
    await report(old, late, 3);
    await eventually('the history has all', async () => (await readNumbers(upgraded)) === '1,2,3');
  });
});
