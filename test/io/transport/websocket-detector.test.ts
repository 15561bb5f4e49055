import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { type ClientOptions, WebSocket } from 'ws';
import { emptyBytes } from '../../../src/base/bytes.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { encodeSetup } from '../../../src/cluster/link/machine/setup.ts';
import { linkMime } from '../../../src/cluster/link/stream-kinds.ts';
import { call, connectRsocket, createNode, defineService, type NodeOptions, stream } from '../../../src/index.ts';
import { NodeClock } from '../../../src/io/nodejs/node-clock.ts';
import type { ConnectionHandlers, InnerConnection } from '../../../src/io/transport/connections.ts';
import { createWebSocketDetector } from '../../../src/io/transport/websocket-detector.ts';

const shop = defineService('shop', {
  version: '1.0.0',
  methods: { same: call<string, string>(), count: stream<number, number>() },
});
const withHook = { authenticate: async () => randomUUID() };

describe('WebSocket on the cluster port', () => {
  const running: { stop(): Promise<void> }[] = [];
  afterEach(async () => {
    for (const part of running.splice(0).toReversed()) await part.stop();
  });

  async function startNode(options: NodeOptions): Promise<string> {
    const node = createNode({ port: 0, seeds: [], label: randomUUID(), logger: silentLogger, ...options });
    running.push(node);
    await node.start();
    node.rpc.register(shop, { same: (text) => text, count: (length) => Array.from({ length }, (_, at) => at) });
    return node.address;
  }

  /** Resolves with the open socket, or with the message of its error. */
  function dial(address: string, options?: ClientOptions): Promise<WebSocket | string> {
    const socket = new WebSocket(`ws://${address}/`, options);
    running.push({ stop: async () => socket.terminate() });
    return new Promise((resolve) => {
      socket.on('open', () => resolve(socket)).on('error', ({ message }) => resolve(message));
    });
  }

  async function open(address: string): Promise<WebSocket> {
    const socket = await dial(address);
    assert.ok(socket instanceof WebSocket);
    return socket;
  }

  it('serves the same calls as TCP, also large ones that are sent before the login is checked', async () => {
    const address = await startNode(withHook);
    for (const url of [address, `ws://${address}/any/path`]) {
      const server = await connectRsocket({ address: url, route: (service, method) => `${service}.${method}` });
      running.push(server);
      const texts = ['a', 'b', 'c'].map((letter) => letter.repeat(200_000));
      assert.deepEqual(await Promise.all(texts.map((text) => server.client(shop).same(text))), texts);
      let sum = 0;
      for await (const item of server.client(shop).count(1000)) sum += item;
      assert.equal(sum, 499_500);
    }
  });

  it('is closed when the node stops', async () => {
    const socket = await open(await startNode(withHook));
    const closed = once(socket, 'close');
    await running.shift()?.stop();
    await closed;
    assert.equal(socket.readyState, WebSocket.CLOSED);
  });

  it('is not offered by a node that accepts no RSocket clients', async () => {
    assert.equal(typeof (await dial(await startNode({}))), 'string');
  });

  it('never carries the handshake of nodes and guests', async () => {
    const socket = await open(await startNode(withHook));
    const types = { metadataMime: linkMime, dataMime: '', metadata: emptyBytes, data: emptyBytes };
    socket.send(encodeSetup({ keepAliveMs: 5000, lifetimeMs: 30_000, ...types }).subarray(3));
    const [[message]] = await Promise.all([once(socket, 'message'), once(socket, 'close')]);
    assert.match(String(message), /metadata must be/);
  });

  it('admits web pages only where a login needs a secret', async () => {
    const [hook, accounts] = [await startNode(withHook), await startNode({ rsocketAccounts: true })];
    const headers = { 'user-agent': 'Mozilla/5.0' };
    const forbidden = 'Unexpected server response: 403';
    assert.equal(await dial(hook, { origin: 'https://shop.example' }), forbidden);
    assert.equal(await dial(hook, { origin: `http://${hook}`, headers }), forbidden);
    assert.ok((await dial(hook, { origin: `http://${hook}` })) instanceof WebSocket);
    assert.ok((await dial(accounts, { origin: 'https://shop.example', headers })) instanceof WebSocket);
  });

  it('explains itself to a client that sends plain HTTP or text messages', async () => {
    const address = await startNode(withHook);
    assert.equal((await fetch(`http://${address}/`)).status, 426);
    const socket = await open(address);
    socket.send('hello');
    const [code, reason] = await once(socket, 'close');
    assert.deepEqual([code, String(reason)], [1003, 'RSocket frames must be binary messages']);
  });
});

describe('a WebSocket whose client is not authenticated', () => {
  /** A socket that records whether it is paused, with the detector on top. */
  function createSocket() {
    const events: string[] = [];
    const state: { isPaused: boolean; handlers?: ConnectionHandlers; onWrite?: () => void } = { isPaused: false };
    const socket: InnerConnection = {
      remote: '127.0.0.1:1',
      certificate: undefined,
      bufferedBytes: 0,
      sharesProcessor: true,
      write: () => state.onWrite?.(),
      listen: (handlers) => void (state.handlers = handlers),
      pause: () => void (state.isPaused = true),
      resume: () => void (state.isPaused = false),
      end: () => undefined,
      destroy: () => undefined,
    };
    const parts = { clock: new NodeClock(), logger: silentLogger };
    const connection = createWebSocketDetector(parts, { unauthenticatedBytesMax: 1000, allowsBrowsers: false })(socket);
    const onEvent = (name: string) => () => void events.push(name);
    connection.listen({ onBytes: onEvent('bytes'), onDrain: onEvent('drain'), onClosed: onEvent('closed') });
    return { connection, state, events };
  }

  it('is read only up to a limit, even within one message', async () => {
    const { connection, state, events } = createSocket();
    const headers = ['Upgrade: websocket', 'Connection: Upgrade', 'Host: a', 'Sec-WebSocket-Version: 13'];
    const request = ['GET / HTTP/1.1', ...headers, `Sec-WebSocket-Key: ${btoa('x'.repeat(16))}`, '', ''];
    await new Promise<void>((resolve) => {
      state.onWrite = resolve;
      state.handlers?.onBytes(Buffer.from(request.join('\r\n')));
    });
    // The header of a masked binary message of 65,535 bytes.
    state.handlers?.onBytes(Uint8Array.of(0x82, 0xfe, 0xff, 0xff, 0, 0, 0, 0));
    for (let chunks = 0; chunks < 17; chunks += 1) {
      await new Promise(setImmediate);
      assert.equal(state.isPaused, false);
      state.handlers?.onBytes(new Uint8Array(1024));
    }
    await new Promise(setImmediate);
    assert.deepEqual([state.isPaused, events], [true, []]);
    connection.onAuthenticated?.();
    assert.equal(state.isPaused, false);
  });

  it('shares a processor if its socket does', () => {
    assert.equal(createSocket().connection.sharesProcessor, true);
  });

  it('reports its end once if that comes during the handshake', async () => {
    const { state, events } = createSocket();
    state.handlers?.onBytes(Buffer.from('GET / HT'));
    state.handlers?.onClosed('reset');
    await new Promise(setImmediate);
    assert.deepEqual(events, ['closed']);
  });
});
