import assert from 'node:assert/strict';
import { readField } from '../../../../src/base/errors.ts';
import { createMqttBroker } from '../../../../src/features/broker/mqtt-broker.ts';
import { loadDeviceProtocol } from '../../../../src/features/devices/products/load-protocol.ts';
import { hostOf } from '../../../../src/host/host-of.ts';
import { allRights, key, subscribe, TenantSite } from '../../../cluster/access/tenant-site.ts';
import { message } from '../../broker/broker-fixture.ts';
import type { RawClient } from '../../broker/gateway/mqtt-fixture.ts';

const text = `
product: meter
viaProduct: gateway
topics:
  - { topic: 'plant/{device}/data', report: value }
  - { topic: 'any/{product}/{device}/up', report: value }
  - { topic: 'late/{product}/{device}/up', report: value, time: value.at }
  - { topic: 'press/{device}', event: '"press"', changed: value.v }
commands:
  - { topic: 'plant/{device}/do/{name}', reply: none, qos: 0 }`;

describe('the devices of a tenant', function suite() {
  this.timeout(120_000);
  let site: TenantSite;
  const heard: string[] = [];
  const connect = (user: string, clientId: string, password = key): Promise<RawClient> =>
    site.connect(user, clientId, { password: Buffer.from(password) }, 'c:1900');
  /** Returns the devices that have got a message, each behind its tenant. */
  const send = async (client: RawClient, topic: string, payload = '{"v":1}'): Promise<string[]> => {
    client.send(message(topic, payload, 1));
    await client.turn(1000);
    client.take();
    return heard.splice(0);
  };
  const command = async (client: RawClient, device: string, name: string): Promise<string> => {
    const outcome = site.node.devices.command(device, name, {}, { timeoutMs: 1000 });
    await site.loading(Promise.allSettled([outcome]));
    await client.turn(100);
    return client.take().join();
  };

  before(async () => {
    site = await TenantSite.start();
    await site.plant.apply(
      ...['acme', 'zeta'].map((name) => `{ kind: tenant, name: ${name}, deviceProtocols: true }`),
      '{ kind: tenant, name: plain }',
      `{ kind: account, name: north, tenant: plain, ${allRights}, devices: [meter/m1] }`,
    );
    await site.apply(
      'admin@acme',
      `{ kind: account, name: north, ${allRights}, devices: [meter/m1] }`,
      '{ kind: product, name: gateway, registersChildren: meter }',
    );
    const protocol = await loadDeviceProtocol([
      { file: 'meter.yaml', text },
      'tasmota',
      'chirpstack',
      'zigbee2mqtt',
      'thingsboard',
      'sparkplug',
    ]);
    const logins = [{ kind: 'thingsboard' }, { kind: 'accounts' }, { kind: 'devices' }] as const;
    const node = await site.plant.add('c', { data: 'data' });
    await site.loading(
      createMqttBroker(node, { listen: '0.0.0.0:1900', logins, devices: { protocol }, slots: 4 }).start(),
    );
    for (const name of ['meter/m1', 'gateway/g1', 'tasmota/t1']) {
      await site.loading(site.node.devices.put(`tenant--acme.${name}`, { secrets: { password: key } }));
    }
    site.node.bus.subscribe(['/device/*/*/message/**', '/$tenant/*/device/*/*/message/**'], ({ topic }) => {
      heard.push(
        topic
          .replace('/$tenant/', '')
          .replace('/device/', ' ')
          .replace(/\/message.*/, ''),
      );
    });
    await site.plant.pass(6000);
  });

  it('use the topics that a profile maps to them, and JSON, and no others', async () => {
    const meter = await connect('tenant--acme.meter/m1', 'm1');
    await subscribe(meter, 'plant/m1/do/+');
    assert.deepEqual(await send(meter, 'plant/m1/data'), ['acme meter/m1']);
    assert.match(await command(meter, 'tenant--acme.meter/m1', 'reset'), / plant\/m1\/do\/reset/);
    assert.deepEqual(await send(meter, 'meter/m1/report'), ['acme meter/m1']);
    assert.deepEqual(await send(meter, 'plant/m2/data'), []);
  });

  it('leave those topics to the programs of a tenant without deviceProtocols', async () => {
    const [writer, reader] = [await connect('north@plain', 'writer'), await connect('north@plain', 'reader')];
    for (const topic of ['plant/m1/data', 'plant/m2/data', 'v1/devices/me/telemetry']) {
      await subscribe(reader, topic);
      assert.deepEqual(await send(writer, topic), []);
      assert.ok(reader.take().join().includes(topic), topic);
    }
    assert.deepEqual(await send(writer, 'meter/m1/report'), ['plain meter/m1']);
  });

  it('receive Tasmota commands, whose filter resembles that of a JSON device', async () => {
    const plug = await connect('tenant--acme.tasmota/t1', 't1');
    await subscribe(plug, 'cmnd/t1/#');
    assert.match(await command(plug, 'tenant--acme.tasmota/t1', 'Power'), / cmnd\/t1\/Power/);
  });

  it('register and carry their own children', async () => {
    const gateway = await connect('tenant--acme.gateway/g1', 'g1');
    assert.deepEqual(await send(gateway, 'plant/child/data'), ['acme meter/child']);
    assert.deepEqual(await send(gateway, 'plant/m1/data'), []);
  });

  it('share no name and no state with those of other tenants', async () => {
    const [acme, zeta] = [await connect('admin@acme', 'x'), await connect('admin@zeta', 'x')];
    assert.deepEqual(await send(acme, 'press/b'), ['acme meter/b']);
    assert.deepEqual(await send(zeta, 'press/b'), ['zeta meter/b']);
    assert.deepEqual(await send(await connect('root', 'x'), 'press/b'), [' meter/b']);
    assert.deepEqual(await send(acme, 'press/b'), []);
    assert.deepEqual(await send(zeta, 'any/tenant--acme.meter/m1/up'), []);
  });

  it('hide their topics from an account that has other devices', () => {
    const north = hostOf(site.node).parts.access.principalOf('north@acme', 'translates-tenants');
    const topics = ['plant/m1/data', 'plant/m2/data', 'spBv1.0/g/NDATA/n'];
    assert.deepEqual(
      topics.map((topic) => north.allows('mqtt-read', `$tenant/acme/${topic}`)),
      [true, false, true],
    );
  });

  it('get a downlink through the server of their own tenant after it has reconnected', async () => {
    const first = await connect('admin@acme', 'lora');
    assert.deepEqual(await send(first, 'application/a/device/e1/event/up', '{"object":{"v":1}}'), [
      'acme chirpstack/e1',
    ]);
    const [other, again] = [await connect('admin@zeta', 'lora'), await connect('admin@acme', 'lora')];
    for (const client of [other, again]) await subscribe(client, '$share/g/application/+/device/+/command/+');
    assert.match(
      await command(again, 'tenant--acme.chirpstack/e1', 'down'),
      / application\/a\/device\/e1\/command\/down/,
    );
    assert.deepEqual(other.take(), []);
  });

  it('come online from the retained list of their own bridge', async () => {
    const payload = '[{"friendly_name":"lamp","type":"Router"}]';
    const first = await connect('admin@acme', 'bridge');
    first.send({ cmd: 'publish', topic: 'zigbee2mqtt/bridge/devices', payload, qos: 0, dup: false, retain: true });
    await first.turn(1000);
    for (const user of ['admin@acme', 'admin@zeta']) {
      await send(await connect(user, 'bridge'), 'zigbee2mqtt/bridge/state', 'online');
    }
    await site.plant.pass(4000);
    const { devices } = await site.loading(site.node.devices.list({ search: 'lamp', state: 'online' }));
    assert.deepEqual(
      devices.map(({ device }) => device),
      ['tenant--acme.zigbee2mqtt/lamp'],
    );
  });

  it('speak ThingsBoard with a token, unseen by other clients', async () => {
    await site.loading(site.node.devices.put('tenant--acme.box/b1', { secrets: { accessToken: 'T1' } }));
    await site.loading(site.node.devices.put('tenant--acme.door/d1', { parent: 'tenant--acme.box/b1' }));
    const [box, reader] = [await connect('T1@acme', 'box', ''), await connect('admin@acme', 'reader')];
    await subscribe(reader, 'v1/#');
    await subscribe(box, 'v1/devices/me/rpc/request/+');
    assert.deepEqual(await send(box, 'v1/devices/me/telemetry'), ['acme box/b1']);
    assert.deepEqual(await send(box, 'v1/gateway/telemetry', '{"d1":[{"v":1}]}'), ['acme door/d1']);
    assert.match(await command(box, 'tenant--acme.box/b1', 'open'), / v1\/devices\/me\/rpc\/request/);
    assert.deepEqual(reader.take(), []);
  });

  it('raise offline alarms in their own tenant, even if they disconnected before the rule was applied', async () => {
    const alarms: string[] = [];
    site.node.bus.subscribe('/$tenant/*/alarm/**', ({ topic, value }) => {
      alarms.push(`${topic} ${String(readField(value, 'device'))}`);
    });
    const visit = async (id: string): Promise<void> => {
      await site.read('admin@acme', 'devices/put', { device: `pump/${id}`, entry: { labels: { site: 'north' } } });
      const client = await connect('admin@acme', id);
      await send(client, `pump/${id}/report`);
      client.send({ cmd: 'disconnect' });
      await site.plant.pass(8000);
    };
    await visit('early');
    const rule = `{ kind: rule, name: gone, from: '/device-state/pump/{device}', each: device, alarm: { raise: 'value.state == "offline" && labels.site == "north"' } }`;
    for (const user of ['admin@acme', 'admin@zeta']) await site.apply(user, rule);
    await site.plant.pass(40_000);
    await visit('late');
    assert.deepEqual(
      alarms,
      ['early', 'late'].map((id) => `/$tenant/acme/alarm/gone/${id} pump/${id}`),
    );
  });

  it('get the warning about the timestamps of a profile from a node that does not run it', async () => {
    for (const [product, warning] of [
      ['chirpstack', /readings of chirpstack have/],
      ['other', /through a profile have/],
    ] as const) {
      const rule = `{ kind: rule, name: of-${product}, from: '/device/${product}/{device}/message/**', each: device, window: 1h, to: /out }`;
      assert.match((await site.apply('admin@zeta', rule)).text, warning);
    }
  });

  it('get the warning about a rule that ignores their timestamps, and no provisioning key', async () => {
    const rule =
      "{ kind: rule, name: mean, from: '/device/chirpstack/{device}/message/**', each: device, window: 1h, to: /out }";
    assert.match(
      (await site.apply('admin@acme', '{ kind: product, name: chirpstack, timeField: at }', rule)).text,
      /"warnings":\[\{"id":"rule\/mean"/,
    );
    const product =
      '{ kind: product, name: q, provisioning: { secret: a-long-secret-of-product-q, devices: any, key: k } }';
    assert.match((await site.apply('admin@acme', product)).text, /cannot use the provisioning of ThingsBoard/);
  });
});
