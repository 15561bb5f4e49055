import assert from 'node:assert/strict';
import { createMqttBroker } from '../../../../src/features/broker/mqtt-broker.ts';
import { statusToLine } from '../../../../src/features/devices/commands/device-lines.ts';
import { loadDeviceProtocol } from '../../../../src/features/devices/products/load-protocol.ts';
import { hostOf } from '../../../../src/host/host-of.ts';
import { allRights, key, publish, subscribe, TenantSite } from '../../../cluster/access/tenant-site.ts';
import { message } from '../broker-fixture.ts';
import type { RawClient } from '../gateway/mqtt-fixture.ts';

const text = `
product: meter
viaProduct: gateway
topics:
  - { topic: 'plant/{device}/data', report: value }
  - { topic: 'plant/{device}/report', report: value }
  - { topic: 'gw/{via}/{device}', report: value }
  - { topic: 'lora/{via}/up', each: value, device: item.id, report: { v: item.v } }
  - { topic: 'all/data', device: value.id, report: value }
commands:
  - { topic: 'plant/{device}/do/{name}', reply: none, qos: 0 }`;

describe('devices with topics of their own', function suite() {
  this.timeout(60_000);
  let site: TenantSite;
  const reports: string[] = [];
  const connect = (user: string, clientId = user): Promise<RawClient> => site.connect(user, clientId, {}, 'c:1900');
  const send = async (client: RawClient, topic: string, payload = '{"v":1}'): Promise<string> => {
    client.send(message(topic, payload, 1));
    await client.turn(500);
    return client.take().join();
  };
  const listed = async (name: string): Promise<string> => {
    await site.plant.pass(3000);
    const { devices } = await site.plant.settle(site.node.devices.list({ devices: [name] }));
    return devices.map((device) => statusToLine(device)).join();
  };

  // Only the node c has the profile.
  before(async () => {
    site = await TenantSite.start();
    await site.plant.apply(
      `{ kind: account, name: north, ${allRights}, devices: [meter/m1] }`,
      `{ kind: account, name: b1, ${allRights}, devices: [thingsboard/b1] }`,
      "{ kind: product, name: gateway, registersChildren: meter, clientIds: 'gw-{device}*' }",
    );
    const protocol = await loadDeviceProtocol([{ file: 'meter.yaml', text }, 'json', 'thingsboard']);
    const logins = [{ kind: 'accounts' }, { kind: 'devices' }] as const;
    const options = {
      listen: '0.0.0.0:1900',
      logins,
      devices: { protocol },
      slots: 4,
      delayed: true,
      publisherHeader: true,
    };
    const node = await site.plant.add('c', { data: 'data' });
    await site.loading(createMqttBroker(node, options).start());
    for (const name of ['meter/m1', 'meter/m2', 'gateway/g1', 'gateway/g2']) {
      await site.loading(site.node.devices.put(name, { secrets: { password: key } }));
    }
    site.node.bus.subscribe(['/device/*/*/message/**', '/mqtt/all/data'], ({ topic, headers }) => {
      reports.push(`${topic.split('/').slice(1, 4).join('/')} by ${headers['mqtt-publisher']}`);
    });
    await site.plant.pass(6000);
  });
  beforeEach(() => void reports.splice(0));

  it('report and get commands with their passwords, but not for another device', async () => {
    const meter = await connect('meter/m1', 'any-id');
    assert.deepEqual(await subscribe(meter, 'plant/m1/do/+'), ['suback 1']);
    assert.equal(await send(meter, 'plant/m1/data'), 'puback 1 0x0');
    await site.plant.settle(site.node.devices.command('meter/m1', 'relay', true));
    await meter.turn(100);
    assert.match(meter.take().join(), /plant\/m1\/do\/relay/);
    for (const filter of ['plant/m2/do/+', '#', '$share/g/plant/+/data']) {
      assert.deepEqual(await subscribe(meter, filter), ['suback 135'], filter);
    }
    assert.equal(await send(meter, 'plant/m2/data'), 'puback 1 0x87');
    assert.deepEqual(reports, ['device/meter/m1 by any-id']);
    assert.match(
      await listed('meter/m1'),
      /refused .*may not publish on plant\/m2\/data; .*another device.*viaProduct/,
    );
    await site.plant.pass(3_600_000);
    assert.doesNotMatch(await listed('meter/m1'), /refused/);
  });

  it('share a topic without reading or forging the messages of others', async () => {
    const [one, other] = [await connect('meter/m1'), await connect('meter/m2')];
    await subscribe(other, 'all/data', 'plant/+/data');
    assert.equal(await send(one, 'all/data', '{"id":"m2"}'), 'puback 1 0x87');
    assert.equal(await send(one, 'all/data', '{"id":"m1"}'), 'puback 1 0x0');
    assert.deepEqual(reports.toSorted(), ['device/meter/m1 by meter/m1', 'mqtt/all/data by meter/m1']);
    await send(one, 'plant/m1/data');
    assert.deepEqual(other.take(), []);
  });

  it('let a gateway register and command its children, and no others', async () => {
    const [gateway, other] = [await connect('gateway/g1', 'gw-g1'), await connect('gateway/g2', 'gw-g2-b')];
    for (const client of [gateway, other]) assert.deepEqual(await subscribe(client, 'plant/+/do/+'), ['suback 1']);
    assert.equal(await send(gateway, 'gw/g1/c1'), 'puback 1 0x0');
    assert.equal((await site.plant.settle(site.node.devices.get('meter/c1'))).parent, 'gateway/g1');
    for (const topic of ['gw/g1/c1', 'gw/g2/m2', 'gw/g2/c1']) assert.equal(await send(other, topic), 'puback 1 0x87');
    await site.plant.settle(site.node.devices.command('meter/c1', 'relay', true));
    await gateway.turn(100);
    assert.match(gateway.take().join(), /plant\/c1\/do\/relay/);
    assert.deepEqual([other.take(), reports], [[], ['device/meter/c1 by gw-g1']]);
    assert.match(await listed('gateway/g2'), /its child meter\/c1: gateway\/g2 is not its parent; .*--parent/);
  });

  it('let a gateway use the topics that name only its children', async () => {
    const [gateway, other] = [await connect('gateway/g1', 'gw-g1'), await connect('gateway/g2', 'gw-g2')];
    const watcher = await connect('root');
    await subscribe(watcher, 'plant/+/data');
    await site.plant.settle(site.node.devices.put('meter/c2', { parent: 'gateway/g1' }));
    assert.deepEqual(await subscribe(gateway, 'plant/c2/do/+'), ['suback 1']);
    for (const payload of ['{"v":1}', 'unreadable', '']) {
      for (const topic of ['plant/c2/data', 'plant/m1/data', 'plant/c2/do/relay']) {
        assert.equal(await send(other, topic, payload), 'puback 1 0x87', `${topic} ${payload}`);
      }
    }
    assert.equal(await send(other, '$delayed/1/plant/c2/data'), 'puback 1 0x87');
    assert.deepEqual([watcher.take(), gateway.take(), reports], [[], [], []]);
    for (const id of ['c2', 'c2', 'c3']) assert.equal(await send(gateway, `plant/${id}/data`), 'puback 1 0x0');
    assert.deepEqual(reports, ['device/meter/c2 by gw-g1', 'device/meter/c2 by gw-g1', 'device/meter/c3 by gw-g1']);
    assert.equal(watcher.take().length, 3);
    assert.equal((await site.plant.settle(site.node.devices.get('meter/c3'))).parent, 'gateway/g1');
    await site.plant.settle(site.node.devices.command('meter/c2', 'relay', true));
    await gateway.turn(100);
    assert.match(gateway.take().join(), /plant\/c2\/do\/relay/);
    assert.equal(await send(other, 'plant/c2/data'), 'puback 1 0x87');
  });

  const enrol = async (name: string, clientId = name): Promise<RawClient> => {
    await site.loading(site.node.devices.put(name, { secrets: { password: key } }));
    return connect(name, clientId);
  };

  it('lose only the list item that has no id, and the gateway shows the error', async () => {
    const gateway = await enrol('gateway/g3', 'gw-g3');
    await send(gateway, 'lora/g3/up', '[{"id":"l1","v":1},{"v":2},{"id":"l2","v":3}]');
    assert.deepEqual(reports, ['device/meter/l1 by gw-g3', 'device/meter/l2 by gw-g3']);
    assert.match(await listed('gateway/g3'), /refused .*item 2 of 3.*No such key: id/);
  });

  it('lose only the unreadable children in a message from a ThingsBoard gateway', async () => {
    await site.plant.apply('{ kind: product, name: box, registersChildren: thingsboard }');
    await send(await enrol('box/t1'), 'v1/gateway/attributes', '{"":{"v":1},"bad":5,"good":{"v":1}}');
    assert.deepEqual(reports, ['device/thingsboard/good by box/t1']);
    assert.match(await listed('box/t1'), /refused .*2 items are unreadable/);
  });

  for (const [id, topic] of Object.entries({ g4: 'lora/g4/up', g5: 'gw/g5/k5', g6: 'plant/k6/data' })) {
    it(`show an unreadable message on ${topic} at the gateway`, async () => {
      const gateway = await enrol(`gateway/${id}`, `gw-${id}`);
      assert.equal(await send(gateway, `gw/${id}/first-${id}`), 'puback 1 0x0');
      await send(gateway, topic, '{"a":');
      assert.match(await listed(`gateway/${id}`), /refused .*must give/);
    });
  }

  it('show an unreadable message at the gateway that its topic names, whoever has sent it', async () => {
    await site.loading(site.node.devices.put('gateway/g7', {}));
    await send(await connect('root'), 'lora/g7/up', '{"a":');
    assert.match(await listed('gateway/g7'), /refused .*each must give/);
  });

  for (const [id, filter] of Object.entries({ s1: 'plant/s1/do/#', s2: 'plant/s2/do/relay', s3: 'plant/+/do/+' })) {
    it(`are online and get commands after they have only subscribed to ${filter}`, async () => {
      const meter = await enrol(`meter/${id}`, `any-${id}`);
      await subscribe(meter, filter);
      assert.match(await listed(`meter/${id}`), /online/);
      await site.plant.settle(site.node.devices.command(`meter/${id}`, 'relay', true));
      await meter.turn(100);
      assert.match(meter.take().join(), new RegExp(`plant/${id}/do/relay`));
    });
  }

  it('do not become online when another program subscribes to their commands', async () => {
    await site.loading(site.node.devices.put('meter/s4', {}));
    await subscribe(await connect('root', 'watcher'), 'plant/s4/do/#');
    assert.match(await listed('meter/s4'), /unknown/);
    await subscribe(await connect('root', 's4'), 'plant/s4/do/#');
    assert.match(await listed('meter/s4'), /online/);
  });

  it('are accessible to their account, even where a topic resembles one of the JSON protocol', async () => {
    const [meter, reader] = [await connect('meter/m1'), await site.connect('north', 'reports')];
    assert.deepEqual(await subscribe(reader, '$share/g/plant/m1/report'), ['suback 1']);
    assert.deepEqual(await subscribe(reader, '$share/g/plant/+/report'), ['suback 135']);
    assert.equal(await send(meter, 'plant/m1/report'), 'puback 1 0x0');
    assert.match(reader.take().join(), /plant\/m1\/report/);
    assert.equal(await send(reader, 'plant/m2/report'), 'puback 1 0x87');
  });

  it('let an account send for its devices where the payload names them', async () => {
    const sender = await connect('north');
    assert.equal(await send(sender, 'all/data', '{"id":"m2"}'), 'puback 1 0x87');
    assert.equal(await send(sender, 'gw/g1/m2'), 'puback 1 0x87');
    assert.equal(await send(sender, 'all/data', '{"id":"m1"}'), 'puback 1 0x0');
    assert.deepEqual(reports.toSorted(), ['device/meter/m1 by north', 'mqtt/all/data by north']);
  });

  it('let an account act as its ThingsBoard device', async () => {
    const client = await connect('b1');
    await subscribe(client, 'v1/devices/me/rpc/request/+');
    assert.equal(await send(client, 'v1/devices/me/telemetry'), 'puback 1 0x0');
    void site.node.devices.command('thingsboard/b1', 'relay', true).catch(String);
    await client.turn(500);
    assert.match(client.take().join(), /rpc\/request/);
  });

  it('need a client id that their product allows', async () => {
    assert.deepEqual((await site.greet('gateway/g1', 'gw-g2', {}, 'c:1900')).take(), ['connack 0x87']);
    assert.match(await listed('gateway/g1'), /client id gw-g2 is not allowed; .*clientIds/);
  });

  it('are listed as refused, even without an entry', async () => {
    for (const user of ['meter/x1', 'meter/x2']) await site.greet(user, user, {}, 'c:1900');
    await site.plant.pass(3000);
    const { devices } = site.node;
    const first = await site.plant.settle(devices.list({ state: 'refused', search: '/x', limit: 1 }));
    const second = await site.plant.settle(devices.list({ state: 'refused', search: '/x', after: first.next ?? '' }));
    assert.deepEqual(
      [first, second].map((page) => page.devices.map(({ device }) => device)),
      [['meter/x1'], ['meter/x2']],
    );
    assert.match((await site.plant.settle(devices.get('meter/x1'))).refused?.why ?? '', /add it with device put/);
    assert.equal(await listed('meter/x1'), '');
    for (const user of ['north', 'admin@acme']) {
      assert.doesNotMatch(await site.read(user, 'devices?state=refused'), /x1/);
    }
  });

  it('are hidden from an account for other devices, even on a node without their profile', async () => {
    const [sender, reader] = [await connect('root'), await site.connect('north', 'reader')];
    await subscribe(reader, '#');
    for (const topic of ['plant/m2/data', 'plant/m2/do/relay', 'gw/g1/c1', 'all/data']) {
      await publish(sender, topic, '{"id":"m2"}');
      assert.equal(await send(reader, topic), 'puback 1 0x87', topic);
      assert.equal((await site.ask('north', 'publish', { topic: `/mqtt/${topic}`, value: {} })).status, 403, topic);
    }
    assert.deepEqual(await subscribe(reader, '$share/g/plant/+/data'), ['suback 135']);
    for (const topic of ['plant/m1/data', 'chat/room']) await publish(sender, topic, '{}');
    assert.match(reader.take().join(), /plant\/m1\/data.*chat\/room/);
  });

  it("are hidden on the topics that they announce to Home Assistant, and cannot claim another device's topic", async () => {
    await site.plant.apply(`{ kind: account, name: hall, ${allRights}, devices: [homeassistant/lamp] }`);
    const devices = { protocol: await loadDeviceProtocol(['json', 'homeassistant']) };
    const node = await site.plant.add('e', { data: 'data' });
    const options = { listen: '0.0.0.0:1900', logins: [{ kind: 'accounts' }], devices, slots: 4 } as const;
    await site.loading(createMqttBroker(node, options).start());
    await site.plant.pass(6000);
    const sender = await site.connect('root', 'announcer', {}, 'e:1900');
    const announce = async (id: string, fields: object): Promise<void> => {
      const config = { name: 'on', availability_topic: 'all/status', device: { identifiers: [id] }, ...fields };
      await publish(sender, `homeassistant/switch/${id}/on/config`, JSON.stringify(config));
      await site.plant.pass(2000);
    };
    const { access } = hostOf(site.node).parts;
    const topics = ['lamp/state', 'lamp/set', 'door/set', 'all/status', 'meter/m1/report', 'chat/room'];
    const readBy = (user: string): string[] =>
      topics.filter((one) => access.principalOf(user).allows('mqtt-read', one));
    await announce('lamp', { state_topic: 'lamp/state', command_topic: 'lamp/set' });
    const meanwhile = new Set<boolean>();
    access.topics.changed.add(() => void meanwhile.add(readBy('north').includes('lamp/state')));
    await announce('door', { state_topic: 'meter/m1/report', command_topic: 'door/set' });
    assert.deepEqual(readBy('hall'), ['lamp/state', 'lamp/set', 'chat/room']);
    assert.deepEqual([readBy('north'), [...meanwhile]], [['meter/m1/report', 'chat/room'], [false]]);
    assert.equal((await site.ask('hall', 'publish', { topic: '/mqtt/door/set', value: 'ON' })).status, 403);
    const member = await site.connect('hall', 'member');
    assert.deepEqual(await subscribe(member, '$share/g/lamp/set', '$share/g/door/+'), ['suback 1,135']);
  });

  it('block no other topic while a node loads the topics of a new broker', async () => {
    const { access } = hostOf(site.node).parts;
    const [north, answers] = [access.principalOf('north'), new Set<boolean>()];
    access.topics.changed.add(() => void answers.add(north.allows('mqtt-read', 'meter/m1/report')));
    const devices = { protocol: await loadDeviceProtocol('tasmota') };
    const node = await site.plant.add('d', { data: 'data' });
    await site.loading(createMqttBroker(node, { listen: '0.0.0.0:1900', insecure: true, devices, slots: 4 }).start());
    await site.plant.pass(6000);
    assert.deepEqual([[...answers], north.allows('mqtt-read', 'tele/plug/SENSOR')], [[true], false]);
  });
});
