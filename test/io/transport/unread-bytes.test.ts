import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { NodeClock } from '../../../src/io/nodejs/node-clock.ts';
import type { Connection, Connections } from '../../../src/io/transport/connections.ts';
import { LayeredListener } from '../../../src/io/transport/layered-listener.ts';
import { TcpConnections } from '../../../src/io/transport/tcp-connections.ts';
import { SlowReader, UnreadBytes } from '../../../src/io/transport/unread-bytes.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { noMetrics } from '../../../src/io/metrics/no-metrics.ts';

describe('the budget for bytes that clients have not read', () => {
  it('closes the largest readers until a quarter is free, and stops counting them', () => {
    const closed: number[] = [];
    const unread = new UnreadBytes(100);
    const readers = [5, 20, 24, 22, 19, 11].map((bytes) => {
      const reader = new SlowReader(unread, () => closed.push(bytes));
      reader.count(bytes);
      return reader;
    });
    assert.deepEqual([closed, unread.bytes, unread.isCrowded], [[24, 22], 55, true]);
    for (const reader of readers) reader.count(1);
    assert.deepEqual([unread.bytes, unread.isCrowded], [4, false]);
  });

  it('spares the readers of a shared chunk, if closing another one frees more', () => {
    const closed: string[] = [];
    const unread = new UnreadBytes(100);
    const chunk = new Uint8Array(40);
    for (let count = 0; count < 10; count += 1) new SlowReader(unread, () => closed.push('shares')).hold(chunk);
    for (const bytes of [31, 30]) new SlowReader(unread, () => closed.push(`owns ${bytes}`)).count(bytes);
    assert.deepEqual([closed, unread.bytes], [['owns 31'], 70]);
  });

  it('counts a shared chunk once, until its last reader has ended', () => {
    const unread = new UnreadBytes(100);
    const chunk = new Uint8Array(60);
    const [first, last] = [new SlowReader(unread, () => assert.fail()), new SlowReader(unread, () => assert.fail())];
    for (const reader of [first, last, last]) reader.hold(chunk);
    first.release(chunk);
    first.end();
    assert.equal(unread.bytes, 60);
    last.end();
    last.hold(chunk);
    assert.equal(unread.bytes, 0);
  });
});

describe('accepted connections whose clients do not read', () => {
  /** More than the system takes. */
  const length = 12 * 2 ** 20;
  const clock = new NodeClock();
  const layered = { clock, logger: silentLogger, metrics: noMetrics, layers: [], handshakeMs: 9000, handshakesMax: 9 };
  const listeners: Record<string, (unread: UnreadBytes) => Pick<Connections, 'listen'>> = {
    TCP: (unread) => new TcpConnections({ clock, unread, writesAtOnce: true }),
    layers: (unread) => new LayeredListener({ ...layered, unread, port: 'mqtt' }),
  };
  const stops: (() => unknown)[] = [];
  afterEach(() => Promise.all(stops.splice(0).map((stop) => stop())));

  async function open(listener: Pick<Connections, 'listen'>) {
    let accept: ((connection: Connection) => void) | undefined;
    const server = await listener.listen({ host: '127.0.0.1', port: 0 }, (one) => accept?.(one));
    const client: Socket = connect(server.local).on('error', () => client.destroy());
    const connection = await new Promise<Connection>((resolve) => void (accept = resolve));
    stops.push(() => [client.destroy(), connection.destroy(), server.close()]);
    const next = new Promise((resolve) => {
      connection.listen({ onBytes: () => undefined, onDrain: () => resolve('drained'), onClosed: resolve });
    });
    return { client, connection, next };
  }

  for (const [name, create] of Object.entries(listeners)) {
    it(`continue when the one with the most buffered bytes is closed: ${name}`, async () => {
      const unread = new UnreadBytes(2.5 * length);
      const listener = create(unread);
      const [large, small] = [await open(listener), await open(listener)];
      for (const { connection } of [large, large, small]) connection.write(new Uint8Array(length));
      small.client.resume();
      assert.deepEqual([await large.next, await small.next, unread.bytes], ['destroyed', 'drained', 0]);
    });

    it(`release their budget when their clients disconnect: ${name}`, async () => {
      const unread = new UnreadBytes(Infinity);
      const { client, connection, next } = await open(create(unread));
      for (const bytes of [length, 100]) connection.write(new Uint8Array(bytes));
      assert.equal(unread.bytes, length + 100);
      client.resetAndDestroy();
      await next;
      assert.equal(unread.bytes, 0);
    });
  }

  it('do not include one that the node has dialed, as a bridge does', async () => {
    const unread = new UnreadBytes(Infinity);
    const connections = new TcpConnections({ clock, unread, writesAtOnce: true });
    const server = await connections.listen({ host: '127.0.0.1', port: 0 }, (one) => stops.push(() => one.destroy()));
    const dialed = await connections.dial(server.local, { timeoutMs: 9000 });
    stops.push(() => [dialed.destroy(), server.close()]);
    dialed.write(new Uint8Array(length));
    assert.deepEqual([dialed.bufferedBytes > 0, unread.bytes], [true, 0]);
  });

  it('all stay open with a shared packet, and release it when their clients disconnect', async () => {
    const unread = new UnreadBytes(1.1 * length);
    const listener = new TcpConnections({ clock, unread, writesAtOnce: true });
    const all = [await open(listener), await open(listener), await open(listener)];
    const packet = new Uint8Array(length);
    for (const { connection } of all) connection.write(packet);
    assert.equal(unread.bytes, length);
    await Promise.all(all.map(({ client }) => once(client.resetAndDestroy(), 'close')));
    const ends = await Promise.all(all.map(({ next }) => next));
    assert.deepEqual([ends.includes('destroyed'), unread.bytes], [false, 0]);
  });
});
