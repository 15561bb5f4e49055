import assert from 'node:assert/strict';
import { loadDeviceProtocol } from '../../../../src/features/devices/products/load-protocol.ts';
import { SimFleet } from '../../../testing/scenarios/devices/sim-fleet.ts';
import { EdgePair } from '../../edge/edge-pair.ts';
import { startFleet } from '../directory/fleet-fixture.ts';
import { FakeClient } from '../fake-client.ts';
import { hex, Site } from '../network/listeners/site.ts';
import { stateOf, Thing } from './desired-fixture.ts';

async function startWith(
  name: string,
): Promise<Awaited<ReturnType<typeof startFleet>> & { connect: (user?: string) => FakeClient }> {
  const parts = await startFleet({ protocol: await loadDeviceProtocol(name) });
  const connect = (user?: string): FakeClient => {
    const client = Object.assign(new FakeClient('c1'), { user });
    parts.fleet.accept('n2', client);
    return client;
  };
  return { ...parts, connect };
}

function sentTo({ sent }: FakeClient): readonly string[] {
  return sent.map(({ topic, text }) => `${topic} ${text}`);
}

describe('desired state in other protocols', function protocols() {
  this.timeout(120_000);

  it('is a ThingsBoard shared attribute, which can be confirmed by its delivery', async () => {
    const { cluster, devices, connect } = await startWith('thingsboard');
    const first = connect('p/a');
    first.ask('v1/devices/me/attributes');
    await cluster.settle(devices.want('p/*', { led: true }));
    assert.equal(await stateOf(cluster, 'p/a'), 'pending');
    await cluster.settle(devices.want('p/*', { led: true }, { confirm: 'delivery' }));
    assert.deepEqual([await stateOf(cluster, 'p/a', 30_000), first.sent.length], ['in-sync', 2]);
    first.end('lost');
    assert.equal(await stateOf(cluster, 'p/a'), 'in-sync');
    const second = connect('p/a');
    second.ask('v1/devices/me/attributes');
    assert.equal(await stateOf(cluster, 'p/a'), 'in-sync');
    second.say('v1/devices/me/attributes', { led: false });
    assert.equal(await stateOf(cluster, 'p/a'), 'pending');
    assert.deepEqual(sentTo(second).slice(0, 1), ['v1/devices/me/attributes {"led":true}']);
  });

  it('reaches the child of a gateway @slow', async () => {
    const { cluster, devices, connect } = await startWith('thingsboard');
    await cluster.settle(devices.want('meter/*', { limit: 5 }));
    const gateway = connect('hub/h');
    gateway.ask('v1/gateway/attributes');
    gateway.say('v1/gateway/connect', { device: 'm', type: 'meter' });
    assert.equal(await stateOf(cluster, 'meter/m'), 'pending');
    assert.deepEqual(sentTo(gateway), ['v1/gateway/attributes {"device":"m","data":{"limit":5}}']);
    gateway.say('v1/gateway/attributes', { m: { limit: 5 } });
    assert.equal(await stateOf(cluster, 'meter/m'), 'in-sync');
  });

  it('is a JetLinks write, whose reply counts as the report @slow', async () => {
    const { cluster, devices, connect } = await startWith('jetlinks');
    const client = connect();
    client.say('/p/a/properties/report', { properties: { limit: 1 } });
    await cluster.settle(devices.want('p/*', { limit: 5 }));
    await cluster.until(() => client.sent.length === 1);
    assert.equal(client.sent[0]?.topic, '/p/a/properties/write');
    client.say('/p/a/properties/write/reply', client.sent[0].text);
    assert.equal(await stateOf(cluster, 'p/a'), 'in-sync');
  });

  it('goes through a profile, which gets the values one by one if it rejects them together @slow', async () => {
    const { cluster, devices, connect } = await startWith('tasmota');
    const client = connect();
    client.ask('cmnd/plug/#');
    client.say('tele/plug/LWT', 'Online');
    await cluster.settle(devices.want('tasmota/*', { Wrong: 'a;b', POWER: 'ON' }));
    assert.deepEqual(
      [await stateOf(cluster, 'tasmota/plug'), sentTo(client)],
      ['refused', ['cmnd/plug/Backlog POWER ON']],
    );
    client.say('stat/plug/RESULT', { POWER: 'ON' });
    await cluster.settle(devices.want('tasmota/*', { Wrong: null }));
    assert.equal(await stateOf(cluster, 'tasmota/plug'), 'in-sync');
  });

  it('is written to a Modbus register, whose rounding needs a tolerance @slow', async () => {
    const site = await Site.open();
    const register = hex('0005');
    await site.serve(502, (connection) =>
      connection.listen({
        onBytes: (bytes) => {
          const isRead = bytes[7] === 3;
          if (!isRead) register.set(bytes.subarray(10, 12));
          connection.write(
            isRead ? Uint8Array.of(...bytes.subarray(0, 5), 5, 1, 3, 2, ...register) : Uint8Array.from(bytes),
          );
        },
        onDrain: () => undefined,
        onClosed: () => undefined,
      }),
    );
    const registers = { limit: { holding: 0, scale: 0.1, write: true } };
    await site.listen({ connect: 'modbus://field', units: { 1: 'meter/m1' }, registers });
    const { devices } = site.node('a');
    const stateAfter = async (...given: Parameters<typeof devices.want>): Promise<unknown> => {
      await site.load(devices.want(...given));
      await site.pass(4000);
      return [(await site.settle(devices.get('meter/m1'))).wanted?.state, register.readUInt16BE()];
    };
    assert.deepEqual(await stateAfter('meter/*', { limit: 23.1 }), ['in-sync', 231]);
    assert.deepEqual(await stateAfter('meter/*', { limit: 16.57 }), ['pending', 166]);
    assert.deepEqual(await stateAfter('meter/*', { limit: 16.57 }, { tolerance: 0.05 }), ['in-sync', 166]);
    assert.deepEqual(await stateAfter('meter/*', { limit: 1e6 }), ['refused', 166]);
  });

  it('reaches a device behind an edge, even after the edge was disconnected @slow', async () => {
    const pair = new EdgePair(3, { account: { prefix: '/hall', publish: ['/device/**'], answer: ['/device/**'] } });
    await pair.start();
    const { cluster } = pair;
    const fleet = new SimFleet(cluster);
    await pair.settle(fleet.open(cluster.node('edge')));
    const { devices } = cluster.node('hub');
    const thing = Thing.connect(fleet, 'edge', 'p/a');
    await pair.settle(devices.want('p/*', { limit: 1 }));
    assert.equal(await stateOf(cluster, 'p/hall/a', 5000), 'in-sync');
    cluster.network.faults.partition(['hub'], ['edge']);
    await pair.settle(devices.want('p/*', { limit: 2 }));
    assert.equal(await stateOf(cluster, 'p/hall/a', 100_000), 'pending');
    cluster.network.faults.heal();
    await cluster.until(() => thing.writes.length > 1, 200_000);
    assert.deepEqual([await stateOf(cluster, 'p/hall/a', 5000), thing.writes.at(-1)], ['in-sync', { limit: 2 }]);
  });
});
