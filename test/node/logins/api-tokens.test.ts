import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { sleep } from '../../../src/base/time/waiting.ts';
import { key, TenantSite } from '../../cluster/access/tenant-site.ts';

const folder = '/scalebus/tokens';

describe('the API tokens of a cluster', () => {
  let site: TenantSite;
  let planted = 0;
  beforeEach(async () => {
    site = await TenantSite.start();
  });
  afterEach(() => mock.restoreAll());

  const create = async (user: string, more: object = {}): Promise<number> =>
    (await site.ask(user, 'tokens/create', { label: 'a', ...more })).status;
  const list = async (user: string): Promise<{ id: string; user: string }[]> =>
    JSON.parse(await site.read(user, 'tokens'));
  const countStored = async (): Promise<number> =>
    (await site.plant.settle(site.node.registry.list(folder))).entries.length;

  /** Stores 100 tokens for each user, as another console has made them. */
  async function store(users: readonly string[], more: object = {}): Promise<void> {
    const expiresMs = site.node.parts.clock.wallMs() + 86_400_000;
    for (const user of users) {
      const facts = { user, label: 'a', createdMs: 0, expiresMs: Math.round(expiresMs), hash: `${'a'.repeat(43)}=` };
      const value = JSON.stringify({ ...facts, ...more });
      const paths = Array.from({ length: 100 }, () => `${folder}/${String((planted += 1)).padStart(12, '0')}`);
      const writes = paths.map((path) => ({ type: 'put', path, value }) as const);
      await site.plant.settle(site.node.registry.commit({ conditions: [], writes }));
    }
  }
  const usersOf = (count: number, end: string): string[] => Array.from({ length: count }, (_, at) => `u${at}${end}`);

  it('last 30 days unless their creator requests up to 366', async () => {
    const statuses = [
      await create('root'),
      await create('root', { life: '366d' }),
      await create('root', { life: '367d' }),
    ];
    assert.deepEqual(statuses, [200, 200, 400]);
    const tokens: { createdMs: number; expiresMs: number }[] = JSON.parse(await site.read('root', 'tokens'));
    const days = tokens.map(({ createdMs, expiresMs }) => Math.round((expiresMs - createdMs) / 86_400_000));
    assert.deepEqual(new Set(days), new Set([30, 366]));
  });

  it('are limited per tenant, and a large one counts several times', async () => {
    await store(usersOf(10, '@acme'));
    await store(usersOf(2, '@zeta'), { rights: { call: ['a'.repeat(2000)] } });
    assert.deepEqual([await create('admin@acme'), await create('admin@zeta'), await create('root')], [429, 429, 200]);
  });

  it('are limited in total, with a reserve for owners who have few @slow', async () => {
    await store(usersOf(50, ''));
    for (let count = 0; count < 10; count += 1) assert.equal(await create('admin@acme'), 200);
    assert.deepEqual([await create('admin@acme'), await create('root')], [429, 200]);
    await store(usersOf(50, 'b'));
    assert.equal(await create('admin@zeta'), 429);
  });

  for (const change of ['a new password', 'the end of their account'] as const) {
    it(`are not listed or counted after ${change}, and the next token deletes them`, async () => {
      const eva = (more = ''): string => `{ kind: account, name: eva, tenant: acme, key: ${key}, ${more} }`;
      await site.plant.apply(eva('password: the old password'));
      for (let count = 0; count < 100; count += 1) assert.equal(await create('eva@acme'), 200);
      await site.plant.apply(eva('password: the old password, view: [devices]'));
      assert.deepEqual([await create('eva@acme'), (await list('root')).length], [429, 100]);
      if (change === 'a new password') await site.plant.apply(eva('password: the new password'));
      else await site.plant.done(site.plant.resources.delete(['account/tenant--acme.eva']));
      assert.deepEqual(await list('root'), []);
      assert.equal(await create(change === 'a new password' ? 'eva@acme' : 'root'), 200);
      assert.equal(await countStored(), 1);
    });
  }

  it('are not rejected as wrong while the node loads its accounts, and neither are passwords', async () => {
    const { token } = JSON.parse(await site.read('root', 'tokens/create', { label: 'a' }));
    const { startup, parts } = site.node;
    for (const headers of [{ authorization: `Bearer ${token}` }, {}]) {
      site.headers = headers;
      const keyOf = mock.method(parts.access, 'keyOf', () => undefined);
      startup.add('resources', new Promise(() => undefined));
      assert.equal((await site.ask('root', 'members')).status, 503);
      startup.add(
        'resources',
        sleep(parts.clock, 500).then(() => keyOf.mock.restore()),
      );
      assert.equal((await site.ask('root', 'members')).status, 200);
    }
    assert.equal((await site.ask('nobody', 'members')).status, 401);
  });

  it('are kept if only another console knows their user', async () => {
    await store(['carl']);
    assert.equal(await create('root'), 200);
    assert.deepEqual([(await list('root')).length, await countStored()], [101, 101]);
  });

  it('are parsed once for all listings, and a revocation needs no listing', async () => {
    await store(['carl']);
    const [first] = await list('root');
    const [lists, parses] = [mock.method(site.node.registry, 'list'), mock.method(JSON, 'parse')];
    await site.read('root', 'tokens/revoke', { id: first?.id });
    assert.equal(lists.mock.callCount(), 0);
    assert.equal((await list('root')).length, 99);
    assert.equal(parses.mock.calls.filter(({ arguments: [text] }) => text.startsWith('{"user":"carl"')).length, 1);
  });
});
