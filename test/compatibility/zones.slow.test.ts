/** Nodes with the tag `zone` beside a node of the release 98126cf8. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ClusterNode } from '../../src/index.ts';
import { drawLabel, eventually } from '../integration/process-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { todayFolder } from './history.ts';
import { buildRelease, needRelease } from './old-release.ts';
import { loadPackage, loadSources, type Product, quiet } from './product.ts';

describe('nodes with the tag zone during an upgrade', function mixedZones() {
  this.timeout(240_000);
  const nodes = new Map<string, ClusterNode>();
  const common = { port: 0, joinTimeoutMs, logger: quiet, label: drawLabel() };
  let folder: string | undefined;

  /** The letter of a name is its zone, and the digit its machine. */
  async function start(product: Product, name: string): Promise<ClusterNode> {
    folder ??= mkdtempSync(join(tmpdir(), 'scalebus-zones-'));
    const seeds = Array.from(nodes.values(), ({ address }) => address).slice(0, 1);
    const place = { host: `127.0.0.${name.charAt(1)}`, tags: { zone: name.charAt(0) } };
    const node = product.createNode({ ...common, ...place, name, seeds, data: join(folder, name) });
    nodes.set(name, node);
    await node.start();
    return node;
  }

  after(async () => {
    await Promise.all(Array.from(nodes.values(), (node) => node.stop()));
    if (folder !== undefined) rmSync(folder, { recursive: true });
  });

  it('spread their replicas across zones only when the last node is upgraded', async function upgrade() {
    needRelease(this, '98126cf8');
    // Other systems have only one address on the loopback.
    if (process.platform !== 'linux') this.skip();
    const today = await loadSources(todayFolder);
    const leader = await start(today, 'x1');
    const old = await start(await loadPackage(buildRelease('98126cf8')), 'x2');
    for (const name of ['x3', 'y4']) await start(today, name);
    const names = Array.from({ length: 8 }, (_, index) => `s${index}`);
    const streams = await Promise.all(names.map((name) => leader.streams.define(name, { copies: 2 })));
    const readReplicas = async (): Promise<string[][]> => {
      const infos = await Promise.all(streams.map((stream) => stream.info()));
      return infos.map((info) => (info.copy === undefined ? [info.home] : [info.home, info.copy]));
    };
    await eventually('each has a copy', async () => (await readReplicas()).every(({ length }) => length === 2), 60_000);
    await (await old.streams.open('s0')).append('from the old node');
    assert.ok((await readReplicas()).some((replicas) => !replicas.includes('y4')));

    await old.stop();
    await start(today, 'x2');
    const isSpread = async (): Promise<boolean> => (await readReplicas()).every((replicas) => replicas.includes('y4'));
    await eventually('each is in both zones', isSpread, 120_000);
  });
});
