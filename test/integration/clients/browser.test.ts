import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, get, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { type } from 'arktype';
import { WebSocket } from 'ws';
import { z } from 'zod';
import { type BrowserClient, type BrowserOptions, connect, defineError } from '../../../src/clients/browser/index.ts';
import { createClient } from '../../../src/clients/http/index.ts';
import {
  call,
  channel,
  ClusterError,
  type ClusterNode,
  createConsole,
  createNode,
  defineEvent,
  defineService,
  stream,
} from '../../../src/index.ts';
import { runBlock } from '../../docs/run-block.ts';
import { readNamedBlock } from '../../docs/snippets.ts';
import { eventually } from '../process-fixture.ts';
import { joinTimeoutMs } from '../../patient-join.ts';

const tree = z.object({
  get children() {
    return z.array(tree);
  },
});
const soldOut = defineError('sold-out', { schema: z.object({ left: z.number() }) });
const shop = defineService('shop', {
  version: '1.0.0',
  methods: {
    price: call({ input: z.object({ item: z.string() }), output: type('number'), errors: [soldOut] }),
    user: call<void, string | undefined>(),
    walk: call({ input: tree }),
    hang: call(),
    echo: call<Uint8Array, Uint8Array>({ raw: true }),
    count: stream<number, number>(),
    upload: channel<number, number>(),
  },
});
const sold = defineEvent('/shop/{id}/sold', z.object({ pieces: z.number() }));
const ann = { user: 'ann', password: 'a password of ann: ä' };

describe('clients without Node', () => {
  const clients: BrowserClient[] = [];
  const served = { items: 0, ended: 0, hanging: 0 };
  let front: ClusterNode;
  let back: ClusterNode;
  let url = '';

  const openConsole = async (node: ClusterNode) => {
    const opened = createConsole(node, {
      listen: '127.0.0.1:0',
      origins: ['https://app.test'],
      authenticate: ({ headers }) =>
        headers['authorization'] === 'Bearer good' ? { name: 'bob', account: 'ann' } : undefined,
    });
    await opened.start();
    return opened;
  };
  const join = async (options: BrowserOptions = ann, urls = [url]) => {
    const client = await connect(urls, { WebSocket, ...options });
    clients.push(client);
    return client;
  };
  const headers = { authorization: 'Bearer good', 'content-type': 'application/json' };
  const post = (path: string, input: unknown) =>
    fetch(`${url}api/services/${path}`, { method: 'POST', headers, body: JSON.stringify(input) });
  const read = async (path: string) => JSON.parse(await (await fetch(url + path, { headers })).text());

  before(async () => {
    const mine = ['/shop/**'];
    const accounts = { ann: { key: ann.password, subscribe: mine, publish: mine, request: mine, call: ['shop'] } };
    front = createNode({ name: 'front', port: 0, seeds: [], logger: false, accounts });
    await front.start();
    back = createNode({ name: 'back', port: 0, seeds: [front.address], joinTimeoutMs, logger: false, accounts });
    await back.start();
    back.rpc.register(defineService('secret', { version: '1.0.0', methods: { read: call() } }), {
      read: () => undefined,
    });
    back.rpc.register(shop, {
      price: ({ item }) => {
        if (item === 'tea') return 3;
        if (item === 'jam') throw soldOut.create({ left: 0 });
        throw item === 'bug'
          ? new Error('a bug')
          : new ClusterError('not-found', 'no such item', { details: { item } });
      },
      user: (_input, context) => context.headers['scalebus-user'],
      walk: () => undefined,
      hang: async (_input, { signal }) => {
        served.hanging += 1;
        await once(signal, 'abort');
        served.hanging -= 1;
      },
      echo: (bytes) => bytes,
      upload: (items) => items,
      async *count(end) {
        if (end < 0) throw new ClusterError('invalid-value', 'it is below 0');
        try {
          for (served.items = 0; served.items < end;) yield served.items++;
        } finally {
          served.ended += 1;
        }
      },
    });
    await back.bus.respond('/shop/double', ({ value }) => Number(value) * 2).ready({ scope: 'cluster' });
    await front.rpc.whenAvailable(shop);
    ({ url } = await openConsole(front));
  });
  afterEach(() => clients.splice(0).forEach((client) => client.close()));
  after(() => Promise.all([front.stop(), back.stop()]));

  it('subscribe, publish, request and call through any node', async () => {
    const client = await join();
    const got: number[] = [];
    await sold.subscribe(client, ({ value }) => got.push(value.pieces)).ready();
    await Promise.all(Array.from({ length: 1500 }, (_, pieces) => sold.publish(client, { id: 'a' }, { pieces })));
    sold.publish(back.bus, { id: 'b' }, { pieces: 1500 });
    await eventually('all events', () => got.length === 1501);
    ok(got.every((pieces, index) => pieces === index));
    equal((await client.request('/shop/double', 21)).value, 42);
    const typed = client.service(shop);
    deepEqual(
      [await typed.price({ item: 'tea' }), await typed.user(), await typed.echo(Buffer.of(0, 255))],
      [3, 'ann', Uint8Array.of(0, 255)],
    );
    await rejects(client.call('shop', 'price', {}), { code: 'invalid-value', ran: false });
    await rejects(client.publish('/shop/a', 'x'.repeat(2_000_000)), { code: 'too-large' });
  });

  it('get a declared error with its data, and find it in the OpenAPI document', async () => {
    const details = { code: 'sold-out', data: { left: 0 } };
    const client = await join();
    const error = await client
      .service(shop)
      .price({ item: 'jam' })
      .catch((thrown: unknown) => thrown);
    deepEqual(soldOut.is(error) && error.details, details);
    const answer = await post('shop/price', { item: 'jam' });
    deepEqual(
      [answer.status, await answer.json()],
      [409, { error: { code: 'conflict', message: 'sold-out (at back)', details, ran: true } }],
    );
    const { paths, components } = await read('api/openapi.json');
    const [declared] = paths['/api/services/shop/price'].post.responses[409].content['application/json'].schema.anyOf;
    deepEqual(declared.allOf[1].properties.error.properties.details.properties, {
      code: { const: 'sold-out' },
      data: { $ref: '#/components/schemas/callShopPriceSoldOutData' },
    });
    deepEqual(components.schemas.callShopPriceSoldOutData.required, ['left']);
  });

  it('have the permissions of their account, and are in the audit log', async () => {
    await rejects(join({}), { code: 'unauthorized' });
    await rejects(join({ ...ann, password: 'wrong' }), { code: 'unauthorized' });
    const audited: string[] = [];
    const audit = front.bus.subscribe('/audit/console', ({ value }) => audited.push(JSON.stringify(value)));
    const client = await join({ token: async () => 'good' });
    const topics: string[] = [];
    await client.subscribe('/**', ({ topic }) => topics.push(topic)).ready();
    const tries = [
      client.publish('/other', 1),
      client.request('/other'),
      client.call('secret', 'read'),
      client.call('scalebus.node', 'host'),
      client.subscribe('/other', () => 0).ready(),
    ];
    await Promise.all(tries.map((tried) => rejects(tried, { code: 'unauthorized' })));
    front.bus.publish('/other', 1);
    await client.publish('/shop/a', 1);
    deepEqual(topics, ['/shop/a']);
    match(audited[0] ?? '', /"bob".*"socket\/publish".*"\/other".*"unauthorized"/);
    audit.stop();
  });

  it('get values as JSON', async () => {
    const got: unknown[] = [];
    await (await join()).subscribe('/shop/a', ({ value }) => got.push(value)).ready();
    front.bus.publish('/shop/a', [Uint8Array.of(1), new Date(0), 2n ** 64n, new Map([['a', 1]]), new Set([2])]);
    await eventually('the event', () => got.length > 0);
    deepEqual(got, [[{ base64: 'AQ==' }, '1970-01-01T00:00:00.000Z', '18446744073709551616', [['a', 1]], [2]]]);
  });

  it('cannot impersonate another user, call a channel or send a form', async () => {
    const client = await join();
    const forged = { 'scalebus-user': 'boss' };
    const answer = await fetch(`${url}api/services/shop/user`, {
      method: 'POST',
      headers: { ...headers, ...forged },
      body: 'null',
    });
    equal(await answer.json(), 'bob');
    await rejects(client.call('shop', 'upload'), /channel/);
    const form = { method: 'POST', headers: { authorization: headers.authorization }, body: new FormData() };
    equal((await fetch(`${url}api/services/shop/price`, form)).status, 415);
  });

  it('get the code, message, details and outcome of a failed call over HTTP', async () => {
    const { error } = JSON.parse(await (await post('shop/price?node=back&timeout=5s', { item: 'gold' })).text());
    deepEqual([error.code, error.details, error.ran], ['not-found', { item: 'gold' }, true]);
    match(error.message, /no such item/);
    equal((await post('shop/price?node=front', { item: 'tea' })).ok, false);
    match(await (await post('shop/count', -1)).text(), /^event: failed\ndata: .*below 0/);
  });

  it('get no call with a key from a cluster without a registry, unless the key is optional', async () => {
    const price = (more: object) =>
      fetch(`${url}api/services/shop/price`, {
        method: 'POST',
        headers: { ...headers, ...more },
        body: '{"item":"tea"}',
      });
    const refused = await price({ 'idempotency-key': 'a' });
    equal(refused.status, 503);
    match(await refused.text(), /give the cluster a registry/);
    equal((await price({ 'idempotency-key': 'a', 'scalebus-idempotency': 'optional' })).status, 200);
  });

  it('do not reach a server that is older than their contract', async () => {
    const newer = defineService('shop', { version: '1.1.0', methods: { ...shop.methods, added: call() } });
    const incompatible = { code: 'incompatible', message: /deploy the server before its callers/ };
    const service = (await join()).service(newer);
    await rejects(service.price({ item: 'tea' }), incompatible);
    await rejects(service.added(), incompatible);
    await rejects(Array.fromAsync(service.count(1)), incompatible);
    await rejects(createClient(url, { token: 'good' }).call(newer, 'price', { item: 'tea' }), incompatible);
    equal((await post('shop/price?version=1.0.0', { item: 'tea' })).status, 200);
    equal((await post('shop/price?version=next', { item: 'tea' })).status, 400);
  });

  it('repeat a call with an idempotency key, which is scoped to each login', async () => {
    const accounts = { ann: { key: ann.password, call: ['till'] } };
    const node = createNode({ port: 0, seeds: [], logger: false, registry: true, accounts });
    await node.start();
    let runs = 0;
    const till = defineService('till', { version: '1.0.0', methods: { pay: call<number, number>() } });
    node.rpc.register(till, { pay: () => ++runs });
    const opened = await openConsole(node);
    const pay = (key: string, body: string) =>
      fetch(`${opened.url}api/services/till/pay`, {
        method: 'POST',
        headers: { ...headers, 'Idempotency-Key': key },
        body,
      });
    try {
      const isListed = async () =>
        (await (await fetch(`${opened.url}api/openapi.json`, { headers })).text()).includes('Idempotency-Key');
      equal(await isListed(), true);
      deepEqual([await (await pay('a', '5')).json(), await (await pay('"a"', '5')).json()], [1, 1]);
      equal((await pay('a', '6')).status, 400);
      const [ofBob, ofAnn] = [await join({ token: 'good' }, [opened.url]), await join(ann, [opened.url])];
      equal(await ofBob.call('till', 'pay', 5, { idempotencyKey: 'a' }), 1);
      equal(await ofAnn.call('till', 'pay', 5, { idempotencyKey: 'a' }), 2);
      const overHttp = createClient(opened.url, { token: 'good' });
      equal(await overHttp.call(till, 'pay', 5, { idempotencyKey: 'a' }), 1);
      for (const client of [ofBob, ofAnn]) client.close();
    } finally {
      await opened.stop();
      await node.stop();
    }
  });

  it('share the types of the guide with a node', async () => {
    const node = createNode({ port: 0, seeds: [], logger: false });
    const printed: unknown[] = [];
    const given = {
      z,
      call,
      defineEvent,
      defineService,
      createNode: () => node,
      connect: async () => {
        const opened = createConsole(node, { listen: '127.0.0.1:0' });
        await opened.start();
        return join({ token: opened.token }, [opened.url]);
      },
      console: { log: (...values: unknown[]) => printed.push(values) },
    };
    try {
      await runBlock(readNamedBlock('docs/guide/clients.md', 'types'), given, 'undefined');
      await eventually('the subscription', () => {
        node.bus.publish('/boiler/b1/report', { temperature: 20 });
        return printed.length > 1;
      });
      deepEqual(printed.slice(0, 2), [[3], ['b1', 20]]);
    } finally {
      await node.stop();
    }
  });

  it('cannot respond to requests or join a group', async () => {
    const client = await join();
    equal('respond' in client, false);
    // @ts-expect-error: there is no such option.
    const joinGroup = async () => client.subscribe('/shop/grouped', () => undefined, { group: 'g' }).ready();
    await rejects(joinGroup, { code: 'invalid-options', message: /no option group/ });
  });

  it('connect only from origins that the console lists', async () => {
    const from = (origin: string) => new WebSocket(`${url.replace('http', 'ws')}api/socket`, { origin });
    await rejects(once(from('https://other.test'), 'open'), /403/);
    const listed = from('https://app.test');
    await once(listed, 'open');
    listed.close();
  });

  it('read a stream at their own pace, and cancel handlers', async () => {
    const typed = (await join()).service(shop);
    const { ended } = served;
    for await (const item of typed.count(1e9)) {
      await typed.user();
      if (item === 200) break;
    }
    await eventually('the stream has ended', () => served.ended > ended);
    ok(served.items < 2000, `${served.items} items were made`);
    const abort = new AbortController();
    const hanging = typed.hang(undefined, { signal: abort.signal });
    await eventually('the handler runs', () => served.hanging === 1);
    abort.abort();
    await rejects(hanging, { code: 'cancelled' });
    await eventually('the handler was told', () => served.hanging === 0);
  });

  it('fail over to another node with their subscriptions, and are notified of the gap', async () => {
    const first = await openConsole(back);
    const log: unknown[] = [];
    const client = await join({ ...ann, onState: (state) => log.push(state) }, [first.url, url]);
    const lost = rejects(client.call('shop', 'hang'), { code: 'link-lost' });
    await client.subscribe('/shop/a', ({ value }) => log.push(value), { onGap: () => log.push('gap') }).ready();
    await Promise.all([first.stop(), lost]);
    await eventually('the gap', () => log.includes('gap'));
    await client.publish('/shop/a', 7);
    deepEqual(log, ['reconnecting', 'connected', 'gap', 7]);
  });

  it('skip an address that the browser refuses to open', async () => {
    let last: WebSocket | undefined;
    const Strict = new Proxy(WebSocket, {
      construct(_class, [address]: [string]) {
        if (address.includes('/mixed/')) throw new Error('insecure');
        return (last = new WebSocket(address));
      },
    });
    const states: string[] = [];
    await join({ ...ann, WebSocket: Strict, onState: (state) => void states.push(state), onError: () => undefined }, [
      url,
      `${url}mixed/`,
    ]);
    last?.terminate();
    await eventually('it is connected again', () => states.includes('connected'));
  });

  it("connect below a path of the program's own server", async () => {
    const mounted = createConsole(back, { accounts: true });
    const server = createServer().on('upgrade', mounted.upgrade).listen(0, '127.0.0.1').unref();
    await once(server, 'listening');
    const client = await join(ann, [`http://127.0.0.1:${(server.address() as AddressInfo).port}/cluster/`]);
    equal(await client.call('shop', 'user'), 'ann');
    server.close();
  });

  it('get errors of services as status codes, and streams as server-sent events', async () => {
    const answers = [
      ...['tea', 1, 'gold', 'bug'].map((item) => post('shop/price', { item })),
      post('secret/read', null),
      post('shop/other', null),
      post('shop/hang?timeoutMs=50', null),
    ];
    deepEqual(
      (await Promise.all(answers)).map(({ status }) => status),
      [200, 400, 404, 502, 403, 404, 504],
    );
    equal(await (await post('shop/count', 1)).text(), 'event: item\ndata: 0\n\nevent: end\ndata: null\n\n');
    const [answer] = (await once(
      get(`${url}livez`, { headers: { connection: 'upgrade', upgrade: 'h2c' } }),
      'response',
    )) as [IncomingMessage];
    equal(answer.resume().statusCode, 200);
  });

  it('find the schemas of other nodes in OpenAPI and AsyncAPI, as far as their permissions allow', async () => {
    const { paths, components } = await read('api/openapi.json');
    deepEqual(paths['/api/services/shop/price'].post.requestBody.content['application/json'].schema, {
      $ref: '#/components/schemas/callShopPriceInput',
    });
    deepEqual(components.schemas.callShopPriceInput.required, ['item']);
    deepEqual(components.schemas.callShopWalkInput.properties.children.items, {
      $ref: '#/components/schemas/callShopWalkInput',
    });
    deepEqual(components.schemas.callShopPriceOutput, { type: 'number' });
    equal(paths['/api/services/secret/read'], undefined);
    sold.declare(back.bus);
    defineEvent('/other', z.date()).declare(back.bus);
    const events = await read('api/asyncapi.json');
    deepEqual(Object.keys(events.operations), ['sendShopIdSold', 'receiveShopIdSold']);
    deepEqual(
      [events.channels.shopIdSold.address, events.components.schemas.shopIdSold.required],
      [sold.topic, ['pieces']],
    );
  });

  it('find every used event with the view permission, and a note for a schema without JSON Schema', async () => {
    const node = createNode({
      port: 0,
      seeds: [],
      logger: false,
      accounts: { eve: { key: ann.password, view: ['cluster'] } },
    });
    try {
      await node.start();
      const opened = createConsole(node, { listen: '127.0.0.1:0', accounts: true });
      await opened.start();
      const plain = { '~standard': { version: 1, vendor: 'own', validate: (value: unknown) => ({ value }) } } as const;
      defineEvent('/sent', plain).publish(node.bus, {}, 1);
      defineEvent('/heard', z.number()).subscribe(node.bus, () => undefined);
      const authorization = `Basic ${Buffer.from(`eve:${ann.password}`).toString('base64')}`;
      const answer = await fetch(`${opened.url}api/asyncapi.json`, { headers: { authorization } });
      const { asyncapi, channels, components } = JSON.parse(await answer.text());
      deepEqual([asyncapi, Object.keys(channels)], ['3.0.0', ['heard', 'sent']]);
      match(JSON.stringify([channels, components]), /offers no Standard JSON Schema/);
    } finally {
      await node.stop();
    }
  });

  it('closes the oldest silent connection when 500 have not logged in', async () => {
    const opened = await openConsole(front);
    const oldest = new WebSocket(`${opened.url}api/socket`);
    await once(oldest, 'open');
    const closed = once(oldest, 'close');
    const sockets = Array.from({ length: 500 }, () => new WebSocket(oldest.url));
    await Promise.all(sockets.map((socket) => once(socket, 'open')));
    const [code]: unknown[] = await closed;
    for (const socket of sockets) socket.terminate();
    await opened.stop();
    // A client that runs into its deadline gets 1008.
    deepEqual(code, 1006);
  });
});
