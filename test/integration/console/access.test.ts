import assert from 'node:assert/strict';
import * as z from 'zod';
import { silentLogger } from '../../../src/base/logger.ts';
import type { AuditEntry } from '../../../src/host/audit-store.ts';
import { call, ClusterError, defineService } from '../../../src/index.ts';
import { eventually } from '../process-fixture.ts';
import { Client, Consoles, key, relayedMembers } from './console-fixture.ts';

interface Schema {
  readonly type?: string;
}
interface Operation {
  readonly parameters: readonly { name: string; required: boolean; schema: Schema }[];
  readonly requestBody?: {
    content: Record<string, { schema: { required?: string[]; properties: Record<string, Schema> } }>;
  };
}

describe('accounts and roles in the console', function access() {
  this.timeout(60_000);
  const consoles = new Consoles();
  afterEach(() => consoles.stop());

  it('responds to the wrong output of a handler with status 500, and logs it once', async () => {
    const logged: string[] = [];
    const note = (text: string): void => void logged.push(text);
    const { node, client } = await consoles.start({ logger: { ...silentLogger, warn: note, error: note } });
    const shop = defineService('shop', { version: '1.0.0', methods: { price: call({ output: z.number() }) } });
    node.rpc.register(shop, { price: () => 'three' as never });
    logged.length = 0;
    assert.deepEqual([await client.status('services/shop/price', {}), logged.length], [500, 1]);
  });

  it('creates the token of an account that has no console permission', async () => {
    const { client } = await consoles.start({ registry: true, accounts: { billing: { key, call: ['shop'] } } });
    const request = { label: 'app' };
    const create = (sender: Client) => sender.json<{ user: string; token: string }>('tokens/create', request);
    const { user, token } = await create(client.as('billing'));
    const child = await create(new Client(client.url, { authorization: `Bearer ${token}` }));
    assert.deepEqual([user, child.user], ['billing', 'billing']);
    assert.equal(await client.as('billing', 'a wrong password').status('tokens/create', request), 401);
    assert.equal(await client.status('tokens/create', request), 403);
    assert.equal(await client.as('billing').status('members'), 403);
  });

  it('refuses every route without a login, and to an account without permissions', async () => {
    const { client } = await consoles.start({ accounts: { nobody: key } }, { accounts: true });
    const { paths } = await client
      .as('nobody')
      .json<{ paths: Record<string, Record<string, Operation>> }>('openapi.json');
    assert.ok(Object.keys(paths).length > 50);
    const examples: Record<string, unknown> = { array: ['/a'], boolean: true, integer: 1 };
    // Every login may handle its own tokens, but this node has no registry to keep them.
    const own: Record<string, readonly [body: object | undefined, status: number]> = {
      '/api/tokens': [undefined, 404],
      '/api/tokens/create': [{ label: 'a' }, 404],
      '/api/tokens/revoke': [{ id: '0'.repeat(12) }, 404],
      '/api/log/level': [{ level: 'debug' }, 403],
      '/api/relay': [relayedMembers, 403],
      '/api/jobs/start-many': [{ name: 'a', runs: [{ id: 'a' }] }, 403],
      '/api/jobs/retry-all': [{ name: 'a', state: 'failed' }, 403],
      '/api/jobs/cancel-all': [{ name: 'a', state: 'waiting' }, 403],
      '/api/jobs/remove-all': [{ name: 'a', state: 'done' }, 403],
      '/api/work/take': [{ job: 'a' }, 403],
      '/api/work/settle': [{ tasks: [{ id: 'n0/1/1/1/join/workers' }] }, 403],
    };
    for (const [path, operations] of Object.entries(paths)) {
      // Documents list only what their reader may use.
      if (path.endsWith('.json')) continue;
      for (const { parameters, requestBody } of Object.values(operations)) {
        const query = parameters
          .filter(({ name, required }) => required || name === 'topic')
          .map(({ name, schema }) => `${name}=${schema.type === 'integer' ? 1 : '/a'}`);
        const address = `${path.slice('/api/'.length).replaceAll(/[{}]/g, '')}?${query.join('&')}`;
        const schema = requestBody?.content['application/json']?.schema;
        const usual =
          schema &&
          Object.fromEntries(
            (schema.required ?? []).map((name) => [name, examples[schema.properties[name]?.type ?? ''] ?? '/a']),
          );
        const [body, status] = own[path] ?? [usual, 403];
        assert.deepEqual(
          [await client.status(address, body), await client.as('nobody').status(address, body)],
          [401, status],
          path,
        );
      }
    }
    assert.equal(await client.as('nobody').status('../metrics'), 403);
  });

  it('gives an account the topics, services and areas of its roles', async () => {
    const roles = {
      hall: { publish: ['/hall/**', '/audit/**'], subscribe: ['/hall/**'], call: ['*'], view: ['streams'] },
    };
    const { node, client } = await consoles.start({ roles, accounts: { ben: { key, roles: ['hall'] } } });
    node.rpc.register(defineService('shop', { version: '1.0.0', methods: { count: call<unknown, number>() } }), {
      count: () => 7,
    });
    const ben = client.as('ben');
    const live = await ben.send('live?topic=/*/door');
    node.bus.publish('/office/door', 'private');
    await ben.text('publish', { topic: '/hall/door', value: 'open' });
    const first = new TextDecoder().decode((await live.body?.getReader().read())?.value);
    assert.match(first, /^event: event\n.*"value":"open"/);
    assert.equal(await ben.json('services/shop/count', {}), 7);
    assert.deepEqual(await ben.json('streams'), []);
    for (const path of ['streams/a/remove', 'services/scalebus.node/publish']) {
      assert.equal(await ben.status(path, {}), 403);
    }
    for (const topic of ['/office/door', '/audit/console']) assert.equal(await ben.status('publish', { topic }), 403);
    assert.equal(await client.as('ben', 'wrong').status('streams'), 401);
  });

  it('names the areas when a role has an unknown one', () =>
    assert.rejects(
      consoles.start({ roles: { a: { view: ['device'] } } }),
      /roles\.a\.view.*cluster, metrics, devices/,
    ));

  it('accepts a session on each node that knows the same password, until its logout', async () => {
    const accounts = { anna: { key, view: ['*'] } };
    const all = [
      await consoles.start({ accounts }),
      await consoles.start({ accounts }),
      await consoles.start({}, { users: { anna: 'another' } }),
    ] as const;
    await eventually('the consoles know each other', () =>
      all.every(({ node }) => node.rpc.instances('scalebus.console').length === 3),
    );
    const cookie = (await all[0].client.send('login', { name: 'anna', password: key })).headers.get('set-cookie') ?? '';
    assert.match(cookie, /HttpOnly; SameSite=Strict/);
    const at = ({ client: { url } }: { client: Client }): Client =>
      new Client(url, { cookie: cookie.replace(/\d+/, new URL(url).port) });
    assert.deepEqual(await Promise.all(all.map((one) => at(one).status('members'))), [200, 200, 401]);
    await at(all[1]).text('logout', {});
    assert.equal(await at(all[0]).status('members'), 401);
    assert.match(await all[0].client.as('anna').text('audit'), /"n1".*"logout".*"n0".*"login"/);
  });

  it('ends a session when the node of its login stops', async () => {
    const accounts = { anna: { key, view: ['*'] } };
    const [first, second] = [await consoles.start({ accounts }), await consoles.start({ accounts })];
    await eventually('the consoles know each other', () => second.node.rpc.instances('scalebus.console').length === 2);
    const cookie = (await first.client.send('login', { name: 'anna', password: key })).headers.get('set-cookie') ?? '';
    const anna = new Client(second.client.url, { cookie: cookie.replace(/\d+/, new URL(second.client.url).port) });
    assert.equal(await anna.status('members'), 200);
    await first.node.stop();
    await eventually('the session has ended', async () => (await anna.status('members')) === 401);
  });

  it('follows accounts that are resources, and stays closed when the last one is deleted', async () => {
    const { node, client } = await consoles.start({ registry: true });
    const apply = async (fields: string): Promise<unknown> =>
      node.resources.wait(
        (await node.resources.apply([{ file: 'a', text: `kind: account\nname: anna\n${fields}` }])).revision,
      );
    assert.equal(await client.status('members'), 200);
    await apply(`key: ${key}\nview: [cluster]`);
    assert.equal(await client.status('members'), 401);
    const anna = new Client(client.url, {
      cookie: (await client.send('login', { name: 'anna', password: key })).headers.get('set-cookie') ?? '',
    });
    assert.equal(await anna.status('members'), 200);
    await apply(`key: ${key}\nview: [registry, resources]`);
    assert.equal(await anna.status('members'), 403);
    for (const path of ['registry', 'registry?path=/resources', 'resources']) {
      assert.ok(!(await anna.text(path)).includes(key), path);
    }
    await apply('key: a new key of this account\nview: [cluster]');
    assert.equal(await anna.status('members'), 401);
    await node.resources.wait((await node.resources.delete(['account/anna'])).revision);
    assert.equal(await client.status('members'), 401);
  });

  it('audits changes and refusals without values, and limits the rules permission to rules', async () => {
    const { node, client } = await consoles.start({
      registry: true,
      accounts: { rita: { key, manage: ['rules'], view: ['audit'], publish: ['/a'] } },
    });
    await node.resources.get();
    const heard: unknown[] = [];
    node.bus.subscribe('/audit/**', ({ value }) => void heard.unshift(value));
    const rita = client.as('rita');
    await rita.text('publish', { topic: '/a', value: 'private' });
    assert.equal(await rita.status('rules/apply', { text: `kind: account\nname: more\nkey: ${key}` }), 403);
    await rita.text('rules/apply', { text: 'kind: rule\nname: copy\nfrom: /a\nto: /b' });
    const { rows } = await rita.json<{ rows: AuditEntry[] }>('audit');
    assert.deepEqual(
      rows.map(({ user, action, subject, result }) => [user, action, subject, result]),
      [
        ['rita', 'rules/apply', 'revision 1: created rule/copy', 'done'],
        ['rita', 'rules/apply', 'resources', 'unauthorized'],
        ['rita', 'publish', '/a', 'done'],
      ],
    );
    assert.deepEqual(heard, rows);
    const applyAfter = (id: string): Promise<number> =>
      rita.status('rules/apply', { text: 'kind: rule\nname: copy\nfrom: /a\nto: /c', before: { [id]: '' } });
    assert.deepEqual([await applyAfter('account/more'), await applyAfter('rule/copy')], [403, 409]);
  });

  it('lets a function of the program identify the user, and hides its errors from the client', async () => {
    const { client } = await consoles.start(
      { accounts: { staff: { key, view: ['cluster'] } } },
      {
        authenticate: ({ headers }) => {
          if (headers['x-token'] === 'broken') throw new Error('a private detail');
          return headers['x-token'] === 'good' ? { name: 'carl', account: 'staff' } : undefined;
        },
      },
    );
    const carl = new Client(client.url, { 'x-token': 'good' });
    assert.deepEqual(
      [await carl.status('members'), await carl.status('audit'), await client.status('members')],
      [200, 403, 401],
    );
    assert.match(
      await (await new Client(client.url, { 'x-token': 'broken' }).send('members')).text(),
      /the login failed/,
    );
  });

  it('responds with overloaded while too many logins wait for verification', async () => {
    const login = (): never => {
      throw new ClusterError('overloaded', 'a private detail');
    };
    const { client } = await consoles.start({}, { login });
    const text = await (await client.as('anna').send('members')).text();
    assert.match(text, /overloaded/);
    assert.doesNotMatch(text, /private/);
  });
});
