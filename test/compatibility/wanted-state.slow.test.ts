/** Wanted state in a cluster that gets a node of the recorded release. */
import assert from 'node:assert/strict';
import type { ClusterNode } from '../../src/index.js';
import { placementOf } from '../../src/state/placement/feature.js';
import { drawLabel, eventually } from '../integration/process-fixture.js';
import { joinTimeoutMs } from '../patient-join.js';
import { recordedRelease, todayFolder } from './history.js';
import { buildRelease, needRelease } from './old-release.js';
import { loadPackage, loadSources, type Product, quiet } from './product.js';

const names = Array.from({ length: 24 }, (_, at) => `p/d${at}`);

describe(`wanted state beside a node of ${recordedRelease}`, function mixed() {
  this.timeout(180_000);
  const running: ClusterNode[] = [];
  const label = drawLabel();
  after(async () => {
    for (const node of running.toReversed()) await node.stop();
  });

  async function start(product: Product, name: string): Promise<ClusterNode> {
    const seeds = running.map(({ address }) => address);
    const node = product.createNode({ name, port: 0, seeds, joinTimeoutMs, label, logger: quiet });
    running.push(node);
    await node.start();
    await node.devices.get('p/none');
    return node;
  }

  it('is refused while that node keeps devices, and survives its changes of the records', async function rewrites() {
    needRelease(this, recordedRelease);
    const node = await start(await loadSources(todayFolder), 'new');
    const { devices } = node;
    await devices.want('site=north', { limit: 80 });
    for (const name of names) {
      await devices.put(name);
      await devices.want(name, { own: name });
    }
    const old = await start(await loadPackage(buildRelease(recordedRelease)), 'old');
    const placement = await placementOf(node);
    await eventually('the old node has its share', () => {
      const places = names.map((name) => placement.explain('devices', name));
      return places.some(({ owner }) => owner === 'old') && places.every(({ state }) => state === 'placed');
    });
    const ofNew = names.filter((name) => placement.explain('devices', name).owner === 'new');
    await assert.rejects(devices.want('p/*', { on: true }), { code: 'incompatible', message: /old/ });
    for (const name of names) await old.devices.put(name, { labels: { site: 'north' } });
    const counts = [await devices.count({ wanted: 'pending' }), await devices.count({ wanted: 'in-sync' })];
    assert.deepEqual(
      counts.map(({ unknown }) => unknown),
      [ofNew.length, 0],
    );
    await running.pop()?.stop();
    for (const name of names) assert.deepEqual((await devices.get(name)).wanted?.values, { own: name, limit: 80 });
  });
});
