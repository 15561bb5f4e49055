import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { WebSocket } from 'ws';
import { noteOpening } from '../../src/host/readiness.ts';
import { type ClusterNode, type ConsoleOptions, createConsole, createNode, type NodeConsole } from '../../src/index.ts';
import { eventually } from './process-fixture.ts';
import { everybody } from '../console/everybody.ts';

describe('the console over HTTP', () => {
  const nodes: ClusterNode[] = [];
  let url = '';

  afterEach(async () => {
    await Promise.all(nodes.splice(0).map((node) => node.stop()));
  });

  const startNode = async (name: string, seeds: readonly string[] = []): Promise<ClusterNode> => {
    const node = createNode({ name, port: 0, seeds, logger: false });
    nodes.push(node);
    await node.start();
    return node;
  };

  const open = async (node: ClusterNode, options: ConsoleOptions = everybody): Promise<NodeConsole> => {
    const started = createConsole(node, { listen: '127.0.0.1:0', ...options });
    await started.start();
    ({ url } = started);
    return started;
  };

  const get = (path: string, headers: Record<string, string> = {}): Promise<Response> => fetch(url + path, { headers });
  const post = (path: string, value: unknown, headers: Record<string, string> = {}): Promise<Response> =>
    fetch(url + path, {
      method: 'POST',
      body: JSON.stringify(value),
      headers: { 'content-type': 'application/json', ...headers },
    });

  it('shows every node with the members that it sees', async () => {
    const one = await startNode('one');
    await startNode('two', [one.address]);
    await open(one);
    await eventually('both see each other', async () => {
      const { nodes: rows } = (await (await get('api/overview')).json()) as {
        readonly nodes: readonly { readonly name: string; readonly stats?: { readonly members: readonly object[] } }[];
      };
      return rows.length === 2 && rows.every(({ stats }) => stats?.members.length === 2);
    });
  });

  it('responds to probes and Prometheus', async () => {
    const node = await startNode('one');
    await open(node);
    assert.equal((await get('livez')).status, 200);
    const onOpen = noteOpening(node.startup, 'mqtt broker');
    const unready = await get('readyz');
    assert.deepEqual([unready.status, await unready.text()], [503, 'mqtt broker: starting\n']);
    onOpen();
    assert.equal((await get('readyz')).status, 200);
    const metrics = await get('metrics');
    assert.equal(metrics.headers.get('content-type'), 'text/plain; version=0.0.4; charset=utf-8');
    const text = await metrics.text();
    assert.match(text, /^# HELP scalebus_[^]*\n$/);
    const [heap = 0, limit = 0, memory = 0] = ['heap', 'heap_limit', 'memory'].map((name) =>
      Number(new RegExp(`^scalebus_process_${name}_bytes (\\d+)$`, 'm').exec(text)?.[1]),
    );
    assert.ok(heap > 0 && heap < limit && memory > 0, `${heap} ${limit} ${memory}`);
  });

  it('publishes and requests, but calls no built-in service', async () => {
    const node = await startNode('one');
    await open(node);
    node.bus.respond('/double', ({ value }) => Number(value) * 2);
    node.bus.subscribe('/note', () => undefined);
    assert.deepEqual(await (await post('api/publish', { topic: '/note', value: 1 })).json(), {
      local: 1,
      nodes: 0,
      groups: 0,
      dropped: 0,
    });
    const answer = (await (await post('api/request', { topic: '/double', value: 21 })).json()) as { value: unknown };
    assert.equal(answer.value, 42);
    assert.equal((await post('api/services/scalebus.node/host', null)).status, 403);
  });

  it('says in its errors what to do', async () => {
    await open(await startNode('one'));
    const cases: readonly (readonly [Promise<Response>, number, RegExp])[] = [
      [get('api/nothing'), 404, /openapi/],
      [get('api/explain'), 400, /add \?topic=/],
      [get('api/publish'), 405, /takes POST/],
      [post('api/publish', { topic: '/a', valu: 1 }), 400, /has the field valu; possible are topic, value/],
      [post('api/publish', { topic: '/a/**' }), 400, /invalid-topic/],
      [post('api/request', { topic: '/nobody' }), 404, /no-responders/],
      [post('api/services/none/call', null), 404, /none/],
      [fetch(`${url}api/publish`, { method: 'POST', body: '{}' }), 415, /content-type: application\/json/],
      [post('api/publish', 'x'.repeat(1024 * 1024)), 413, /larger than 1048576 bytes/],
    ];
    for (const [sent, status, text] of cases) {
      const response = await sent;
      assert.match(await response.text(), text);
      assert.equal(response.status, status);
    }
  });

  it('streams events live, and counts those above the limit', async () => {
    const node = await startNode('one');
    await open(node);
    const abort = new AbortController();
    const response = await fetch(`${url}api/live?topic=/t/*&limit=2`, { signal: abort.signal });
    assert.equal(response.headers.get('content-type'), 'text/event-stream');
    for (const value of [1, 2, 3]) node.bus.publish('/t/a', value);
    let text = '';
    const { body } = response;
    assert.ok(body);
    for await (const part of body) {
      text += new TextDecoder().decode(part);
      if (text.includes('left-out')) break;
    }
    assert.deepEqual(
      [...text.matchAll(/"value":(\d)|"count":(\d)/g)].map(([found]) => found),
      ['"value":1', '"value":2', '"count":1'],
    );
    await eventually('the subscription ends with its viewer', () => node.bus.subscriptions().length === 0);
  });

  it('admits only its users, and lets only some of them make changes', async () => {
    const node = await startNode('one');
    await open(node, {
      users: { anna: { password: 'sailing', mayChange: true }, ben: { password: 'climbing: high' } },
    });
    const as = (name: string, password: string): Record<string, string> => ({
      authorization: `Basic ${btoa(`${name}:${password}`)}`,
    });
    assert.equal((await get('api/members')).status, 401);
    assert.equal((await get('livez')).status, 200);
    assert.equal((await get('api/members', as('ben', 'climbing'))).status, 401);
    assert.equal((await get('api/members', as('ben', 'climbing: high'))).status, 200);
    assert.equal((await post('api/publish', { topic: '/a' }, as('ben', 'climbing: high'))).status, 403);
    assert.equal((await post('api/publish', { topic: '/a' }, as('anna', 'sailing'))).status, 200);
    for (let wrong = 0; wrong < 20; wrong += 1) await get('api/members', as('anna', 'guess'));
    assert.equal((await get('api/members', as('anna', 'sailing'))).status, 429);
  });

  it('rejects cross-site requests', async () => {
    await open(await startNode('one'));
    const foreign = { 'sec-fetch-site': 'cross-site', 'sec-fetch-mode': 'cors' };
    assert.equal((await get('api/members', foreign)).status, 403);
    assert.equal((await post('api/publish', { topic: '/a' }, { origin: 'http://other.example' })).status, 403);
    assert.equal((await post('api/publish', { topic: '/a' }, { origin: new URL(url).origin })).status, 200);
  });

  it('allows CORS requests from listed origins, with a login', async () => {
    const origin = 'https://app.test';
    await open(await startNode('one'), { corsOrigins: [origin], users: { anna: 'sailing' } });
    const page = { origin, 'sec-fetch-site': 'cross-site', 'sec-fetch-mode': 'cors' };
    const anna = { ...page, authorization: `Basic ${btoa('anna:sailing')}` };
    const question = { 'access-control-request-method': 'POST', 'access-control-request-headers': 'authorization' };
    const preflight = (headers: object): Promise<Response> =>
      fetch(`${url}api/publish`, { method: 'OPTIONS', headers: { ...headers, ...question } });
    const read = ({ status, headers }: Response): unknown[] => [
      status,
      ...['origin', 'credentials'].map((name) => headers.get(`access-control-allow-${name}`)),
    ];
    const agreed = await preflight(page);
    assert.deepEqual(read(agreed), [200, origin, 'true']);
    assert.equal(agreed.headers.get('access-control-allow-headers'), 'authorization');
    assert.deepEqual(read(await post('api/publish', { topic: '/a' }, page)), [401, origin, 'true']);
    assert.deepEqual(read(await post('api/publish', { topic: '/a' }, anna)), [200, origin, 'true']);
    const live = await get('api/live?topic=/a', anna);
    assert.deepEqual([...read(live), live.headers.get('content-type')], [200, origin, 'true', 'text/event-stream']);
    await live.body?.cancel();
    const socketUrl = `${url.replace('http', 'ws')}api/socket`;
    const socket = new WebSocket(socketUrl, { origin });
    await once(socket, 'open');
    socket.close();

    assert.deepEqual(read(await get('metrics', anna)), [403, null, null]);
    for (const other of ['https://app.test.other.test', 'http://app.test', 'https://app.test:8443', 'null']) {
      assert.deepEqual(read(await preflight({ ...page, origin: other })), [403, null, null]);
      assert.deepEqual(read(await get('api/members', { ...anna, origin: other })), [403, null, null]);
      await assert.rejects(once(new WebSocket(socketUrl, { origin: other }), 'open'), /403/);
    }
  });

  it('reports an address that is in use', async () => {
    const node = await startNode('one');
    const first = await open(node);
    const listen = new URL(first.url).host;
    await assert.rejects(createConsole(node, { listen }).start(), { code: 'address-in-use' });
  });

  it('works inside a server of the program', async () => {
    const node = await startNode('one');
    const { handler, token } = createConsole(node);
    const server = createServer((request, response) => {
      request.url = request.url?.replace('/cluster', '') ?? '';
      handler(request, response);
    });
    await new Promise<void>((resolve) => void server.listen(0, '127.0.0.1', resolve));
    const bound = server.address();
    assert.ok(typeof bound === 'object' && bound !== null);
    const response = await fetch(`http://127.0.0.1:${bound.port}/cluster/api/members`, {
      headers: { authorization: `Bearer ${token}` },
    });
    assert.equal(response.status, 200);
    await response.text();
    server.close();
    server.closeAllConnections();
  });
});
