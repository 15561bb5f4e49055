import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { SignJWT } from 'jose';
import type { IClientOptions, MqttClient } from 'mqtt';
import { errorText } from '../../../src/base/errors.ts';
import { findBusTopic } from '../../../src/io/mqtt/machine/topic-map.ts';
import { key } from '../console/console-fixture.ts';
import { eventually } from '../process-fixture.ts';
import { codeOf, nextDisconnect } from '../real-brokers.ts';
import { acl, jwtSecret, pem, type Site } from './site.ts';
import { defineWay, noBus, noEdge, paddings, type Row, tryEach, tryInOrder, type Way } from './way.ts';
import { productsOf } from '../../../src/features/devices/api/node-products.ts';

/** A user that may use the topics below `base`, and none below `boiler/other`. */
interface User {
  readonly name: string;
  readonly base: string;
  readonly options: IClientOptions;
  readonly url?: string | undefined;
  readonly revoke: () => Promise<unknown>;
}

interface Visitor extends User {
  readonly client: MqttClient;
}

type CreateUser = (site: Site, name: string) => Promise<User>;

const mayPublish = async (client: MqttClient, topic: string): Promise<boolean> =>
  (await codeOf(client.publishAsync(topic, '{}', { qos: 1 }))) !== 0x87;
const maySubscribe = async (client: MqttClient, filter: string): Promise<boolean> =>
  (await codeOf(client.subscribeAsync(filter, { qos: 1 }))) === 0;

/** The user has a connected client with a will, and an absent one with a delayed will and a queued message. */
async function revoke({ name, base, options, url, revoke: end }: Visitor, site: Site): Promise<void> {
  const stored = { ...options, clean: false, properties: { sessionExpiryInterval: 1000 } };
  const will = { topic: `${base}/will`, payload: Buffer.from('{}') };
  // A login that names the client id allows only one client.
  const here =
    options.clientId === undefined ? await site.connect({ ...stored, clientId: `${name}-here`, will }, url) : undefined;
  const delayed = { ...will, properties: { willDelayInterval: 900 } };
  const away = await site.connect({ clientId: `${name}-away`, ...stored, will: delayed }, url);
  await away.subscribeAsync(`${base}/invoke`, { qos: 1 });
  const { sessionsAway } = site.broker.stats();
  away.stream.destroy();
  await eventually('the client is away', () => site.broker.stats().sessionsAway > sessionsAway);
  const admin = await site.connect({ username: 'admin' });
  await admin.publishAsync(`${base}/invoke`, '{}', { qos: 1 });
  const disconnected = here && nextDisconnect(here);
  await site.withinSecond(async () => {
    await end();
    if (disconnected !== undefined) assert.equal((await disconnected).reasonCode, 0x87);
    await eventually('the stored sessions have ended', () => site.broker.stats().sessionsAway === sessionsAway);
  });
  // A session that just ends would publish its will, before this message.
  await admin.publishAsync(`${base}/last`, '{}', { qos: 1 });
  assert.equal(site.published.includes(findBusTopic(will.topic) ?? ''), false, 'a will was published');
}

function createRow(create: CreateUser): Row<Visitor> {
  return {
    enter: async (site, name) => {
      const user = await create(site, name);
      return { ...user, client: await site.connect(user.options, user.url) };
    },
    rights: {
      'mqtt-publish': tryPublish,
      'mqtt-subscribe': trySubscribe,
      'mqtt-read': async ({ client, base }, site) => {
        const got: string[] = [];
        client.on('message', (topic) => got.push(topic));
        for (const filter of ['#', `${base}/#`]) await maySubscribe(client, filter);
        const send = (topic: string): unknown => site.node.bus.publish(findBusTopic(topic) ?? '', 'x');
        return tryInOrder([`${base}/invoke`, 'boiler/other/invoke'], send, got);
      },
    },
    untried: {
      ...noBus,
      ...noEdge,
      'only an account has these as rights; for others they follow from the topics': [
        'speak',
        'take-over',
        'mqtt-session',
      ],
    },
    scope: 'only accounts have one',
    quota: ({ client, base }) =>
      tryEach(paddings, async (text) => (await codeOf(client.publishAsync(`${base}/x`, text, { qos: 1 }))) !== 0x97),
    revoke,
  };
}

function createWay(create: CreateUser): Way {
  return defineWay(createRow(create));
}

function tryPublish({ client, base }: Visitor): Promise<boolean[]> {
  return tryEach([`${base}/x`, 'boiler/other/x'], (to) => mayPublish(client, to));
}

function trySubscribe({ client, base }: Visitor): Promise<boolean[]> {
  return tryEach([`${base}/x`, 'boiler/other/x'], (filter) => maySubscribe(client, filter));
}

/** A user whom only the deny list revokes. */
function toUser(site: Site, name: string, options: IClientOptions = { username: name }): User {
  return { name, base: `boiler/${name}`, options, revoke: () => site.broker.deny({ by: 'user', value: name }) };
}

const account: CreateUser = async (site, name) => {
  const own = [`/mqtt/boiler/${name}/**`];
  await site.putAccount(name, { publish: own, subscribe: own });
  return { ...toUser(site, name), url: site.broker.urls[1], revoke: () => site.deleteAccount(name) };
};

async function connectAs(
  site: Site,
  rights: Parameters<Site['putAccount']>[1],
  more?: IClientOptions,
): Promise<MqttClient> {
  const username = site.nextName();
  await site.putAccount(username, rights);
  return site.connect({ username, ...more });
}

const everything = { publish: ['/**'], subscribe: ['/**'] };
const accountRow = createRow(account);
const tokenRow = createRow(async (site, name) => {
  const setToken = (accessToken: string): Promise<unknown> =>
    site.node.devices.put(`lamp/${name}`, { secrets: { accessToken } });
  await setToken(`token-${name}`);
  const options = { username: `token-${name}`, password: '' };
  return { name, base: 'v1/devices/me', options, revoke: () => setToken(`other-${name}`) };
});

/** A row for each login of the broker. */
export const mqttWays: Readonly<Record<string, Way>> = {
  accounts: defineWay({
    ...accountRow,
    rights: {
      ...accountRow.rights,
      speak: async ({ name }, site) => {
        const client = await connectAs(site, { ...everything, speak: [`boiler/${name}`] });
        return tryEach([name, 'other'], (id) => mayPublish(client, `boiler/${id}/report`));
      },
      'take-over': async ({ name }, site) => {
        const client = await connectAs(site, { subscribe: ['/**'], publish: [`/mqtt/boiler/${name}/**`] });
        for (const id of [`${name}-read`, name]) await client.subscribeAsync(`boiler/${id}/command/#`);
        return [name, `${name}-read`].map((id) => site.published.includes(`/device/boiler/${id}/online`));
      },
      'mqtt-session': (_visitor, site) =>
        tryEach([everything, {}], async (rights) => {
          const clientId = site.nextName();
          await connectAs(site, rights, { clientId, clean: false, properties: { sessionExpiryInterval: 100 } });
          return (await codeOf(site.connect({ username: 'admin', clientId }))) === 0x85;
        }),
    },
    untried: { ...noBus, ...noEdge },
    quota: async (_visitor, site) => {
      const username = site.nextName();
      await site.putAccount(username, { ...everything, quotas: { connectionsMax: 1 } });
      return tryEach([1, 2], async () => (await codeOf(site.connect({ username }))) !== 0x97);
    },
    scope: async (_visitor, site) => {
      const inHall = await connectAs(site, { ...everything, prefix: '/hall2' });
      const limited = await connectAs(site, { ...everything, devices: ['boiler/*'] });
      const inside = [
        mayPublish(inHall, 'hall2/door'),
        maySubscribe(inHall, '#'),
        mayPublish(limited, 'boiler/b1/command/x'),
      ];
      const outside = [
        mayPublish(inHall, 'door'),
        maySubscribe(inHall, 'door'),
        mayPublish(limited, 'pump/p1/command/x'),
        maySubscribe(limited, '$share/g/#'),
      ];
      return [(await Promise.all(inside)).every(Boolean), (await Promise.all(outside)).some(Boolean)];
    },
  }),
  devices: createWay(async (site, name) => {
    const setPassword = (password: string): Promise<unknown> =>
      site.node.devices.put(`boiler/${name}`, { secrets: { password } });
    await setPassword(key);
    return { ...toUser(site, name, { username: `boiler/${name}` }), revoke: () => setPassword('another') };
  }),
  'device-tokens': createWay(async (site, name) => {
    const setToken = (accessToken: string): Promise<unknown> =>
      site.node.devices.put(`boiler/${name}`, { secrets: { accessToken } });
    await setToken(`token-${name}`);
    return {
      ...toUser(site, name, { username: `token-${name}`, password: '' }),
      revoke: () => setToken(`other-${name}`),
    };
  }),
  jetlinks: createWay(async (site, name) => {
    const text = '{ kind: product, name: lamp, login: jetlinks }';
    await site.node.resources.apply([{ file: 'lamp.yaml', text }]);
    await eventually('the product is known', () => productsOf(site.node).find('lamp') !== undefined);
    const setKey = (secureKey: string): Promise<unknown> =>
      site.node.devices.put(`lamp/${name}`, { secrets: { secureId: 'id', secureKey } });
    await setKey(key);
    const username = `id|${Date.now()}`;
    const password = createHash('md5').update(`${username}|${key}`).digest('hex');
    return {
      name,
      base: `/lamp/${name}`,
      options: { clientId: name, username, password },
      revoke: () => setKey('another'),
    };
  }),
  thingsboard: defineWay({
    ...tokenRow,
    rights: {
      'mqtt-publish': tryPublish,
      'mqtt-subscribe': trySubscribe,
      'mqtt-read': async ({ client, name, base }, site) => {
        const [got, topic] = [[] as string[], `${base}/attributes`];
        client.on('message', (_topic, payload) => got.push(payload.toString()));
        await client.subscribeAsync(topic);
        const send = (text: string): unknown =>
          text === '{}'
            ? site.node.devices.command(`lamp/${name}`, 'write', {}).catch(errorText)
            : site.node.bus.publish(findBusTopic(topic) ?? '', text);
        return tryInOrder(['{}', 'for all devices'], send, got);
      },
    },
    // It reads only what the device gateway sends, so it has no queued messages.
    revoke: async ({ client, revoke: end }, site) => {
      const disconnected = nextDisconnect(client);
      await site.withinSecond(async () => {
        await end();
        assert.equal((await disconnected).reasonCode, 0x87);
      });
    },
  }),
  'password-file': createWay(async (site, name) => {
    await site.setInPasswordFile(name, true);
    return { ...toUser(site, name), revoke: () => site.setInPasswordFile(name, false) };
  }),
  certificate: createWay(async (site, name) => ({
    ...toUser(site, 'node-b', { ca: pem('cluster-ca'), cert: pem('node-b'), key: pem('node-b-key') }),
    name,
    url: site.broker.urls[2],
  })),
  anonymous: createWay(async (site, name) => ({
    name,
    base: 'boiler/anybody',
    options: {},
    revoke: () => site.broker.deny({ by: 'client-pattern', value: `${name}-*` }),
  })),
  jwt: createWay(async (site, name) => {
    const token = new SignJWT({ acl }).setSubject(name).setProtectedHeader({ alg: 'HS256' });
    return toUser(site, name, { username: name, password: await token.sign(Buffer.from(jwtSecret)) });
  }),
  http: createWay(async (site, name) => toUser(site, `${name}-http`)),
  sql: createWay(async (site, name) => toUser(site, `${name}-sql`)),
  hook: createWay(async (site, name) => toUser(site, `${name}-hook`)),
};
