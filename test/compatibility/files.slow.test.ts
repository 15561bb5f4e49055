import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ClusterNode, NodeOptions } from '../../src/index.ts';
import { askPart, hashAll, hashOf, makeBytes, mebibyte } from '../features/files/file-fixture.ts';
import { drawLabel, eventually } from '../integration/process-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { earlyRelease, todayFolder } from './history.ts';
import { buildRelease, needRelease } from './old-release.ts';
import { loadPackage, loadSources, type Product, quiet } from './product.ts';

describe(`files in a cluster with a node of ${earlyRelease}`, function mixedFiles() {
  this.timeout(180_000);
  const running: ClusterNode[] = [];
  let old: Product;
  let today: Product;
  let folder: string;

  before(async function load() {
    needRelease(this, earlyRelease);
    [old, today] = [await loadPackage(buildRelease(earlyRelease)), await loadSources(todayFolder)];
  });
  beforeEach(() => void (folder = mkdtempSync(join(tmpdir(), 'scalebus-files-'))));
  afterEach(async () => {
    for (const node of running.splice(0).toReversed()) await node.stop();
    rmSync(folder, { recursive: true });
  });

  async function start(product: Product, name: string, options: NodeOptions): Promise<ClusterNode> {
    const usual = { name, data: join(folder, name), port: 0, seeds: [], joinTimeoutMs, logger: quiet };
    const node = product.createNode({ ...usual, label: drawLabel(), ...options });
    running.push(node);
    await node.start();
    return node;
  }

  it('are replicated with their names to the old node, and can be read from there', async () => {
    const [bytes, label] = [makeBytes(mebibyte + 1), drawLabel()];
    const first = await start(old, 'old', { label, registry: true });
    const second = await start(today, 'new', { label, seeds: [first.address] });
    await eventually('the new node keeps files', () => second.rpc.instances('scalebus.files').length > 0);
    await second.files.put('one', bytes);
    assert.equal((await second.streams.list())[0]?.copy, 'old');
    await second.stop();
    const third = await start(today, 'third', { label, seeds: [first.address] });
    await eventually('the third node keeps files', () => third.rpc.instances('scalebus.files').length > 0);
    assert.equal(await hashAll(third.files.get('one')), hashOf(bytes));
    assert.equal(await third.files.remove('one'), true);
  });

  it('are not served by an old hub, and the edge reports why', async () => {
    const key = 'the secret of hall 1';
    const hub = await start(old, 'center', { key: 'the key of the cluster', accounts: { hall: { key } } });
    const edge = await start(today, 'hall', { edge: { hub: [hub.address], key } });
    const ask = (): Promise<string> => askPart(edge, 'A'.repeat(32), 0, 1).then(String, String);
    await eventually('the edge has its hub', async () => !(await ask()).includes('not connected'));
    assert.match(await ask(), /unavailable.*earlier release/);
  });
});
