/** Behaviour and examples that the guides show, and that no other test covers. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { checkEncrypted } from '../../src/cli/login/console-client.ts';
import { resolveNodeConfig } from '../../src/cli/node-config.ts';
import { packageVersion } from '../../src/base/version.ts';
import { findColumns } from '../../src/features/devices/commands/device-columns.ts';
import { builtInRequests } from '../../src/features/devices/session/named-requests.ts';
import { ProcessMetrics } from '../../src/io/metrics/process-metrics.ts';
import { createNode } from '../../src/node/create-node.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';
import { TenantSite } from '../cluster/access/tenant-site.ts';
import { readNamedBlock } from './snippets.ts';

describe('a pre-provisioned device token', () => {
  it('is imported from the column Access token, while the column token is a password', () => {
    assert.deepEqual(findColumns(['Access token']), [
      { title: 'Access token', field: 'secret', key: 'password', secondKey: 'accessToken' },
    ]);
    assert.ok(!JSON.stringify(findColumns(['token'])).includes('accessToken'));
  });

  it('is set over HTTP @slow', async function setsToken() {
    this.timeout(120_000);
    const site = await TenantSite.start({});
    const bodyOf = (accessToken: string) => ({ device: 'boiler/b1', entry: { secrets: { accessToken } } });
    await site.read('root', 'devices/put', bodyOf('TOKEN'));
    assert.match(await site.read('root', 'devices/try-put', bodyOf('TOKEN')), /unchanged/);
    assert.match(await site.read('root', 'devices/try-put', bodyOf('OTHER')), /secrets\.accessToken/);
  });
});

describe('a device with the JSON topics', () => {
  it('has no request for the values that it has reported', () => {
    assert.deepEqual([...builtInRequests].toSorted(), ['file', 'firmware', 'provision', 'wanted']);
  });
});

describe('the flags and variables of the guides', () => {
  it('install the package from a clone, or from the tarball of this version', () => {
    const guide = 'docs/guide/getting-started.md';
    assert.match(readNamedBlock(guide, 'install'), /^npm install "git\+file:\/\/\/\S+"$/);
    const [, clone] = /^cd (\S+) && npm ci && npm pack\n/.exec(readNamedBlock(guide, 'tarball')) ?? [];
    assert.ok(readNamedBlock(guide, 'tarball').endsWith(`\nnpm install ${clone}/scalebus-${packageVersion}.tgz`));
  });

  it('install what the files of the tutorial about services import', () => {
    const page = 'docs/tutorials/services-and-events.md';
    const [, others = ''] = /^npm install "git\+file:\S+" (.*)$/.exec(readNamedBlock(page, 'install')) ?? [];
    const imports = readFileSync(page, 'utf8').match(/(?<= from ')(?!node:)\w[^'/]*/g) ?? [];
    assert.deepEqual(new Set(imports), new Set(['scalebus', ...others.split(' ')]));
  });

  it('name the counters of a bridge as its command prints them', () => {
    const page = 'docs/guide/bridges.md';
    assert.ok(readNamedBlock(page, 'fail-output').replaceAll(/\d+ /g, '').includes(readNamedBlock(page, 'balance')));
  });

  it('allow plain HTTP to another machine only with SCALEBUS_PLAIN_HTTP=true', () => {
    const url = 'http://console.example';
    checkEncrypted(url, { SCALEBUS_PLAIN_HTTP: 'true' });
    assert.throws(() => checkEncrypted(url, { SCALEBUS_PLAIN_HTTP: 'false' }), { code: 'insecure-address' });
  });

  it('give a node its earlier data key, the account of its edge, and traces', () => {
    const [key, earlier] = ['the new key that has all 32 characters', 'the old key that has all 32 characters'];
    const env = {
      SCALEBUS_DATA_KEY: key,
      SCALEBUS_EARLIER_DATA_KEYS: earlier,
      SCALEBUS_HUB_KEY: 'the secret of hall 1',
    };
    const flags = { data: 'data', edge: true, hub: ['127.0.0.1:7700'], hubAccount: 'hall', trace: true };
    const { node } = resolveNodeConfig(flags, env);
    assert.deepEqual([node.earlierDataKeys, node.edge?.name, node.telemetry?.sdk], [[earlier], 'hall', true]);
  });
});

describe('a node of the guides', () => {
  let cluster: SimCluster;
  beforeEach(() => void (cluster = new SimCluster(1, ['a'])));

  it('completes members$ and partition$ when it stops', async () => {
    const node = await cluster.settle(cluster.start('a'));
    const completed: string[] = [];
    node.members$.subscribe({ complete: () => completed.push('members') });
    node.partition$.subscribe({ complete: () => completed.push('partition') });
    await cluster.settle(node.stop());
    assert.deepEqual(completed.toSorted(), ['members', 'partition']);
  });

  it('returns empty metricsText() if the program collects the metrics', async () => {
    const series = { add: () => undefined, set: () => undefined, observe: () => undefined };
    const metrics = { counter: () => series, gauge: () => series, histogram: () => series };
    // A simulated node has no metrics of its own.
    const node = createNode({ port: 0, seeds: [], metrics });
    await node.start();
    const text = node.metricsText();
    await node.stop();
    assert.equal(text, '');
  });

  it('returns the last record of a topic, whose sequence is valid for expect', async () => {
    const { streams } = await cluster.settle(cluster.start('a', { data: 'data' }));
    const orders = await cluster.settle(streams.define('orders', { topics: ['/order/*'] }));
    for (const id of [7, 7, 8]) await cluster.settle(orders.append(id, { topic: `/order/${id}` }));
    const readLast = async (): Promise<number> => {
      let last = 0;
      for await (const { sequence } of orders.read({ topics: ['/order/7'], untilNow: true })) last = sequence;
      return last;
    };
    const expect = await cluster.settle(readLast());
    assert.equal(expect, 2);
    await cluster.settle(orders.append(7, { topic: '/order/7', expect }));
  });

  it('gives a startup task 60 seconds', async () => {
    const { startup } = await cluster.settle(cluster.start('a'));
    startup.add('database', new Promise(() => undefined));
    const stateOf = (): unknown => startup.parts().find(({ name }) => name === 'database')?.state;
    await cluster.pass(59_000);
    assert.equal(stateOf(), 'starting');
    await cluster.pass(2000);
    assert.equal(stateOf(), 'failed');
  });

  it('cannot acquire a lock that it already holds', async () => {
    const { registry } = await cluster.settle(cluster.start('a', { registry: true }));
    const lock = await cluster.settle(registry.lock('job'));
    let isGranted = false;
    const again = registry.lock('job').then(() => (isGranted = true));
    await cluster.pass(5000);
    assert.equal(isGranted, false);
    await cluster.settle(Promise.all([lock.release(), again]));
  });

  it('shows in a metric when its secrets are encrypted, which is 30 seconds after its start', async () => {
    const options = { data: 'data', registry: true, dataKey: 'the data key, which has 32 characters' };
    const node = await cluster.settle(cluster.start('a', { ...options, metrics: new ProcessMetrics() }));
    const read = (): unknown => /^scalebus_secrets_encrypted\S* (\d)$/m.exec(node.metricsText())?.[1];
    await cluster.pass(25_000);
    assert.equal(read(), '0');
    await cluster.until(() => read() === '1', 20_000);
  });
});
