/** Desired state in a cluster that gets a node of the release 23bcc59. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { readField } from '../../src/base/errors.ts';
import { hubRequestsContract } from '../../src/features/edge/edge-contract.ts';
import type { ClusterNode, NodeOptions } from '../../src/index.ts';
import { placementOf } from '../../src/state/placement/feature.ts';
import { drawLabel, eventually } from '../integration/process-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { earlyRelease, todayFolder } from './history.ts';
import { buildRelease, needRelease } from './old-release.ts';
import { loadPackage, loadSources, type Product, quiet } from './product.ts';

const names = Array.from({ length: 24 }, (_, at) => `p/d${at}`);

describe(`desired state in a cluster with a node of ${earlyRelease}`, function mixed() {
  this.timeout(180_000);
  const running: ClusterNode[] = [];
  const label = drawLabel();
  let folder: string;
  beforeEach(() => void (folder = mkdtempSync(join(tmpdir(), 'scalebus-wanted-'))));
  afterEach(async () => {
    for (const node of running.splice(0).toReversed()) await node.stop();
    rmSync(folder, { recursive: true });
  });

  async function start(product: Product, name: string, more: NodeOptions = {}): Promise<ClusterNode> {
    const seeds = running.map(({ address }) => address);
    const node = product.createNode({ name, port: 0, seeds, joinTimeoutMs, label, logger: quiet, ...more });
    running.push(node);
    await node.start();
    await node.devices.get('p/none');
    return node;
  }

  it('is refused while that node stores devices, and survives its changes to the records', async function rewrites() {
    needRelease(this, earlyRelease);
    const node = await start(await loadSources(todayFolder), 'new');
    const { devices } = node;
    await devices.want('site=north', { limit: 80 });
    for (const name of names) {
      await devices.put(name);
      await devices.want(name, { own: name });
    }
    const old = await start(await loadPackage(buildRelease(earlyRelease)), 'old');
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

  it('is reported as absent to an edge whose hub runs that release', async function asksHub() {
    needRelease(this, earlyRelease);
    const key = 'the secret of hall 1';
    const accounts = { hall: { key, publish: ['/device/**'], answer: ['/device/**'] } };
    const old = await loadPackage(buildRelease(earlyRelease));
    const hub = await start(old, 'center', { key: 'the key of the cluster', accounts });
    const options = { seeds: [], data: folder, edge: { hub: [hub.address], key } };
    const client = (await start(await loadSources(todayFolder), 'hall', options)).rpc.client(hubRequestsContract);
    const ask = (question: 'wanted' | 'firmware'): Promise<unknown> =>
      client[question]({ device: 'p/a' }).catch((error: unknown) => readField(error, 'code'));
    await eventually('the edge has its hub', async () => (await ask('wanted')) !== 'unavailable');
    assert.deepEqual([await ask('wanted'), await ask('firmware')], [null, null]);
  });
});
