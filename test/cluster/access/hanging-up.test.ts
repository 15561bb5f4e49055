import assert from 'node:assert/strict';
import { generate, type Packet } from 'mqtt-packet';
import { findAddress } from '../../../src/base/address.ts';
import { must } from '../../../src/base/assert.ts';
import { readField } from '../../../src/base/errors.ts';
import { runningBrokersOf } from '../../../src/features/broker/running-brokers.ts';
import { message } from '../../features/broker/broker-fixture.ts';
import { connectPacket } from '../../features/broker/gateway/mqtt-fixture.ts';
import { key, TenantSite } from './tenant-site.ts';

const numbers = [1, 2, 3, 4, 5];

describe('the QoS 0 reports of new devices from a client that disconnects immediately', () => {
  for (const [user, prefix, end] of [
    ['root', '', 'hangs up'],
    ['root', '', 'disconnects and comes again'],
    ['admin@acme', '/$tenant/acme', 'disconnects and comes again'],
  ] as const) {
    it(`arrive in order, if ${user} ${end}`, async () => {
      const site = await TenantSite.start({}, ['b', 'c']);
      await site.plant.pass(6000);
      const [readings, wills] = [[] as unknown[], [] as unknown[]];
      site.node.bus.subscribe(`${prefix}/device/boiler/*/message/property/report`, ({ value }) => {
        readings.push(readField(readField(value, 'properties'), 'n'));
      });
      site.node.bus.subscribe(`${prefix}/mqtt/will`, ({ value }) => void wills.push(value));
      const client = await site.connect(user, 'one', { will: { topic: 'will', payload: Buffer.from('x') } }, 'c:1883');
      const packets: Packet[] = numbers.map((n) => message(`boiler/b${n}/report`, `{"n":${n}}`, 0));
      if (end !== 'hangs up') packets.push({ cmd: 'disconnect' });
      client.bytes(Buffer.concat(packets.map((packet) => generate(packet, { protocolVersion: 5 }))));
      client.connection.end();
      if (end !== 'hangs up') await site.connect(user, 'one', {}, 'c:1883');
      await site.plant.pass(3000);
      const { counters } = must([...runningBrokersOf(site.plant.node('c'))][0], 'a broker');
      assert.deepEqual([readings, wills.length, counters.messagesRefused], [numbers, end === 'hangs up' ? 1 : 0, 0]);
    });
  }

  it('arrive if it has not even waited for its CONNACK', async () => {
    const { plant, node } = await TenantSite.start({}, ['b', 'c']);
    await plant.pass(6000);
    const topics: string[] = [];
    node.bus.subscribe('/device/boiler/*/message/property/report', ({ topic }) => void topics.push(topic));
    const { connections } = plant.network.machine('clients');
    const connection = await plant.settle(
      connections.dial(must(findAddress('c:1883'), 'an address'), { timeoutMs: 500 }),
    );
    const packets = [
      connectPacket({ protocolVersion: 5, username: 'root', password: Buffer.from(key) }),
      ...numbers.map((n) => message(`boiler/b${n}/report`, '{"n":1}', 0)),
    ];
    connection.write(Buffer.concat(packets.map((packet) => generate(packet, { protocolVersion: 5 }))));
    connection.end();
    await plant.until(() => topics.length === numbers.length);
    assert.deepEqual(
      topics,
      numbers.map((n) => `/device/boiler/b${n}/message/property/report`),
    );
  });
});
