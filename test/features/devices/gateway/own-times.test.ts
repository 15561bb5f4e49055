import assert from 'node:assert/strict';
import { readField } from '../../../../src/base/errors.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { productsOf } from '../../../../src/features/devices/api/node-products.ts';
import { CheckedProduct } from '../../../../src/features/devices/models/checked-product.ts';
import { createTimeFinder } from '../../../../src/features/devices/models/device-time.ts';
import { readProductInSlices } from '../../../../src/features/devices/models/read-product.ts';
import { DeviceSite } from '../../broker/devices/device-site.ts';
import { watchTopics } from '../directory/fleet-fixture.ts';

const thenMs = Date.UTC(2020, 6, 1, 10);

async function start(product: object) {
  const site = await new DeviceSite(['n1']).start();
  const node = site.cluster.node('n1');
  const reading = readProductInSlices(product, 'p');
  let step = reading.next();
  while (step.done !== true) step = reading.next();
  productsOf(node).add(new CheckedProduct(step.value, { metrics: node.parts.metrics, logger: silentLogger }));
  const seen = watchTopics(node, '/device/*/*/message/**');
  const client = await site.connect('n1');
  return { site, node, seen, say: (topic: string, value: unknown) => site.say(client, topic, value) };
}

describe('the timestamp that a device sends', () => {
  it('is read in any unit, and in the time zone of the product unless it has its own', () => {
    const find = createTimeFinder({ timeField: 'ts', timeZone: 'Europe/Berlin' });
    assert.ok(find !== undefined);
    for (const ts of [thenMs, `${thenMs}`, '2020-07-01 12:00:00', '2020-07-01T10:00Z', '2020-07-01T05:00:00.0-05:00']) {
      assert.equal(find({ ts }), thenMs, `${ts}`);
    }
    assert.equal(find({ ts: '2020-10-25T02:30' }), Date.UTC(2020, 9, 25, 0, 30));
    assert.equal(find({ ts: '2020-10-25T03:30' }), Date.UTC(2020, 9, 25, 2, 30));
    assert.deepEqual([find({ ts: 'noon' }), find({ ts: null }), find(3)], [Number.NaN, undefined, undefined]);
  });

  it('applies to each reading of a list, oldest first, and to an event, and is not a property', async () => {
    const { site, node, seen, say } = await start({ timeField: 'ts' });
    const readings = Array.from({ length: 250 }, (_, index) => ({ ts: thenMs / 1000 - index, t: index }));
    assert.ok(await say('p/a/report', readings));
    assert.deepEqual(
      seen.map(({ timeMs, properties }) => [timeMs, properties]),
      readings.toReversed().map(({ ts, t }) => [1000 * ts, { t }]),
    );
    assert.deepEqual((await site.cluster.settle(node.devices.read('p/a'))).properties, { t: 0 });
    await say('p/a/event/door', { ts: thenMs });
    assert.equal(seen.at(-1)?.['timeMs'], thenMs);
    assert.deepEqual(site.warnings, []);
  });

  it('disambiguates the repeated hour when the clocks go back', async () => {
    const { seen, say } = await start({ timeField: 'ts', timeZone: 'Europe/Berlin' });
    await say(
      'p/a/report',
      ['02:00', '02:30', '02:00', '02:30'].map((time) => ({ ts: `2020-10-25 ${time}`, t: 1 })),
    );
    assert.deepEqual(
      seen.map(({ timeMs }) => timeMs),
      [0, 30, 60, 90].map((minute) => Date.UTC(2020, 9, 25, 0, minute)),
    );
  });

  it('reverses a list only if its times show that it is newest first', async () => {
    const { seen, say } = await start({ timeField: 'ts', timeZone: 'Europe/Berlin' });
    for (const [times, order] of [
      [
        [thenMs + 1, thenMs],
        [1, 0],
      ],
      [
        [thenMs, thenMs],
        [0, 1],
      ],
      [
        [thenMs + 1, thenMs, 'noon'],
        [0, 1, 2],
      ],
      [
        [thenMs, 5],
        [0, 1],
      ],
      [
        ['2020-10-25 02:45', '2020-10-25 02:00'],
        [0, 1],
      ],
      [
        ['2020-07-01 03:00', '2020-07-01 02:00', '2020-07-01 01:00'],
        [2, 1, 0],
      ],
    ] as const) {
      await say(
        'p/a/report',
        times.map((ts, t) => ({ ts, t })),
      );
      assert.deepEqual(
        seen.slice(-times.length).map(({ properties }) => readField(properties, 't')),
        order,
      );
    }
  });

  it('causes no value to be lost if it cannot be parsed', async () => {
    const { site, seen, say } = await start({ timeField: 'ts' });
    await say('p/a/report', { ts: 'noon', t: 1 });
    assert.deepEqual(seen[0]?.['properties'], { ts: 'noon', t: 1 });
    assert.match(site.warnings.join(), /neither a count since 1970 nor ISO 8601/);
  });

  it('causes a warning if it is ahead, and is replaced by the arrival time if it is more than a day ahead', async () => {
    const { site, node, seen, say } = await start({ timeField: 'ts' });
    const nowMs = node.parts.clock.wallMs();
    await say('p/a/report', { ts: nowMs + 7_200_000, t: 1 });
    await say('p/a/report', { ts: new Date(nowMs + 2000 * 86_400_000).toISOString(), t: 2 });
    const { timesMs } = await site.cluster.settle(node.devices.read('p/a'));
    assert.deepEqual(
      seen.map(({ timeMs }) => timeMs),
      [nowMs + 7_200_000, timesMs['t']],
    );
    assert.match(site.warnings.join('\n'), /it is ahead; the history keeps that time.*\n.*more than a day ahead/);
  });

  it('causes one warning for each product that ignores it, unless the model lists the field', async () => {
    const { site, say } = await start({ properties: { ts: 'time' } });
    for (const device of ['p/a', 'q/a', 'q/b', 'q/a']) await say(`${device}/report`, { ts: thenMs });
    await say('r/a/report', { time: 30 });
    assert.equal(site.warnings.length, 1);
    assert.match(site.warnings.join(), /q\/a.*timeField: ts/);
  });

  it('needs a valid time zone', () => assert.rejects(start({ timeZone: 'Mars' }), /timeZone.*Europe\/Berlin/));
});
