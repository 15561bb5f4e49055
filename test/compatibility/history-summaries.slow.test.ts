/** The hourly summaries of an embedded history during and after the upgrade from the release 98126cf8. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ClusterNode, NodeOptions } from '../../src/index.ts';
import { drawLabel, eventually } from '../integration/process-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { todayFolder } from './history.ts';
import { buildRelease, needRelease } from './old-release.ts';
import { loadPackage, loadSources, type Product, quiet } from './product.ts';

const [hourMs, dayMs] = [3_600_000, 86_400_000];

describe('the summaries of a history of 98126cf8', function summaries() {
  this.timeout(180_000);
  const startMs = (Math.floor(Date.now() / dayMs) - 10) * dayMs;
  const range = { from: startMs, to: startMs + dayMs };
  const running = new Set<ClusterNode>();
  let old: Product;
  let today: Product;
  let folder: string;
  let label: string;

  before(async function load() {
    needRelease(this, '98126cf8');
    [old, today] = [await loadPackage(buildRelease('98126cf8')), await loadSources(todayFolder)];
  });
  beforeEach(() => {
    [folder, label] = [mkdtempSync(join(tmpdir(), 'scalebus-summaries-')), drawLabel()];
  });
  afterEach(async () => {
    for (const node of running) await stop(node);
    rmSync(folder, { recursive: true });
  });

  async function start(product: Product, name: string, history: NodeOptions['history'] = true): Promise<ClusterNode> {
    const seeds = Array.from(running, ({ address }) => address);
    const data = join(folder, name);
    const node = product.createNode({ name, data, port: 0, seeds, joinTimeoutMs, label, logger: quiet, history });
    running.add(node);
    await node.start();
    return node;
  }

  function stop(node: ClusterNode): Promise<void> {
    running.delete(node);
    return node.stop();
  }

  async function write(
    { history }: ClusterNode,
    device: string,
    stepMs: number,
    values: readonly number[],
  ): Promise<void> {
    await history.write(values.map((x, at) => ({ device, timeMs: startMs + at * stepMs, properties: { x } })));
  }

  async function ask({ history }: ClusterNode, name: 'increase' | 'sum'): Promise<Record<string, number>> {
    const { series } = await history.query({ ...range, aggregates: [name] });
    return Object.fromEntries(series.map(({ group, values }) => [group, Number(Number(values[name]?.[0]).toFixed(6))]));
  }

  it('give the correct increase of a meter whose value dropped, even after its readings have expired', async () => {
    const meters = {
      'm/dip': [21_570.9, 21_571, 21_570.99, 21_571.1, 21_571.2],
      'm/zero': [21_570.9, 21_571, 0, 21_571.1, 21_571.2],
      'm/replaced': [21_570.9, 21_571, 0.05, 0.1, 0.2],
    };
    const earlier = await start(old, 'a');
    const right: Record<string, number> = {};
    // The fall is within an hour, at its end, at its start, and alone in it.
    for (const minutes of [5, 25, 30, 60]) {
      for (const [device, values] of Object.entries(meters)) {
        await write(earlier, `${device}${minutes}`, minutes * 60_000, values);
        right[`${device}${minutes}`] = 0.3;
      }
    }
    await earlier.history.compact();
    assert.equal((await ask(earlier, 'increase'))['m/zero5'], 21_571.3);
    await stop(earlier);

    const upgraded = await start(today, 'a');
    assert.deepEqual(await ask(upgraded, 'increase'), right);
    await stop(upgraded);

    const later = await start(today, 'a', { keep: '2d' });
    await later.history.compact();
    assert.deepEqual((await later.history.points(range)).items, []);
    assert.deepEqual(await ask(later, 'increase'), right);
  });

  it('accept late readings and corrections', async () => {
    const earlier = await start(old, 'a');
    await write(earlier, 'm/a', hourMs, [1, 2, 4]);
    await earlier.history.compact();
    await stop(earlier);
    const upgraded = await start(today, 'a');
    await write(upgraded, 'm/a', hourMs, [1, 2, 4, 8, 16]);
    await upgraded.history.compact();
    await stop(upgraded);
    const node = await start(today, 'a', { keep: '2d' });
    await node.history.compact();
    await node.history.removeRange({ device: 'm/a', from: startMs + hourMs, to: startMs + 2 * hourMs });
    await node.history.move({ device: 'm/a', target: 'm/b' });
    assert.deepEqual(await ask(node, 'sum'), { 'm/b': 29 });
  });

  it('stay readable for a node of that release that is away for a while', async () => {
    const node = await start(today, 'a');
    await write(node, 'm/a', hourMs, [1]);
    const countLeaders = (): number => node.rpc.instances('scalebus.history-keeper').length;
    const earlier = await start(old, 'b');
    await eventually('both have the history', () => countLeaders() === 2);
    await assert.rejects(node.history.move({ device: 'm/a', target: 'm/b' }), /upgrade all nodes first/);
    await stop(earlier);
    await eventually('the old node has left', () => countLeaders() === 1);
    await write(node, 'm/a', hourMs, [1, 2, 4]);
    await node.history.compact();
    await stop(node);
    assert.deepEqual(await ask(await start(old, 'a'), 'sum'), { 'm/a': 7 });
  });
});
