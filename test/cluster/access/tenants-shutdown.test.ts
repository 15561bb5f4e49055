import assert from 'node:assert/strict';
import { generate } from 'mqtt-packet';
import { remoteDeliveriesMax, tenantTurnsOf } from '../../../src/cluster/bus/tenant-turns.ts';
import { must } from '../../../src/base/assert.ts';
import { after } from '../../../src/base/clock.ts';
import { readField } from '../../../src/base/errors.ts';
import { runningBrokersOf } from '../../../src/features/broker/running-brokers.ts';
import type { UsageReport } from '../../../src/state/resources/tenants/tenant-wires.ts';
import { message } from '../../features/broker/broker-fixture.ts';
import { startBrokers, TenantSite } from './tenant-site.ts';

const numbers = (length: number): number[] => Array.from({ length }, (_, index) => index);
const user = 'admin@acme';
const listLength = 5;

describe('the QoS 0 messages of an overloaded tenant at a graceful shutdown', () => {
  /** A device sends lists of readings to `c`, which then stops. Each reading uses up the tenant's capacity for `readingMs`. */
  async function run(sentCount: number, readingMs: number, end: 'stays' | 'disconnects' | 'hangs up') {
    const site = await TenantSite.start({}, ['b', 'c']);
    const { plant } = site;
    await plant.pass(6000);
    const node = plant.node('c');
    const { clock } = node.parts;
    const { counters } = must([...runningBrokersOf(node)][0], 'a broker');
    const [readings, raw, wills] = [[] as unknown[], [] as unknown[], [] as unknown[]];
    const reports = '/$tenant/acme/device/boiler/b1/message/property/report';
    site.node.bus.subscribe(reports, ({ value }) => void readings.push(readField(readField(value, 'properties'), 'n')));
    site.node.bus.subscribe('/$tenant/acme/mqtt/boiler/b1/report', ({ value }) => void raw.push(value));
    site.node.bus.subscribe('/$tenant/acme/mqtt/will', ({ value }) => void wills.push(value));
    node.bus.subscribe(reports, () => {
      const answer = tenantTurnsOf(clock).countUnacknowledged('acme', remoteDeliveriesMax);
      clock.setTimer(after(clock.now(), readingMs), answer);
    });
    const will = { topic: 'will', payload: Buffer.from('x') };
    const client = await site.connect(user, 'one', end === 'disconnects' ? { will } : {}, 'c:1883');
    const payloads = numbers(sentCount).map((at) =>
      JSON.stringify(numbers(listLength).map((n) => ({ n: at * listLength + n }))),
    );
    const packets = payloads.map((text) => generate(message('boiler/b1/report', text, 0), { protocolVersion: 5 }));
    client.bytes(Buffer.concat(packets));
    if (end === 'disconnects') client.send({ cmd: 'disconnect' });
    if (end !== 'stays') client.connection.end();
    await plant.until(() => readings.length > 0);
    await site.loading(plant.stop('c'));
    await startBrokers(plant, await site.loading(plant.start('c', { registry: plant.registry, data: 'data' })));
    await plant.pass(8000);
    const usage: UsageReport = JSON.parse(await site.read(user, 'tenants/usage'));
    const { messagesIn, bytesIn } = must(usage.rows.at(-1), 'a row');
    assert.deepEqual([usage.missing, wills], [[], []]);
    assert.equal(bytesIn, payloads.slice(0, messagesIn).join('').length);
    return {
      readings,
      rawCount: raw.length,
      messagesIn,
      refused: counters.messagesRefused,
      unconfirmed: counters.unconfirmed,
    };
  }

  for (const [what, sentCount, readingMs, end] of [
    ['stays', 20, 10, 'stays'],
    ['disconnects @slow', 20, 10, 'disconnects'],
    ['hangs up after one message @slow', 1, 300, 'hangs up'],
  ] as const) {
    it(`are all published and counted as its usage, for a client that ${what}`, async () => {
      assert.deepEqual(await run(sentCount, readingMs, end), {
        readings: numbers(sentCount * listLength),
        rawCount: sentCount,
        messagesIn: sentCount,
        refused: 0,
        unconfirmed: 0,
      });
    });
  }

  for (const end of ['stays', 'disconnects'] as const) {
    it(`are reported if they take too long, and not counted as usage if refused, for a client that ${end} @slow`, async () => {
      const { readings, rawCount, messagesIn, refused, unconfirmed } = await run(20, 170, end);
      assert.ok(refused > 0);
      assert.deepEqual([messagesIn + refused, rawCount + unconfirmed], [20, messagesIn]);
      assert.deepEqual(readings.slice(0, rawCount * listLength), numbers(rawCount * listLength));
    });
  }
});
