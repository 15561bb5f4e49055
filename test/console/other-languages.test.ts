import assert from 'node:assert/strict';
import { z } from 'zod';
import { call, defineService } from '../../src/cluster/rpc/contract.ts';
import { key, TenantSite } from '../cluster/access/tenant-site.ts';

describe('the HTTP API, for a program in another language', () => {
  let site: TenantSite;
  before(async () => {
    site = await TenantSite.start({ history: true });
    await site.plant.apply(
      `{ kind: account, name: shop, key: ${key}, append: [orders], start: [invoice] }`,
      `{ kind: account, name: any, key: ${key}, append: ['*'] }`,
      `{ kind: account, name: shop, tenant: acme, key: ${key}, append: [orders], start: [invoice] }`,
    );
    for (const name of ['orders', 'other']) await site.read('root', `streams/${name}/define`, { definition: {} });
    const input = z.object({ note: z.string().optional(), end: z.number().nullable() });
    site.node.rpc.register(
      defineService('echo', { version: '1.0.0', methods: { it: call({ input, output: z.unknown() }) } }),
      {
        it: (given, { headers }) => ({ given, headers }),
      },
    );
  });
  afterEach(() => void (site.headers = {}));

  const statusOf = async (...request: Parameters<TenantSite['ask']>) => (await site.ask(...request)).status;
  const read = async (path: string, body?: object) => JSON.parse(await site.read('root', path, body));
  const readLast = async (stream: string) => (await read(`streams/${stream}/events`)).rows.at(-1).event;

  it('lets a producer use only its streams and jobs', async () => {
    const [run, value] = [{ name: 'invoice', id: '1' }, { value: 1 }];
    for (const [user, path, body, status] of [
      ['shop', 'streams/orders/append', value, 200],
      ['shop', 'streams/orders/append', { ...value, topic: '/a' }, 403],
      ['shop', 'streams/other/append', value, 403],
      ['shop', 'streams/orders/remove', {}, 403],
      ['shop', 'streams/orders/events', undefined, 403],
      ['shop', 'jobs/start', run, 200],
      ['shop', 'jobs/info?name=invoice&id=1', undefined, 200],
      ['shop', 'jobs/start', { ...run, name: 'other' }, 403],
      ['shop', 'jobs/cancel', run, 403],
      ['any', 'streams/other/append', value, 200],
      ['any', 'streams/history.default.inbox/append', value, 403],
      ['shop@acme', 'streams/orders/append', value, 404],
      ['shop@acme', 'jobs/start', run, 403],
    ] as const) {
      assert.equal(await statusOf(user, path, body), status, `${user} ${path}`);
    }
    for (const [stream, status] of [
      ['orders', 200],
      ['other', 403],
      [['orders'], 403],
    ] as const) {
      assert.equal((await site.relay('shop', 'stream-access/append', { stream, ...value })).status, status);
    }
    assert.equal(site.node.parts.access.principalOf('shop').hasAny('edge'), false);
  });

  it('accepts the options of append, except system headers', async () => {
    const headers = { origin: 'till', 'scalebus-user': 'boss' };
    const { sequence } = await read('streams/other/append', { value: null, key: 'anna', headers, id: null });
    const event = await readLast('other');
    assert.deepEqual([event.value, event.key, event.headers], [null, 'anna', { origin: 'till' }]);
    const append = () => statusOf('root', 'streams/other/append', { value: 2, expect: sequence });
    assert.deepEqual([await append(), await append()], [200, 409]);
  });

  it('reads null as absent everywhere except in payload values', async () => {
    const values: unknown[] = [];
    site.node.bus.subscribe('/nulls', ({ value }) => void values.push(value));
    await read('publish', { topic: '/nulls', value: null, key: null, headers: null });
    await read('tokens/create', { label: 'a', lifeMs: null, rights: { call: ['a'], view: null } });
    await read('streams/third/define', { definition: { topics: null, retention: { events: 5, ageMs: null } } });
    await read('devices/put', { device: 'boiler/b1', entry: { parent: null, labels: null } });
    assert.deepEqual(values, [null]);
    assert.deepEqual((await read('services/echo/it', { note: null, end: null })).given, { end: null });
    assert.equal(await statusOf('root', 'publish', { topic: null }), 400);
  });

  it('reads null as absent in a union, and keeps a null that the schema accepts', async () => {
    const text = z.string().optional();
    const payment = z.union([
      z.object({ card: z.string(), note: text, end: text }),
      z.object({ iban: z.string(), note: text, end: text.nullable() }),
    ]);
    const input = z.object({
      id: z.union([z.string(), z.number()]).transform(String).optional(),
      at: z.string().pipe(z.coerce.date()).optional(),
      paid: z.union([z.boolean(), z.array(payment)]).optional(),
    });
    const till = defineService('till', { version: '1.0.0', methods: { it: call({ input, output: z.unknown() }) } });
    site.node.rpc.register(till, { it: (given) => given });
    const unset = { card: null, iban: null, note: null, end: null };
    const paid = [
      { ...unset, card: 'a' },
      { ...unset, iban: 'b' },
    ];
    assert.deepEqual(await read('services/till/it', { id: null, at: null }), {});
    assert.deepEqual(await read('services/till/it', { id: 7, paid }), {
      id: '7',
      paid: [{ card: 'a' }, { iban: 'b', end: null }],
    });
    assert.equal(await statusOf('root', 'services/till/it', { paid: [unset] }), 400);
    assert.match(await site.read('root', 'openapi.json'), /"iban"/);
  });

  it('accepts timestamps in milliseconds', async () => {
    const timeMs = Math.floor(site.node.parts.clock.wallMs()) - 60_000;
    const device = 'boiler/b2';
    await read('readings/write', { points: [{ device, timeMs, properties: { celsius: 1 } }] });
    for (const range of [{ time: timeMs }, { from: timeMs, to: timeMs + 1 }]) {
      assert.deepEqual(await read('readings/remove-range', { device, ...range, dryRun: true }), { readings: 1 });
    }
    await read('jobs/start', { name: 'later', id: '1', at: timeMs + 3_600_000 });
    assert.equal((await read('jobs/info?name=later&id=1')).dueAtMs, timeMs + 3_600_000);
  });

  it('propagates a trace to calls, events, requests and records', async () => {
    const trace = { traceparent: `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01`, tracestate: 'shop=1' };
    const seen: unknown[] = [];
    site.node.bus.subscribe('/told', ({ headers }) => void seen.push({ ...headers }));
    site.node.bus.respond('/asked', ({ headers }) => seen.push({ ...headers }));
    site.headers = trace;
    await read('publish', { topic: '/told' });
    await read('request', { topic: '/asked' });
    await read('streams/other/append', { value: 1 });
    assert.deepEqual([...seen, (await readLast('other')).headers], [trace, trace, trace]);
    assert.deepEqual((await read('services/echo/it', { end: 1 })).headers, { ...trace, 'scalebus-user': 'root' });
    site.headers = { ...trace, traceparent: 'malformed' };
    assert.deepEqual((await read('services/echo/it', { end: 1 })).headers, { 'scalebus-user': 'root' });
  });

  it('refuses options in the query that would have no effect, but not a cache buster', async () => {
    assert.equal(await statusOf('root', 'live?topic=/a&group=workers'), 400);
    assert.equal(await statusOf('root', 'streams/other/append?id=7', { value: 1 }), 400);
    assert.equal(await statusOf('root', 'streams?_=17'), 200);
  });

  it('declares bearer tokens', async () => {
    assert.equal((await read('openapi.json')).components.securitySchemes.token.scheme, 'bearer');
  });
});
