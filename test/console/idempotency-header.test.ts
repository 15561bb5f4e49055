import assert from 'node:assert/strict';
import { call, defineService, oneWay, stream } from '../../src/cluster/rpc/contract.ts';
import { toKeyHeaders } from '../../src/cluster/rpc/idempotency-key.ts';
import { key, TenantSite } from '../cluster/access/tenant-site.ts';

const till = defineService('till', {
  version: '1.0.0',
  methods: { pay: call<unknown, number>(), note: oneWay<unknown>(), watch: stream<unknown>() },
});

describe('the header Idempotency-Key', () => {
  let site: TenantSite;
  let runs = 0;
  before(async () => {
    site = await TenantSite.start();
    await site.plant.apply(`{ kind: account, name: shop, key: ${key}, append: ['*'], start: ['*'], call: [till] }`);
    await site.read('root', 'streams/orders/define', { definition: {} });
    await site.apply('admin@acme', '{ kind: stream, name: orders }');
    await site.read('root', 'streams/parts/define', { definition: { partitions: 4 } });
    site.node.rpc.register(till, { pay: () => ++runs, note: () => ++runs, watch: () => [++runs] });
    site.node.bus.subscribe('/news', () => ++runs);
  });
  beforeEach(() => {
    runs = 0;
    site.headers = { 'idempotency-key': 'order-17' };
  });

  const post = async (path: string, body: object, user = 'root') => JSON.parse((await site.ask(user, path, body)).text);
  const refusalOf = async (path: string, body: object) => (await post(path, body)).error?.details?.idempotency;

  it('makes a call once for each login, and refuses another input', async () => {
    const pay = (user?: string) => post('services/till/pay', { cents: 5 }, user);
    assert.deepEqual([await pay(), await pay(), await pay('shop')], [1, 1, 2]);
    const { error } = await post('services/till/pay', { cents: 6 });
    assert.deepEqual([error.details.idempotency, error.ran, runs], ['reused', false, 2]);
  });

  for (const [name, user] of [
    ['orders', 'root'],
    ['parts', 'root'],
    ['orders', 'admin@acme'],
  ] as const) {
    it(`appends once to ${name} of ${user}, and refuses another value`, async () => {
      const path = `streams/${name}/append`;
      const first = await post(path, { value: { a: 1, b: 2 } }, user);
      assert.deepEqual(await post(path, { value: { b: 2, a: 1 } }, user), { ...first, repeated: true });
      assert.equal((await post(path, { value: 3 }, user)).error.details.idempotency, 'reused');
    });
  }

  it('does not take the record of another login for a repetition', async () => {
    await post('streams/orders/append', { value: 1 });
    assert.equal((await post('streams/orders/append', { value: 1 }, 'shop')).repeated, false);
  });

  it('adds one run of a job, also after that has finished, and refuses another input', async () => {
    const add = { name: 'invoice', input: { cents: 5 } };
    const { id } = await post('jobs/add', add);
    assert.equal((await post('jobs/add', add)).id, id);
    assert.equal(await refusalOf('jobs/add', { ...add, input: 6 }), 'reused');
    await site.plant.settle(site.node.jobs.define('invoice', {}, () => ++runs));
    await site.plant.pass(2000);
    assert.deepEqual(await post('jobs/add', add), { id });
    await site.plant.pass(2000);
    assert.equal(runs, 1);
    const start = async () => (await post('jobs/start', { name: 'invoice', id: '1' })).isNew;
    assert.deepEqual([await start(), await start()], [true, false]);
  });

  it('is refused, before anything runs, wherever it cannot be honoured', async () => {
    for (const [path, body] of [
      ['publish', { topic: '/news', value: 1 }],
      ['services/till/note', {}],
      ['services/till/watch', {}],
      ['objects/counter/add', { key: 'a' }],
      ['devices/command', { device: 'lamp/l1', name: 'toggle' }],
      ['jobs/start', { name: 'invoice', id: '2', reuseId: true }],
      ['jobs/start-many', { name: 'invoice', runs: [{ id: '2', reuseId: true }] }],
    ] as const) {
      assert.equal(await refusalOf(path, body), 'unsupported', path);
    }
    site.headers = { 'idempotency-key': '' };
    assert.equal(await refusalOf('services/till/pay', {}), 'unsupported');
    assert.equal(runs, 0);
    assert.equal((await site.ask('root', 'streams')).status, 200);
  });

  it('is honoured where it can be, and never refused, if a rule or a receiver sends it', async () => {
    site.headers = toKeyHeaders('rule/1');
    assert.deepEqual([await post('services/till/pay', {}), await post('services/till/pay', {})], [1, 1]);
    await site.read('root', 'publish', { topic: '/news', value: 1 });
    await site.read('root', 'services/till/note', {});
    site.headers = toKeyHeaders('long'.repeat(100));
    await site.read('root', 'services/till/pay', {});
    assert.equal(runs, 4);
  });
});
