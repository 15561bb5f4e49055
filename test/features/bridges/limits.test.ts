import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { Environment } from '@marcbachmann/cel-js';
import { sleep } from '../../../src/base/time/waiting.ts';
import { LayoutDecoder } from '../../../src/io/codec/layout-decoder.ts';
import { finishNow } from '../../../src/base/time/slices.ts';
import { showResource } from '../../../src/state/resources/api/hide-secrets.ts';
import type { StoredResource } from '../../../src/state/resources/stored-resource.ts';
import type { BridgeContext, BridgeMessage } from '../../../src/features/bridges/api/bridge.ts';
import { BridgeLab } from './bridge-lab.ts';

/** Gives the bridge an end with two servers, and returns the batches that they have taken. */
async function useOwnEnd(lab: BridgeLab, fields: Record<string, unknown>, take?: (url: string) => Promise<void>) {
  const batches: (readonly BridgeMessage[])[] = [];
  lab.node.bridges.defineEnd('own', {
    configure: () => ({
      connect: ({ url }) =>
        Promise.resolve({
          send: async (batch) => {
            await take?.(url);
            batches.push(batch);
            return [];
          },
          close: () => Promise.resolve(),
        }),
    }),
  });
  await lab.apply({ server: 'own://t0', backup_server: 'own://t1', ...fields });
  return batches;
}

describe('a bridge at its limits', function () {
  this.timeout(120_000);

  it('fails over from a server that is slow to fail each batch', async () => {
    const lab = await new BridgeLab().open();
    const batches = await useOwnEnd(lab, {}, async (url) => {
      if (url === 'own://t1') return;
      await sleep(lab.node.parts.clock, 10_000);
      throw new Error('status 504');
    });
    lab.publish(1);
    await lab.cluster.pass(22_000);
    assert.equal(batches.length, 1);
  });

  it('counts the memory of large events that become small messages @slow', async () => {
    const lab = await new BridgeLab().open();
    const batches = await useOwnEnd(lab, { batch: { wait: '1m' }, forwards: [{ value: 'value.n' }] });
    const photo = new Uint8Array(4 * 1024 * 1024);
    for (let n = 0; n < 18; n += 1) await lab.cluster.settle(lab.node.bridges.send('up', '/a', { n, photo }));
    await lab.cluster.pass(130_000);
    assert.deepEqual(
      batches.map(({ length }) => length),
      [16, 2],
    );
  });

  it('counts the memory of values that take far more than their payloads @slow', async () => {
    const lab = await new BridgeLab().open();
    const batches = await useOwnEnd(lab, { batch: { wait: '1m', bytes: '16MiB' }, forwards: ['/a'] });
    const list = Array.from({ length: 270_000 }, () => ({}));
    for (let n = 0; n < 6; n += 1) await lab.cluster.settle(lab.node.bridges.send('up', '/a', list));
    await lab.cluster.pass(130_000);
    assert.deepEqual(
      batches.map(({ length }) => length),
      [4, 2],
    );
  });

  describe('with a long value to map', () => {
    const long = Array.from({ length: 60_000 }, (_, at) => at + 1000.5);
    const json = JSON.stringify([long, long]);

    /** The payloads and dead letters for a value between two short ones. */
    async function send(forward: object, value: unknown, short: unknown) {
      const lab = await new BridgeLab().open();
      const batches = await useOwnEnd(lab, { forwards: [{ from: '/a', ...forward }] });
      const clone = mock.method(Environment.prototype, 'clone');
      for (const one of [short, value, short]) lab.node.bus.publish('/a', one);
      await lab.cluster.pass(5000).finally(() => mock.restoreAll());
      const payloads = batches.flat().map(({ payload }) => Buffer.from(payload).toString());
      return { payloads, lab, slicedCount: clone.mock.calls.length };
    }

    for (const [name, forward, value, short, expected] of [
      ['json()', { value: 'json(value)' }, json, '1', ['1', json, '1']],
      ['bytes', { value: 'value[1][0]' }, Buffer.from(json), [0, [1]], ['1', '1000.5', '1']],
      ['fields', { value: { n: 'size(json(value))' } }, json, '[]', ['{"n":0}', '{"n":2}', '{"n":0}']],
      ['bytes that travel unchanged', { decode: 'json' }, Buffer.from(` ${json}`), 1, ['1', ` ${json}`, '1']],
    ] as const) {
      it(`preserves message order: ${name}`, async () => {
        const { payloads } = await send(forward, value, short);
        assert.deepEqual(payloads, expected);
      });
    }

    for (const [length, value, slicedCount] of [
      [3000, 'size(value.readings) > 0 ? value.t : 0.0', 0],
      [30_000, 'size(value.readings) > 0 ? value.t : 0.0', 1],
      [30_000, 'value.t', 0],
    ] as const) {
      it(`evaluates ${value} ${slicedCount === 0 ? 'at once' : 'in slices'} for ${length} decoded readings`, async () => {
        const readings = Array.from({ length }, (_, at) => ({ id: `d${at}`, at, value: 0.5 }));
        const sent = await send({ value }, { t: 2, readings }, { t: 1, readings: [0] });
        assert.deepEqual([sent.payloads, sent.slicedCount], [['1', '2', '1'], slicedCount]);
      });
    }

    it('reads bytes that are not JSON as a string', async () => {
      const { payloads } = await send({ value: 'size(value)' }, Buffer.from('x'.repeat(600_000)), 'a');
      assert.deepEqual(payloads, ['1', '600000', '1']);
    });

    it('dead-letters the message if the expression fails', async () => {
      const { payloads, lab } = await send({ value: 'json(value).a' }, json, '{"a":1}');
      assert.deepEqual(payloads, ['1', '1']);
      assert.match((await lab.deadReasons()).join(), /^mapping: .*json\(value\)\.a/);
    });
  });

  it('exposes the payload of a pending long value to the connector', async () => {
    const lab = await new BridgeLab().open();
    let findRetained: BridgeContext['findRetained'];
    lab.node.bridges.defineEnd('own', {
      configure: () => ({
        connect: (_server, context) => {
          ({ findRetained } = context);
          return Promise.resolve({ send: () => new Promise(() => undefined), close: () => Promise.resolve() });
        },
      }),
    });
    await lab.apply({ server: 'own://t0', backup_server: 'own://t1' });
    const long = Array.from({ length: 20_000 }, () => 1);
    lab.node.bus.publish('/plant/a', long);
    await lab.cluster.pass(1000);
    const has = mock.fn((_message: BridgeMessage) => false);
    assert.ok(findRetained);
    await lab.cluster.settle(findRetained({ isFlagAdded: true, has }));
    assert.deepEqual(
      has.mock.calls.map(({ arguments: [{ payload }] }) => payload.length),
      [JSON.stringify(long).length],
    );
  });

  it('gives each forward of a sent message its own id', async () => {
    const lab = await new BridgeLab().open({ ack: 'delivered', forwards: ['/a', { from: '/a', remote_topic: 'b' }] });
    await lab.cluster.settle(lab.node.bridges.send('up', '/a', 1, { id: 'order' }));
    assert.deepEqual(
      lab.arrivals.map(({ id }) => id),
      ['order', 'order#2'],
    );
  });

  it('writes no property that an MQTT packet cannot hold', async () => {
    const lab = await new BridgeLab().open({ forwards: [{ from: '/a', headers: { note: '{value}' } }] });
    lab.node.bus.publish('/a', '温'.repeat(22_000));
    lab.node.bus.publish('/a', 'short', { headers: { 'mqtt-expiry-ms': '1e30' } });
    await lab.cluster.pass(2000);
    assert.match((await lab.deadReasons()).join(), /longer than 65535/);
    assert.equal(lab.arrivals[0]?.packet.properties?.messageExpiryInterval, 0xffff_ffff);
  });

  it('is shown without the token in its address', () => {
    for (const url of ['nats://hunter2@t0', 'https://t0/hook?sig=hunter2']) {
      assert.equal(
        finishNow(showResource({ id: 'bridge/up', source: `server: ${url}` } as StoredResource)),
        'server: !hidden secret',
      );
    }
  });

  it('dead-letters a message whose headers fill a record', async () => {
    const lab = await new BridgeLab().open({ forwards: [{ value: 'value.missing' }] });
    const headers = Object.fromEntries(Array.from({ length: 8 }, (_, index) => [`h${index}`, 'x'.repeat(8176)]));
    await lab.cluster.settle(lab.node.bridges.send('up', '/a', {}, { headers }));
    await lab.cluster.pass(5000);
    assert.match((await lab.deadReasons()).join(), /^mapping: .*some headers are not kept$/s);
  });

  it('skips and reports a record that cannot be decoded @slow', async () => {
    const lab = await new BridgeLab().open();
    const { mock: decode } = mock.method(LayoutDecoder.prototype, 'decode');
    decode.mockImplementationOnce(() => assert.fail('bad bytes'), 1);
    lab.publish(3);
    await lab.cluster.pass(5000).finally(() => decode.restore());
    assert.deepEqual(lab.texts, ['1', '3']);
    assert.match(JSON.stringify((await lab.info()).counters), /"damaged":1/);
  });
});
