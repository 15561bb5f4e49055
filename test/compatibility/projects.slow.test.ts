import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePort } from '../../bench/harness/ports.ts';
import { type ClusterNode, local } from '../../src/index.ts';
import { eventually } from '../integration/process-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { needRelease, previousRelease } from './previous-release.ts';
import { loadRelease, loadToday, type Product, quiet } from './product.ts';

describe(`a cluster of ${previousRelease.version} without seeds, key or label`, function projects() {
  this.timeout(180_000);
  const nodes = new Map<string, ClusterNode>();
  let folder: string;

  before(function prepare() {
    folder = mkdtempSync(join(tmpdir(), 'scalebus-projects-'));
    needRelease(this);
  });
  after(async () => {
    await Promise.all([...nodes.values()].map((node) => node.stop()));
    rmSync(folder, { recursive: true });
  });

  it('upgrades node by node, although its nodes announce no project', async () => {
    const ports = [await freePort(), await freePort(), await freePort()];
    const profile = { ...local(), ports, seeds: ports.map((port) => `127.0.0.1:${port}`) };
    const options = { hub: { data: join(folder, 'hub'), registry: true }, api: { registry: {} } };
    async function restart({ createNode }: Product, name: keyof typeof options): Promise<ClusterNode> {
      await nodes.get(name)?.stop();
      const patience = nodes.size === 0 ? {} : { joinTimeoutMs };
      const node = createNode({ name, profile, logger: quiet, ...patience, ...options[name] });
      nodes.set(name, node);
      await node.start();
      await eventually('all are members', () =>
        [...nodes.values()].every((one) => one.members().length === nodes.size),
      );
      return node;
    }
    const [old, today] = [await loadRelease(), await loadToday()];
    await (await restart(old, 'hub')).registry.put('/owner', 'shop');
    await restart(old, 'api');
    await restart(today, 'hub');
    for (const product of [old, today]) {
      const api = await restart(product, 'api');
      assert.equal((await api.registry.get('/owner'))?.value, 'shop');
    }
  });
});
