import assert from 'node:assert/strict';
import { readField } from '../../../src/base/errors.ts';
import { OwnedNames } from '../../../src/features/broker/access/owned-names.ts';
import { findBusTopic, findMqttTopic, filterToPattern } from '../../../src/io/mqtt/machine/topic-map.ts';
import { leave, message } from '../../features/broker/broker-fixture.ts';
import { allRights, key, publish, subscribe, TenantSite } from './tenant-site.ts';

const users = ['admin@acme', 'admin@zeta', 'root'];
const stored = { clean: false, properties: { sessionExpiryInterval: 600 } };

describe('MQTT clients of tenants', () => {
  let site: TenantSite;
  before(async () => void (site = await TenantSite.start()));

  /** One client of each tenant, and one of none, all with the same id. */
  async function connectAll(clientId: string, more = {}) {
    const clients = [];
    for (const user of users) clients.push({ user, client: await site.connect(user, clientId, more) });
    return clients;
  }

  for (const [by, value, refused] of [
    ['client', 'meter-7', 'root'],
    ['client', 'tenant--acme.meter-7', 'admin@acme'],
    ['client-pattern', '*-7', 'root'],
    ['client-pattern', 'meter*', 'root'],
    ['client-pattern', 'tenant--zeta.*', 'admin@zeta'],
    ['user-pattern', '*', 'root'],
    ['user-pattern', '*@acme', 'admin@acme'],
    ['user', 'admin@zeta', 'admin@zeta'],
  ] as const) {
    it(`match the ${by} ${value} on the deny list only as ${refused}`, async () => {
      const before = await connectAll('meter-7');
      await site.read('root', 'clients/deny', { by, value });
      await site.plant.pass(500);
      const told = before.filter(({ client }) => client.take().length > 0).map(({ user }) => user);
      const answers = [];
      for (const user of users) answers.push(...(await site.greet(user, 'meter-7')).take());
      await site.read('root', 'clients/allow', { by, value });
      await site.plant.pass(60_000);
      assert.deepEqual(
        [told, answers],
        [[refused], users.map((user) => `connack ${user === refused ? '0x8a' : '0x0'}`)],
      );
    });
  }

  it('are subject only to the reserved client ids and groups of their own tenant', () => {
    const names = new OwnedNames({ boilers: ['b-*'], 'fleet@acme': ['f-*'] }, (name) =>
      ['acme', 'zeta'].includes(name),
    );
    const allowed = (name: string): string[] => [...users, 'ann@home'].filter((user) => names.allows(user, name));
    assert.deepEqual(
      [allowed('b-1'), allowed('f-1')],
      [
        ['admin@acme', 'admin@zeta'],
        ['admin@zeta', 'root', 'ann@home'],
      ],
    );
  });

  it('cannot block the client id of a device with an account that has no permissions', async () => {
    await site.plant.apply(`{ kind: account, name: idle, key: ${key} }`);
    await site.connect('idle', 'taken', stored);
    assert.deepEqual((await site.greet('root', 'taken', stored)).take(), ['connack 0x0']);
  });

  for (const [filter, topic] of [
    ['#', 'room/1'],
    ['+/+', 'room/1'],
    ['$share/g/room/#', 'room/1'],
    ['$queue/#', 'room/1'],
    ['$own/#', '$own/1'],
    ['nothing', '$p2p/same/x'],
  ] as const) {
    it(`get only their own messages on ${topic} with the filter ${filter}`, async () => {
      const all = await connectAll('same');
      for (const { client } of all) await subscribe(client, filter);
      for (const { client, user } of all) await publish(client, topic, user);
      for (const { client, user } of all) assert.deepEqual(client.take(), [`publish ${topic} q0 ${user}`]);
      for (const { client } of all) await leave(client);
    });
  }

  it('get only their own delayed messages', async () => {
    const all = await connectAll('same');
    for (const { client } of all) await subscribe(client, 'late');
    for (const { client, user } of all) await publish(client, '$delayed/1/late', user);
    await site.plant.pass(3000);
    for (const { client, user } of all) assert.deepEqual(client.take(), [`publish late q0 ${user}`]);
    for (const { client } of all) await leave(client);
  });

  it('keep a stored session when their account loses a permission that it does not need', async () => {
    const account = (rights: string): string =>
      `{ kind: account, name: bo, tenant: acme, key: ${key}, subscribe: [${rights}] }`;
    await site.plant.apply(account('/mqtt/a, /mqtt/b'));
    for (const topic of ['a', 'b']) {
      const client = await site.connect('bo@acme', topic, stored);
      await subscribe(client, topic);
      await leave(client);
    }
    await site.plant.apply(account('/mqtt/a'));
    await site.plant.pass(35_000);
    const isPresent = async (id: string): Promise<unknown> =>
      readField((await site.greet('bo@acme', id, stored)).packets[0], 'sessionPresent');
    assert.deepEqual([await isPresent('a'), await isPresent('b')], [true, false]);
  });

  it('communicate across nodes, and are not taken over by a same-named device of another tenant @slow', async () => {
    const two = await TenantSite.start();
    await two.addBroker('b');
    await two.plant.apply(
      '{ kind: rule, name: fan, tenant: acme, nodes: [b], from: /mqtt/go, command: { product: boiler, device: b1, name: fan } }',
    );
    const [own, foreign] = [await two.connect('admin@acme', 'b1'), await two.connect('admin@zeta', 'b1', {}, 'b:1883')];
    for (const client of [own, foreign]) await subscribe(client, 'boiler/b1/command/#', 'go');
    await publish(await two.connect('admin@acme', 'switch', {}, 'b:1883'), 'go', '1');
    await two.plant.pass(500);
    assert.deepEqual(
      own.take().map((text) => text.split(' ')[1]),
      ['go', 'boiler/b1/command/fan'],
    );
    assert.deepEqual([foreign.take(), foreign.closed, own.closed], [[], false, false]);
    await publish(own, 'boiler/b1/report', '{}');
    await subscribe(await two.connect('admin@acme', 'b1 again', {}, 'b:1883'), 'boiler/b1/command/#');
    await two.plant.until(() => own.closed);
    assert.equal(foreign.closed, false);
  });

  it('have their own retained messages, and get no $SYS', async () => {
    const all = await connectAll('keeper');
    for (const { client, user } of all) await publish(client, 'kept/1', user, true);
    for (const { client, user } of all) {
      assert.deepEqual(await subscribe(client, '#'), ['suback 1', `publish kept/1 q0 ${user}`]);
      assert.equal((await subscribe(client, '$SYS/#')).length > 1, user === 'root');
      await publish(client, 'kept/1', '', true);
      await leave(client);
    }
  });

  it('have their own stored sessions and wills', async () => {
    for (const { client } of await connectAll('sleeper', stored)) {
      await subscribe(client, 'last/#');
      await leave(client);
    }
    for (const user of users) {
      await leave(
        await site.connect(user, 'dying', { will: { topic: 'last/word', payload: Buffer.from(user), qos: 1 } }),
      );
    }
    await site.plant.pass(500);
    for (const user of users) {
      const client = await site.greet(user, 'sleeper', stored);
      await client.turn(100);
      assert.deepEqual(client.take(), ['connack 0x0', `publish last/word q1 ${user}`]);
      await leave(client);
    }
  });

  it('keep their own names in aliases, assigned ids, unsubscribing and the sender of a direct message', async () => {
    const client = await site.greet('admin@acme', '');
    const id = String(readField(readField(client.packets.shift(), 'properties'), 'assignedClientIdentifier'));
    assert.match(id, /^auto-/);
    await subscribe(client, 'alias/#');
    for (const topic of ['alias/1', '']) client.send({ ...message(topic, 'x', 0), properties: { topicAlias: 1 } });
    await client.turn(100);
    assert.deepEqual(client.take(), ['publish alias/1 q0 x', 'publish alias/1 q0 x']);
    assert.deepEqual(await client.say({ cmd: 'unsubscribe', messageId: 2, unsubscriptions: ['alias/#'] }), [
      'unsuback 0',
    ]);
    await publish(client, `$p2p/${id}/x`, 'x');
    assert.equal(readField(readField(readField(client.packets[0], 'properties'), 'userProperties'), 'sender'), id);
  });

  for (const user of ['admin@zeta', 'root']) {
    it(`cannot be reached by ${user} under their cluster-wide names`, async () => {
      const own = await site.connect('admin@acme', 'target');
      await subscribe(own, '#');
      const other = await site.connect(user, 'other');
      assert.deepEqual(await subscribe(other, '$tenant/#', '$share/g/$tenant/acme/#'), ['suback 135,135']);
      assert.deepEqual(await other.say(message('$tenant/acme/x', 'x', 1)), ['puback 1 0x87']);
      await publish(other, '$p2p/tenant--acme.target/x', 'x');
      await site.ask(user, 'publish', { topic: '/mqtt/$tenant/acme/x', value: 'x' });
      assert.deepEqual((await site.greet(user, 'tenant--acme.target')).take(), ['connack 0x85']);
      assert.deepEqual([own.take(), own.closed], [[], false]);
      for (const client of [own, other]) await leave(client);
    });

    it(`receive no message that ${user} addresses to a cluster-wide name`, async () => {
      const reader = await site.connect(user, 'reader');
      await subscribe(reader, '#', '$p2p/#');
      const sender = await site.connect(user, 'sender');
      for (const topic of ['$p2p/tenant--acme.target/x', 'last']) {
        await publish(sender, topic, 'x');
      }
      assert.match(reader.take().join(), /^publish last q\d x$/);
      for (const client of [reader, sender]) await leave(client);
    });
  }

  it('can use the user name of a device as their id, which is equivalent to the short id', async () => {
    const user = 'tenant--acme.boiler/b7';
    await site.read('admin@acme', 'devices/put', { device: 'boiler/b7', entry: { secrets: { password: key } } });
    const long = await site.connect(user, user);
    assert.match(await site.read('admin@acme', 'clients'), /"clientId":"boiler\/b7"/);
    const short = await site.connect(user, 'boiler/b7');
    await site.plant.until(() => long.closed);
    await leave(short);
    for (const id of ['tenant--zeta.boiler/b7', 'tenant--acme.', `tenant--acme.${user}`]) {
      assert.deepEqual((await site.greet(user, id)).take(), ['connack 0x85'], id);
    }
    await site.read('root', 'clients/deny', { by: 'client', value: user });
    await site.plant.pass(500);
    assert.deepEqual((await site.greet(user, user)).take(), ['connack 0x8a']);
    const names = new OwnedNames({ '*': ['${username}'] });
    assert.deepEqual([names.allows(user, 'boiler/b7'), names.allows(user, 'boiler/b8')], [true, false]);
  });

  it('share their messages with the programs of the cluster', async () => {
    const topics: string[] = [];
    const subscription = site.node.bus.subscribe('/$tenant/*/**', ({ topic }) => void topics.push(topic));
    const client = await site.connect('admin@acme', 'c1');
    await subscribe(client, 'down');
    await publish(client, 'up', 'x');
    subscription.stop();
    site.node.bus.publish('/$tenant/acme/mqtt/down', 'y', { headers: { 'mqtt-retain': '1' } });
    await client.turn(100);
    assert.deepEqual(client.take(), ['publish down q0 y']);
    assert.deepEqual(await subscribe(client, 'down'), ['suback 1', 'publish down q0 y']);
    const own = ['mqtt-client/c1/online', 'mqtt-client/c1/subscribed', 'mqtt/up'].map((one) => `/$tenant/acme/${one}`);
    assert.deepEqual(topics, own);
  });

  it('count jointly toward the quotas of their tenant, and individually toward their own', async () => {
    await site.plant.apply(
      '{ kind: tenant, name: small, quotas: { connectionsMax: 2, messagesPerSecondMax: 10 } }',
      `{ kind: account, name: one, tenant: small, quotas: { connectionsMax: 1 }, ${allRights} }`,
      `{ kind: account, name: two, tenant: small, ${allRights} }`,
    );
    const first = await site.connect('one@small', 'a');
    assert.deepEqual((await site.greet('one@small', 'b')).take(), ['connack 0x97']);
    const second = await site.connect('two@small', 'b');
    assert.deepEqual((await site.greet('two@small', 'c')).take(), ['connack 0x97']);
    let count = 0;
    site.node.bus.subscribe('/$tenant/small/mqtt/flood', () => void (count += 1));
    for (let round = 0; round < 100; round += 1) for (const one of [first, second]) one.send(message('flood', 'x', 0));
    await site.plant.pass(2000);
    assert.ok(count >= 20 && count <= 33, `${count} messages in two seconds`);
    await site.plant.done(
      site.plant.resources.delete(['tenant/small', 'account/tenant--small.one', 'account/tenant--small.two']),
    );
    await site.plant.until(() => first.closed && second.closed);
  });

  it('are translated by the mount point of a listener, also inside a tenant', async () => {
    for (const user of ['root', 'admin@acme']) {
      const whole = await site.connect(user, 'whole');
      const will = { topic: 'gone', payload: Buffer.from('w') };
      const mounted = await site.connect(user, 'mounted', { will }, 'a:1884');
      await subscribe(whole, 'hall/+');
      await subscribe(mounted, '$share/g/#');
      for (const topic of ['hall/in', 'hall', 'outside']) await publish(whole, topic, 'x');
      assert.deepEqual(mounted.take(), ['publish in q0 x']);
      await publish(mounted, 'up', 'y');
      await leave(mounted);
      await whole.turn(100);
      assert.deepEqual(whole.take(), ['publish hall/in q0 x', 'publish hall/up q0 y', 'publish hall/gone q0 w']);
    }
  });

  it('have one bus topic for each topic, which every pattern of their filter matches', () => {
    assert.equal(findBusTopic('$tenant/acme//a,b'), `/$tenant/acme/mqtt${findBusTopic('/a,b')?.slice(5)}`);
    assert.equal(findMqttTopic(findBusTopic('$tenant/acme//a,b') ?? ''), '$tenant/acme//a,b');
    assert.deepEqual(
      [4, 2, 1, 0].map((levels) => filterToPattern('$tenant/acme/a/+/c', levels)),
      ['/$tenant/acme/mqtt/a/*/**', '/$tenant/acme/mqtt/**', '/$tenant/*/mqtt/**', '/$tenant/*/mqtt/**'],
    );
  });
});
