import assert from 'node:assert/strict';
import { readField } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { watchSilence } from '../../../src/features/edge/watch-silence.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { timeUntil } from '../../node/outages.ts';
import { CountedMetrics } from '../../testing/counted-metrics.ts';

const key = 'the key of the edge';
const hubs = ['a', 'b'];

/** An idle edge that is connected with the first of two nodes. */
class Site {
  readonly cluster = new SimCluster(1, hubs);
  readonly links: unknown[] = [];
  readonly #metrics = new CountedMetrics();

  async start(): Promise<this> {
    const { cluster, links } = this;
    await cluster.startAll({ data: 'data', accounts: { edge: { key } }, metrics: this.#metrics });
    const info = (text: string, fields: unknown): void => {
      if (text === 'this edge is connected with its hub') links.push(readField(fields, 'hub'));
    };
    const edge = { hub: hubs.map((name) => `${name}:7700`), key };
    const logger = { ...silentLogger, info };
    await cluster.settle(cluster.start('edge', { data: 'data', label: 'edge', seeds: [], edge, logger }));
    await cluster.pass(3000);
    return this;
  }

  /** Sets the delay of each direction between the edge and its hub. */
  delay(delayMinMs: number, delayMaxMs = delayMinMs): void {
    for (const node of hubs) {
      this.cluster.network.faults.setEdge('edge', node, { delayMinMs, delayMaxMs });
      this.cluster.network.faults.setEdge(node, 'edge', { delayMinMs, delayMaxMs });
    }
  }

  /** Counts the connections that the hub accepts in the next ten minutes. */
  async countConnections(): Promise<number> {
    const count = (): number => this.#metrics.values.get('scalebus_link_events_total{"event":"accepted"}') ?? 0;
    const before = count();
    assert.ok(before > 0);
    await this.cluster.pass(600_000);
    return count() - before;
  }

  timeToMove(): Promise<number> {
    this.cluster.network.faults.cut('edge', 'a');
    return timeUntil(this.cluster, () => this.links.length > 1);
  }
}

describe('watchSilence', () => {
  it('extends its timeout only after a second late response within a minute', async () => {
    const simulator = new Simulator({ seed: 1 });
    let bytes = 0;
    let isSilent = false;
    const pulse = { countBytes: () => bytes, ping: () => undefined };
    watchSilence(simulator, pulse, { isEnabled: () => true, onChange: (value) => (isSilent = value) });
    const seen: boolean[] = [];
    for (const quietMs of [4000, 4000, 4000, 5500, 60_000, 4000, 4000, 4000]) {
      bytes += 1;
      await simulator.runAsync(quietMs);
      seen.push(isSilent);
    }
    assert.deepEqual(seen, [true, true, false, true, true, true, true, false]);
  });
});

describe('an idle edge with two hub addresses', () => {
  it('opens no extra connection on a low-latency route @slow', async () => {
    const site = await new Site().start();
    assert.equal(await site.countConnections(), 0);
  });

  for (const [leastMs, mostMs] of [
    [600, 600],
    [950, 950],
    [400, 1000],
  ] as const) {
    it(`opens few connections if each direction takes ${leastMs} to ${mostMs} ms @slow`, async () => {
      const site = await new Site().start();
      site.delay(leastMs, mostMs);
      const count = await site.countConnections();
      assert.ok(count <= 4, `${count} connections`);
      assert.deepEqual(site.links, ['a']);
    });
  }

  it('fails over within 20 s if its route is cut and all routes are slow @slow', async () => {
    const site = await new Site().start();
    site.delay(600);
    await site.cluster.pass(120_000);
    const tookMs = await site.timeToMove();
    assert.ok(tookMs <= 20_000, `${tookMs} ms`);
  });

  it('fails over within 5 s again once its route has been fast for some minutes @slow', async () => {
    const site = await new Site().start();
    site.delay(600);
    await site.cluster.pass(60_000);
    site.delay(1);
    await site.cluster.pass(300_000);
    const tookMs = await site.timeToMove();
    assert.ok(tookMs <= 5000, `${tookMs} ms`);
  });
});
