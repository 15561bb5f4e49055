/** A hub and an edge that send records to each other, while one after the other gets the release of today. */
import assert from 'node:assert/strict';
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ClusterNode } from '../../src/index.ts';
import { eventually } from '../integration/process-fixture.ts';
import { earlyRelease, todayFolder } from './history.ts';
import { buildRelease, needRelease } from './old-release.ts';
import { readValues } from './plant.ts';
import { loadPackage, loadSources, type Product, quiet } from './product.ts';

const key = 'the secret of hall 1';

describe(`stream sources between ${earlyRelease} and the current version`, function sources() {
  this.timeout(180_000);
  let old: Product;
  let today: Product;
  let folder: string;
  let nodes: ClusterNode[];
  let sent: number[];

  before(async function build() {
    needRelease(this, earlyRelease);
    [old, today] = [await loadPackage(buildRelease(earlyRelease)), await loadSources(todayFolder)];
  });
  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'scalebus-sources-'));
    [nodes, sent] = [[], []];
  });
  afterEach(async () => {
    await stop();
    rmSync(folder, { recursive: true });
  });

  async function stop(): Promise<void> {
    for (const node of nodes.splice(0).toReversed()) await node.stop();
  }

  /** Starts both nodes. The stream `copy` of each collects `own` of the other. */
  async function start(ofHub: Product, ofEdge: Product): Promise<readonly [ClusterNode, ClusterNode]> {
    const place = (name: string): object => {
      return { name, data: join(folder, name), label: `${name}-${process.pid}`, port: 0, seeds: [], logger: quiet };
    };
    const hub = ofHub.createNode({ ...place('hub'), accounts: { hall1: { key, follow: ['own'] } } });
    nodes.push(hub);
    await hub.start();
    await hub.streams.define('own');
    await hub.streams.define('copy', { sources: [{ edge: '*', stream: 'own' }] });
    const edge = ofEdge.createNode({ ...place('hall1'), edge: { hub: [hub.address], key } });
    nodes.push(edge);
    await edge.start();
    await edge.streams.define('own');
    await edge.streams.define('copy', { sources: [{ edge: 'hub', stream: 'own' }] });
    return [hub, edge];
  }

  /** Both nodes append a record, and then have each record of the other once. */
  async function exchange(ofHub: Product, ofEdge: Product): Promise<void> {
    const both = await start(ofHub, ofEdge);
    const value = sent.length;
    sent.push(value);
    for (const node of both) await (await node.streams.open('own')).append(value);
    await Promise.all(
      both.map(async (node) => {
        await eventually(`${node.name} has record ${value}`, async () =>
          (await readValues(node, 'copy')).includes(value),
        );
        assert.deepEqual(await readValues(node, 'copy'), sent, node.name);
      }),
    );
    await stop();
  }

  for (const first of ['hub', 'edge']) {
    it(`deliver each record once when the ${first} is upgraded first`, async () => {
      const [ofHub, ofEdge] = first === 'hub' ? [today, old] : [old, today];
      await exchange(old, old);
      await exchange(ofHub, ofEdge);
      await exchange(ofHub, ofEdge);
      await exchange(today, today);
      await exchange(today, today);
    });
  }

  it('deliver each record once when the hub is restored from a backup of the old release', async () => {
    const [data, backup] = [join(folder, 'hub'), join(folder, 'backup')];
    await exchange(old, old);
    cpSync(data, backup, { recursive: true });
    await exchange(old, old);
    await exchange(today, today);
    rmSync(data, { recursive: true });
    cpSync(backup, data, { recursive: true });
    await exchange(today, today);
  });

  it('pause and report why when the hub is downgraded', async () => {
    await exchange(today, today);
    const [, edge] = await start(old, today);
    const copy = await edge.streams.open('copy');
    await eventually('the source has stopped', async () => (await copy.info()).stoppedSources !== undefined);
    assert.match((await copy.info()).stoppedSources?.[0]?.reason ?? '', /earlier release/);
    assert.deepEqual(await readValues(edge, 'copy'), sent);
  });
});
