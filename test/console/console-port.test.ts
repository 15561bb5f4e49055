import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { WebSocket } from 'ws';
import { type ClusterNode, type ConsoleOptions, createConsole, createNode } from '../../src/index.ts';

describe('the console before a login', () => {
  const sockets: Socket[] = [];
  let node: ClusterNode;
  let url: URL;

  beforeEach(async () => {
    node = createNode({ port: 0, seeds: [], logger: false });
    await node.start();
  });
  afterEach(async () => {
    for (const socket of sockets.splice(0)) socket.destroy();
    await node.stop();
  });

  async function open(options: ConsoleOptions): Promise<void> {
    const started = createConsole(node, { listen: '127.0.0.1:0', ...options });
    await started.start();
    url = new URL(started.url);
  }

  function dial(): Socket {
    const socket = connect(Number(url.port), url.hostname).setEncoding('utf8');
    sockets.push(socket.on('error', () => socket.destroy()));
    return socket;
  }

  async function post(path: string, rest: string): Promise<string> {
    const socket = dial();
    socket.write(`POST ${path} HTTP/1.1\r\nhost: a\r\ncontent-type: application/json\r\n${rest}`);
    return String(await once(socket, 'data'));
  }

  const inChunks = (text: string): string =>
    `transfer-encoding: chunked\r\n\r\n${text.replaceAll(/./g, '1\r\n$&\r\n')}`;
  const users = { anna: 'sailing' };

  it('responds without waiting for a body that it does not need', async () => {
    await open({ users });
    assert.match(await post('/livez', inChunks('x'.repeat(100))), /^HTTP\S+ 200.*connection: close/is);
    assert.match(await post('/api/publish', 'content-length: 900000\r\n\r\n{'), /^HTTP\S+ 401/);
  });

  it('accepts only a small body for a login, and a large one after it', async () => {
    await open({ users });
    assert.match(await post('/api/login', 'content-length: 20000\r\n\r\n'), /^HTTP\S+ 413/);
    assert.match(await post('/api/login', inChunks(' '.repeat(17_000))), /^HTTP\S+ 413/);
    const login = `authorization: Basic ${btoa('anna:sailing')}\r\n`;
    const body = inChunks(JSON.stringify({ topic: '/a', value: 'x'.repeat(17_000) }));
    assert.match(await post('/api/publish', `${login}${body}0\r\n\r\n`), /^HTTP\S+ 200/);
    assert.match(
      await post('/api/publish', `${login}content-length: 2000000\r\n\r\n`),
      /^HTTP\S+ 413.*connection: close/is,
    );
  });

  it('responds to pipelined requests in order, even to more than it buffers at a time', async () => {
    await open({ users });
    const socket = dial();
    const pair = 'GET /livez HTTP/1.1\r\nhost: a\r\n\r\nGET /api/members HTTP/1.1\r\nhost: a\r\n\r\n';
    socket.write(`${pair.repeat(20)}GET /livez HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n`);
    const statuses = (await socket.toArray()).join('').match(/(?<=HTTP\/1.1 )\d+/g);
    assert.equal(statuses?.join(' '), `${'200 401 '.repeat(20)}200`);
  });

  it('closes the oldest silent connection when it is full @slow', async () => {
    await open({ users, socketsMax: 0 });
    const closed = once(dial().resume(), 'close');
    for (let count = 1; count < 1000; count += 1) await once(dial(), 'connect');
    assert.equal((await fetch(new URL('livez', url))).status, 200);
    await closed;
  });

  it('evicts a silent WebSocket client for a new one, and reads only a short first message', async () => {
    await open({ users, socketsMax: 1 });
    const silent = new WebSocket(`ws://${url.host}/api/socket`);
    await once(silent, 'open');
    const next = new WebSocket(silent.url);
    await Promise.all([once(next, 'open'), once(silent, 'close')]);
    next.send(JSON.stringify({ type: 'hello', id: 0, more: 'x'.repeat(40_000) }));
    assert.match(String(await once(next, 'message')), /too-large/);
  });

  it('trusts X-Forwarded-For only as far as trusted proxies have written it @slow', async () => {
    const seen: string[] = [];
    const authenticate: ConsoleOptions['authenticate'] = ({ from }) => void seen.push(from);
    const ask = (header: string): Promise<unknown> =>
      fetch(new URL('api/members', url), { headers: { 'x-forwarded-for': header } });
    await open({ authenticate });
    await ask('192.0.2.1');
    await open({ authenticate, trustedProxies: ['127.0.0.1', '10.0.0.0/8'] });
    for (const header of ['192.0.2.9, 192.0.2.1, 10.0.0.5', '[2001:db8::1]:4711', '192.0.2.1, nonsense']) {
      await ask(header);
    }
    assert.deepEqual(seen, ['127.0.0.1', '192.0.2.1', '2001:db8::1', '127.0.0.1']);
    assert.throws(() => createConsole(node, { trustedProxies: ['proxy'] }), { code: 'invalid-options' });
  });
});
