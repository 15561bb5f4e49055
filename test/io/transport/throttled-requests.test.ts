import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, type RequestListener, type Server, type ServerResponse } from 'node:http';
import { Duplex } from 'node:stream';
import { setImmediate as settle } from 'node:timers/promises';
import { throttleRequests } from '../../../src/io/transport/throttled-requests.ts';
import { TurnClock } from './turn-clock.ts';

const get = 'GET / HTTP/1.1\r\nhost: a\r\n\r\n';

describe('throttled requests', () => {
  let clock: TurnClock;
  let server: Server;

  function serve(listener: RequestListener): void {
    clock = new TurnClock();
    server = createServer({ keepAliveTimeout: 0 }, listener);
    throttleRequests(server, clock, 8);
  }

  function send(...parts: readonly string[]): Duplex {
    const stream = new Duplex({ read: () => undefined, write: (_bytes, _encoding, done) => done() });
    server.emit('connection', stream);
    for (const part of parts) stream.push(part);
    return stream;
  }

  /** How much a count grows in each turn, until nothing waits for a further one. */
  async function countByTurn(count: () => number): Promise<number[]> {
    const counts: number[] = [];
    let before = 0;
    do {
      await settle();
      counts.push(count() - before);
      before = count();
    } while (clock.turn(1));
    return counts;
  }

  it('share one limit per turn across all connections, and none is lost', async () => {
    let requests = 0;
    serve((_request, response) => void response.end(String((requests += 1))));
    for (let count = 0; count < 5; count += 1) send(get.repeat(100));
    assert.ok(Math.max(...(await countByTurn(() => requests))) <= 80);
    assert.equal(requests, 500);
  });

  it('have their tiny chunks spread over turns, in order', async () => {
    const chunks: string[] = [];
    serve((request) => request.on('data', (chunk) => chunks.push(String(chunk))));
    const body = '0123456789'.repeat(600);
    send(`POST / HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n${body.replaceAll(/./g, '1\r\n$&\r\n')}`);
    assert.ok(Math.max(...(await countByTurn(() => chunks.length))) <= 1024);
    assert.equal(chunks.join(''), body);
  });

  it('are not charged for the lines in a body of known length', async () => {
    let bytes = 0;
    serve((request) => request.on('data', (chunk: Buffer) => (bytes += chunk.length)));
    send(`POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 50000\r\n\r\n${'\n'.repeat(50_000)}`);
    assert.equal((await countByTurn(() => bytes))[0], 50_000);
  });

  it('are read beyond the pipelining limit only as responses are sent', async () => {
    const open: ServerResponse[] = [];
    serve((_request, response) => void open.push(response));
    send(get.repeat(8000));
    await countByTurn(() => 0);
    assert.equal(open.length, 9);
    open[0]?.end();
    await countByTurn(() => 0);
    assert.equal(open.length, 10);
  });

  it('are no longer parsed once their connection is closed', async () => {
    let requests = 0;
    serve((request) => {
      requests += 1;
      request.socket.destroy();
    });
    send(get.repeat(8000));
    await countByTurn(() => 0);
    assert.equal(requests, 1);
  });

  it('hand over all bytes after an upgrade in order, wherever they are split', async () => {
    serve(() => assert.fail('it is no request'));
    const rest = `first\n\n${get}last`;
    const whole = `GET / HTTP/1.1\r\nhost: a\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n${rest}`;
    for (let cut = 1; cut < whole.length; cut += 1) {
      const upgraded = once(server, 'upgrade');
      const stream = send(whole.slice(0, cut), whole.slice(cut));
      stream.push(null);
      await countByTurn(() => 0);
      const [, , head] = await upgraded;
      assert.equal([head, ...(await stream.toArray())].join(''), rest);
    }
  });
});
