/** Other RSocket libraries call a node, and a guest calls their servers: both generations of the packages on npm, at the level of streams. */
import assert from 'node:assert/strict';
import { RSocketServer as AlphaServer } from 'rsocket-core-alpha';
import * as core from 'rsocket-core';
import { Flowable, Single } from 'rsocket-flowable';
import tcpServer from 'rsocket-tcp-server';
import { TcpServerTransport } from 'rsocket-tcp-server-alpha';
import { emptyBytes } from '../../../src/base/bytes.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { SeededRandom } from '../../../src/base/random.ts';
import { bytesToText, textToBytes } from '../../../src/base/text.ts';
import type { IncomingStream, Link, StreamSink } from '../../../src/cluster/link/api.ts';
import { GuestLinks } from '../../../src/cluster/link/guest-links.ts';
import { resolveLinkOptions } from '../../../src/cluster/link/link-options.ts';
import { TcpConnections } from '../../../src/io/transport/tcp-connections.ts';
import { NodeClock } from '../../../src/io/nodejs/node-clock.ts';
import { patternedBytes, RecordingSink, createRequest } from '../../testing/conformance/link-pair.ts';
import { CountedMetrics } from '../../testing/counted-metrics.ts';
import { TestSecrets } from '../../cluster/link/link-world.ts';
import { freePort } from '../../../bench/harness/ports.ts';
import { realWaiter } from './link-waiter.ts';
import { startNode, type StartedNode } from './link-node.ts';
import { askNew, classOf, connectNew, connectOld, items, single, streamNew, toBuffer } from './foreign-peers.ts';

const waiter = realWaiter(10_000);

describe('other RSocket clients call a node', () => {
  let node: StartedNode;
  const seen: string[] = [];

  beforeEach(async () => {
    seen.length = 0;
    node = await startNode('node', { options: { authenticate: () => Promise.resolve('client-1') } });
    node.node.links.serve('rpc', (incoming) => answer(incoming, seen));
  });
  afterEach(() => node.stop());

  it('rsocket-js 0.0.27', async () => {
    const socket = await connectOld(node.node.address.port);
    const response = await single(
      socket.requestResponse({ data: Buffer.from('ping'), metadata: Buffer.from('route') }),
    );
    assert.equal(String(response.data), 'ping');
    assert.equal(String(response.metadata), 'route');
    const long = await single(socket.requestResponse({ data: Buffer.from(patternedBytes(1_000_000)) }));
    assert.ok(
      Buffer.from(patternedBytes(1_000_000)).equals(toBuffer(long.data)),
      'fragments of ours are put together by it',
    );
    assert.deepEqual(await items(socket.requestStream({ data: Buffer.from('5') }), 2), ['1', '2', '3', '4', '5']);
    const sent = Flowable.just({ data: Buffer.from('a') }, { data: Buffer.from('b') }, { data: Buffer.from('c') });
    assert.deepEqual(await items(socket.requestChannel(sent), 10), ['a', 'b', 'c']);
    socket.fireAndForget({ data: Buffer.from('note') });
    await waiter.until(() => seen.includes('fire-and-forget note'));
    await assert.rejects(single(socket.requestResponse({ data: Buffer.from('fail') })), /no/);
    assert.ok(seen.includes('response composite stock ping'));
    socket.close();
    await waiter.until(() => node.node.links.links().length === 0);
  });

  it('rsocket-js 1.0.0-alpha.3', async () => {
    const socket = await connectNew(node.node.address.port);
    assert.deepEqual(await askNew(socket, 'ping', 'route'), ['ping', 'route']);
    const [long] = await askNew(socket, Buffer.from(patternedBytes(300_000)).toString('latin1'));
    assert.equal(long?.length, Buffer.from(patternedBytes(300_000)).toString('latin1').length);
    assert.deepEqual(await streamNew(socket, '5', 2), ['1', '2', '3', '4', '5']);
    await assert.rejects(askNew(socket, 'fail'), (error: { code?: number }) => error.code === 0x301);
    socket.close();
    await waiter.until(() => node.node.links.links().length === 0);
  });
});

describe('a guest calls other RSocket servers', () => {
  it('rsocket-js 0.0.27', async () => {
    const port = await freePort();
    const server = new core.RSocketServer<Buffer, Buffer>({
      transport: new (classOf(tcpServer))({ port, host: '127.0.0.1' }, core.BufferEncoders),
      getRequestHandler: () => ({
        requestResponse: (payload) =>
          String(payload.data) === 'fail' ? Single.error(new Error('no')) : Single.of({ data: payload.data }),
        requestStream: (payload) => Flowable.just(...counted(Number(payload.data)).map((data) => ({ data }))),
        requestChannel: (payloads) => payloads.map((payload) => ({ data: payload.data })),
        fireAndForget: () => undefined,
      }),
    });
    server.start();
    const guest = newGuest();
    await callAll(await dialUntil(guest, port));
    await guest.stop();
    server.stop();
  });

  it('rsocket-js 1.0.0-alpha.3', async () => {
    const port = await freePort();
    const server = new AlphaServer({
      transport: new TcpServerTransport({ listenOptions: { port, host: '127.0.0.1' } }),
      acceptor: {
        accept: () =>
          Promise.resolve({
            requestResponse: (payload, responder) => {
              if (String(payload.data) === 'fail') responder.onError(new Error('no'));
              else responder.onNext({ data: payload.data }, true);
              return { cancel: () => undefined, onExtension: () => undefined };
            },
            requestStream: (payload, initialRequestN, responder) => {
              const list = counted(Number(payload.data));
              let next = 0;
              const send = (count: number): void => {
                for (let index = 0; index < count && next < list.length; index += 1) {
                  responder.onNext({ data: list[next] }, next === list.length - 1);
                  next += 1;
                }
              };
              send(initialRequestN);
              return { request: send, cancel: () => undefined, onExtension: () => undefined };
            },
            requestChannel: (payload, _initialRequestN, _isCompleted, responder) => {
              responder.onNext({ data: payload.data }, false);
              responder.request(10);
              return {
                onNext: (item, isComplete) => responder.onNext({ data: item.data }, isComplete),
                onComplete: () => responder.onComplete(),
                onError: () => undefined,
                onExtension: () => undefined,
                request: () => undefined,
                cancel: () => undefined,
              };
            },
          }),
      },
    });
    const closeable = await server.bind();
    const guest = newGuest();
    await callAll(await dialUntil(guest, port));
    await guest.stop();
    closeable.close();
  });
});

/** What our node answers: an echo, a failure for `fail`, numbers for a stream, an echo for a channel. */
function answer(incoming: IncomingStream, seen: string[]): StreamSink {
  const { stream, payload } = incoming;
  const data = payload.data().slice();
  const word = data.length > 100 ? `${data.length} bytes` : bytesToText(data);
  const { role } = stream.link.peer;
  const form = incoming.interaction === 'response' ? `${incoming.metadataForm} ${role} ` : '';
  seen.push(`${incoming.interaction} ${form}${word}`);
  const sink = new RecordingSink();
  if (word === 'fail') {
    stream.fail(0x301, textToBytes('no'));
  } else if (incoming.interaction === 'response') {
    stream.nextAndComplete(payload.metadata().slice(), data);
  } else if (incoming.interaction === 'stream') {
    const list = counted(Number(word));
    let next = 0;
    const fill = (): void => {
      for (; stream.credit > 0 && next < list.length; next += 1) {
        const item = list[next] ?? emptyBytes;
        if (next === list.length - 1) stream.nextAndComplete(emptyBytes, item);
        else stream.next(emptyBytes, item);
      }
    };
    sink.onMoreCredit = fill;
    fill();
  } else if (incoming.interaction === 'channel') {
    stream.next(emptyBytes, data);
    sink.onPayload = (item) => stream.next(emptyBytes, item.data().slice());
    sink.onEnd = () => stream.complete();
    stream.request(100);
  }
  return sink;
}

/** The four interactions of ours against a server that echoes. */
async function callAll(link: Link): Promise<void> {
  const ask = async (data: Uint8Array): Promise<RecordingSink> => {
    const sink = new RecordingSink();
    assert.notEqual(typeof link.open(createRequest({ interaction: 'response', data }), sink), 'string');
    await waiter.until(() => sink.isOver);
    return sink;
  };
  assert.deepEqual((await ask(textToBytes('ping'))).events, ['next |ping', 'complete']);
  assert.equal((await ask(patternedBytes(1_000_000))).lastData.length, 1_000_000);
  assert.match((await ask(textToBytes('fail'))).events.join(' '), /^fail 0x201 no/);

  const numbers = new RecordingSink();
  const stream = link.open(createRequest({ interaction: 'stream', credit: 2, data: textToBytes('5') }), numbers);
  await waiter.until(() => numbers.itemCount === 2);
  await waiter.rest();
  assert.equal(numbers.itemCount, 2);
  if (typeof stream !== 'string') stream.request(10);
  await waiter.until(() => numbers.isOver);
  assert.deepEqual(numbers.events.slice(-2), ['next |5', 'complete']);

  const echo = new RecordingSink();
  const channel = link.open(createRequest({ interaction: 'channel', credit: 10, data: textToBytes('a') }), echo);
  assert.ok(typeof channel !== 'string');
  await waiter.until(() => channel.credit > 0);
  channel.next(emptyBytes, textToBytes('b'));
  if (channel.credit === 0) await waiter.until(() => channel.credit > 0);
  channel.nextAndComplete(emptyBytes, textToBytes('c'));
  await waiter.until(() => echo.isOver);
  assert.deepEqual(
    echo.events.filter((line) => line !== 'credit'),
    ['next |a', 'next |b', 'next |c', 'complete'],
  );
  const note = new RecordingSink();
  assert.notEqual(
    typeof link.open(createRequest({ interaction: 'fire-and-forget', data: textToBytes('note') }), note),
    'string',
  );
}

async function dialUntil(guest: GuestLinks, port: number): Promise<Link> {
  const connections = new TcpConnections({ clock: new NodeClock() });
  let link: Link | undefined;
  for (let attempt = 0; attempt < 200 && link === undefined; attempt += 1) {
    const connection = await connections.dial({ host: '127.0.0.1', port }, { timeoutMs: 2000 }).catch(() => undefined);
    if (connection !== undefined) link = guest.linkRsocket(connection, 'server', 'application/octet-stream');
  }
  assert.ok(link !== undefined, 'a server that listens');
  return link;
}

function newGuest(): GuestLinks {
  const clock = new NodeClock();
  const connections = new TcpConnections({ clock });
  const secrets = new TestSecrets(new SeededRandom(1));
  const self = { name: 'guest', epoch: 1 };
  const metrics = new CountedMetrics();
  return new GuestLinks({ self, clock, secrets, connections, logger: silentLogger, metrics }, resolveLinkOptions());
}

function counted(count: number): Buffer[] {
  return Array.from({ length: count }, (_, index) => Buffer.from(`${index + 1}`));
}
