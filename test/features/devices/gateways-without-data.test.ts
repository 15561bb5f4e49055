import assert from 'node:assert/strict';
import { readField } from '../../../src/base/errors.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import { readinessOf } from '../../../src/host/readiness.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { placementOf } from '../../../src/state/placement/feature.ts';
import { nodeSinksOf } from '../../../src/state/sinks/api/node-sinks-of.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';
import { SimFleet } from '../../testing/scenarios/devices/sim-fleet.ts';
import { runRuleText } from '../rules/cluster-rules.ts';
import { collect } from './directory/fleet-fixture.ts';

const gateways = ['g1', 'g2'];
const upTo = (length: number): number[] => Array.from({ length }, (_, index) => index);

/** Data nodes that serve no device, and two machines for gateways. */
class Site {
  readonly cluster: SimCluster;
  readonly fleet: SimFleet;
  readonly stores: readonly string[];

  constructor(storeCount: number) {
    this.stores = upTo(storeCount).map((index) => `s${index + 1}`);
    this.cluster = new SimCluster(1, [...this.stores, ...gateways, 'g3']);
    this.cluster.deviceSlots = 16;
    this.fleet = new SimFleet(this.cluster);
  }

  async startStores(): Promise<void> {
    const { cluster, stores } = this;
    await cluster.settle(Promise.all(stores.map((name) => cluster.start(name, withReplication(stores)))));
  }

  async startGateway(name: string, options: NodeOptions = {}): Promise<void> {
    const seeds = this.stores.map((store) => `${store}:7700`);
    await this.cluster.settle(this.fleet.start(name, { seeds, ...options }));
  }

  async start(options?: NodeOptions): Promise<this> {
    await this.startStores();
    await this.cluster.settle(
      this.cluster.node('s1').streams.define('reports', { topics: ['/device/*/*/message/**'] }),
    );
    for (const name of gateways) await this.startGateway(name, options);
    return this;
  }

  report(gateway: string, wh: number, device = 'p/a'): Promise<boolean> {
    return this.cluster.settle(this.fleet.connect(gateway, device).report({ wh }));
  }

  async readStream(): Promise<unknown[]> {
    const stream = await this.cluster.settle(this.cluster.node('s1').streams.open('reports', { wait: '30s' }));
    const records = await this.cluster.settle(collect(stream.read({ untilNow: true, onGap: () => undefined })));
    return records.map(({ value }) => readField(readField(value, 'properties'), 'wh'));
  }

  async readLatest(node: string, device = 'p/a'): Promise<unknown> {
    return (await this.cluster.settle(this.cluster.node(node).devices.read(device))).properties['wh'];
  }
}

for (const storeCount of [1, 3]) {
  describe(`a gateway without a data directory, beside ${storeCount} data nodes`, () => {
    it('acknowledges its first report, and owns no records', async () => {
      const site = await new Site(storeCount).start();
      assert.equal(await site.report('g1', 1), true);
      assert.deepEqual([await site.readStream(), await site.readLatest('g2')], [[1], 1]);
      await site.cluster.pass(10_000);
      const { devices } = await site.cluster.settle(site.cluster.node('g2').devices.list());
      assert.deepEqual(
        devices.map(({ device, state }) => [device, state]),
        [['p/a', 'online']],
      );
      assert.deepEqual((await placementOf(site.cluster.node('g1'))).info(), []);
      assert.equal(readinessOf(site.cluster.node('g1')).isReady, true);
    });

    it('loses no acknowledged report while the data nodes restart', async () => {
      const site = await new Site(storeCount).start();
      const { cluster } = site;
      const device = site.fleet.connect('g1', 'p/a');
      await cluster.settle(Promise.all(site.stores.map((name) => cluster.stop(name))));
      const acknowledged: number[] = [];
      const reports = upTo(5).map(async (wh) => (await device.report({ wh })) && acknowledged.push(wh));
      await cluster.pass(2000);
      assert.deepEqual(acknowledged, []);
      await site.startStores();
      await cluster.settle(Promise.all(reports));
      await cluster.pass(10_000);
      assert.equal(await cluster.settle(device.report({ wh: 5 })), true);
      const stored = await site.readStream();
      assert.deepEqual(
        [...acknowledged, 5].filter((wh) => !stored.includes(wh)),
        [],
      );
    });

    for (const options of [{}, { data: '/data' }]) {
      it(`refuses no report while the other one restarts, ${'data' in options ? 'with' : 'without'} data @slow`, async () => {
        const site = await new Site(storeCount).start(options);
        const { cluster } = site;
        await cluster.pass(10_000);
        const devices = upTo(20).map((id) => site.fleet.connect('g1', `p/${id}`));
        const restart = cluster.stop('g2').then(() => site.fleet.start('g2', options));
        const outcomes: Promise<boolean>[] = [];
        for (const wh of upTo(15)) {
          for (const device of devices) {
            outcomes.push(device.report({ wh }));
            await cluster.pass(20);
          }
        }
        await cluster.settle(restart);
        assert.equal((await cluster.settle(Promise.all(outcomes))).filter((isTaken) => !isTaken).length, 0);
      });
    }

    it('loses no latest value, entry or desired value when all nodes lose power', async () => {
      const site = await new Site(storeCount).start();
      const { cluster } = site;
      await cluster.settle(cluster.node('g1').devices.want('p/*', { limit: 7 }));
      await cluster.settle(cluster.node('g1').devices.put('p/b', { labels: { site: 'north' } }));
      assert.deepEqual([await site.report('g1', 1), await site.report('g2', 2, 'p/b')], [true, true]);
      cluster.failPower();
      await site.startStores();
      await site.startGateway('g3');
      const { devices } = cluster.node('g3');
      assert.deepEqual([await site.readLatest('g3'), await site.readLatest('g3', 'p/b')], [1, 2]);
      assert.deepEqual((await cluster.settle(devices.get('p/b'))).labels, { site: 'north' });
      assert.deepEqual((await cluster.settle(devices.wanted('p/*')))[0]?.values, { limit: 7 });
    });

    it('loses no latest value when both gateways are killed', async () => {
      const site = await new Site(storeCount).start();
      const device = site.fleet.connect('g1', 'p/a');
      for (const wh of upTo(3)) {
        await site.cluster.pass(3000);
        assert.equal(await site.cluster.settle(device.report({ wh })), true);
      }
      for (const name of gateways) site.cluster.kill(name, 'reset');
      await site.startGateway('g1');
      assert.equal(await site.readLatest('g1'), 2);
    });

    it('acknowledges nothing, and knows no device, before it has reached its seeds', async () => {
      const site = new Site(storeCount);
      const { cluster } = site;
      await site.startGateway('g1');
      assert.equal(await site.report('g1', 1), false);
      await assert.rejects(cluster.settle(cluster.node('g1').devices.put('p/b')), { code: 'unavailable' });
      await cluster.pass(10_000);
      assert.match(JSON.stringify(healthOf(cluster.node('g1')).listAllWarnings()), /has not reached its cluster/);
      await site.startStores();
      await cluster.pass(15_000);
      assert.equal(await site.report('g1', 2), true);
      cluster.kill('g1', 'reset');
      assert.equal(await site.readLatest('s1'), 2);
    });
  });
}

describe('a node without a data directory', () => {
  it('learns from another gateway that the data nodes are only down', async () => {
    const site = await new Site(1).start();
    const { cluster } = site;
    await cluster.settle(cluster.stop('s1'));
    await site.startGateway('g3', { seeds: [cluster.node('g1').address] });
    assert.equal(await site.report('g3', 1), false);
    assert.equal(readinessOf(cluster.node('g3')).isReady, false);
  });

  it('acknowledges immediately in a cluster without data, and waits once a data node has joined', async () => {
    const cluster = new SimCluster(1, ['g1', 'g2', 'g3', 's1']);
    cluster.deviceSlots = 16;
    const fleet = new SimFleet(cluster);
    for (const name of gateways) await cluster.settle(fleet.start(name));
    const device = fleet.connect('g2', 'p/a');
    await cluster.settle(cluster.node('g1').devices.put('p/b', { labels: { site: 'north' } }));
    assert.equal(await cluster.settle(device.report({ wh: 0 })), true);
    assert.equal(await cluster.settle(device.report({ wh: 1 }), 1), true);
    await cluster.settle(cluster.start('s1', { data: '/data' }));
    await cluster.pass(15_000);
    assert.equal(await cluster.settle(device.report({ wh: 2 })), true);
    assert.deepEqual((await cluster.settle(cluster.node('s1').devices.get('p/b'))).labels, { site: 'north' });
    cluster.kill('s1', 'reset');
    assert.equal(await cluster.settle(device.report({ wh: 3 })), false);
  });

  it('does not load the sinks unless it uses them', async () => {
    const site = await new Site(1).start();
    const node = await site.cluster.settle(site.cluster.start('g3'));
    await site.cluster.pass(5000);
    assert.deepEqual([nodeSinksOf(node).listed.size, nodeSinksOf(site.cluster.node('g1')).listed.size], [0, 1]);
  });

  it('has reports wait for its rule, and leaves no entry when the rule returns under another node name', async () => {
    const site = await new Site(3).start();
    const { cluster } = site;
    const rule = "{ name: r, from: '/device/*/*/message/**', to: /out }";
    const outputs: unknown[] = [];
    cluster.node('g1').bus.subscribe('/out', ({ value }) => void outputs.push(readField(value, 'properties')));
    await cluster.settle(runRuleText(cluster.node('g2'), rule));
    await cluster.pass(2000);
    cluster.kill('g2', 'reset');
    assert.equal(await site.report('g1', 1), true);
    await cluster.settle(runRuleText(await cluster.settle(cluster.start('g3')), rule));
    await cluster.pass(20_000);
    assert.deepEqual(outputs, [{ wh: 1 }]);
    const { entries } = await cluster.settle(cluster.node('s1').registry.list('/takers/rule/r'));
    assert.deepEqual(
      entries.map(({ path }) => path),
      ['/takers/rule/r/g3'],
    );
  });

  it('leaves the reports to the data nodes if they run its rule too', async () => {
    const site = await new Site(3).start();
    const { cluster } = site;
    const sources = new Set<string>();
    cluster.node('g2').bus.subscribe('/out', ({ source }) => void sources.add(source));
    for (const name of ['s1', 'g1']) {
      await cluster.settle(runRuleText(cluster.node(name), "{ name: r, from: '/device/*/*/message/**', to: /out }"));
    }
    await cluster.pass(2000);
    for (const id of upTo(10)) assert.equal(await site.report('g1', id, `p/${id}`), true);
    await cluster.pass(1000);
    assert.deepEqual([...sources], ['s1']);
  });
});
