import assert from 'node:assert/strict';
import { isSmall } from '../../../../src/features/devices/directory/activity.ts';
import { findGoodValues } from '../../../../src/features/devices/directory/good-values.ts';
import { NodeDevices } from '../../../../src/features/devices/directory/node-devices.ts';
import { loadDevices } from '../../../../src/features/devices/api/directory.ts';
import { startFleet } from './fleet-fixture.ts';

describe('latest values above their limits', () => {
  it('are detected without enumerating all indexes', () => {
    const list = new Proxy(Array.from({ length: 5000 }), { ownKeys: () => assert.fail('all indexes were listed') });
    assert.equal(isSmall('wave', { list }), false);
    assert.deepEqual(findGoodValues({ properties: list }), {});
  });

  it('are not copied to filter an oversized report by quality', () => {
    const [quality, text] = [{ a: 'bad' }, 'x'.repeat(2_000_000)];
    assert.deepEqual(findGoodValues({ properties: { a: 1, b: 2 }, quality }), { b: 2 });
    assert.deepEqual(findGoodValues({ properties: { text } }), { text });
    assert.equal(findGoodValues({ properties: { text }, quality }), undefined);
  });

  it('are dropped with a line in the log of the device, before and after they were stored', async () => {
    const { cluster, node, devices } = await startFleet();
    const directory = await cluster.settle(loadDevices(node));
    assert.ok(directory instanceof NodeDevices);
    const text = 'x'.repeat(3000);
    let timeMs = 0;
    const report = async (name: string, pauseMs: number, ...reports: Record<string, unknown>[]): Promise<string[]> => {
      for (const properties of reports) {
        directory.host.localDevices.storeValues(name, (timeMs += 1), properties, true);
        if (pauseMs > 0) await cluster.pass(pauseMs);
      }
      await cluster.pass(5000);
      return (await cluster.settle(devices.log(name))).map((line) => `${line.kind}: ${line.text}`);
    };
    const lost = ['dropped: s has lost its earlier fields, because a latest value has at most 4 KiB'];
    assert.deepEqual(await report('p/fast', 0, { s: { a: text } }, { s: { b: text } }), lost);
    assert.deepEqual(await report('p/slow', 3000, { s: { a: text } }, { s: { b: text } }), lost);
    assert.deepEqual(await report('p/small', 3000, { s: { a: text } }, { s: { a: text, b: 1 } }), []);
    assert.deepEqual(await report('p/many', 3000, { a: text, b: text, c: text }, { d: text, e: text, f: text }), [
      'dropped: a device has at most 256 latest values, with 16 KiB together',
    ]);
  });
});
