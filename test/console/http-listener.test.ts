import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { type AddressInfo, connect, type Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { ConsolePort } from '../../src/console/access/console-port.js';
import type { ConsoleApp } from '../../src/console/console-app.js';
import { HttpListener } from '../../src/console/http-listener.js';
import type { LiveAnswer, PlainAnswer } from '../../src/console/http-message.js';
import { silentLogger } from '../../src/core/logger.js';
import { UnreadBytes } from '../../src/io/transport/unread-bytes.js';

/** More than the system takes. */
const length = 8 * 2 ** 20;
const answers: Record<string, () => PlainAnswer | LiveAnswer> = {
  plain: () => ({ status: 200, type: 'text/plain', body: new Uint8Array(length) }),
  live: () => ({
    run: (send, gone) => new Promise((resolve) => [send('x'.repeat(length)), gone.listen(() => resolve())]),
  }),
};

describe('HTTP clients that do not read', () => {
  for (const [kind, answer] of Object.entries(answers)) {
    it(`are closed when too many ${kind} answers wait, and give their room back when they leave`, async () => {
      let [answered, closed] = [0, 0];
      const unread = new UnreadBytes(2.9 * length, () => (closed += 1));
      const app = { answer: async () => ((answered += 1), answer()) } as unknown as ConsoleApp;
      const port = { findClient: () => 'test' } as unknown as ConsolePort;
      const server = createServer(new HttpListener(app, silentLogger, port, unread).handle).listen(0, '127.0.0.1');
      const ends: Promise<unknown>[] = [];
      server.on('connection', (socket) => ends.push(new Promise((resolve) => socket.once('close', resolve))));
      await once(server, 'listening');
      const clients = [0, 1, 2].map(() => {
        const client: Socket = connect((server.address() as AddressInfo).port, '127.0.0.1');
        client.on('error', () => client.destroy()).write('GET / HTTP/1.1\r\nhost: test\r\n\r\n');
        return client;
      });
      const isAnswered = (): boolean => answered === clients.length;
      while (!isAnswered()) await nextTurn();
      const held = Math.round(unread.bytes / length);
      for (const client of clients) client.destroy();
      await Promise.all([once(server.close(), 'close'), ...ends]);
      await nextTurn();
      assert.deepEqual([closed, held, unread.bytes], [1, 2, 0]);
    });
  }

  it('pay for each live answer that waits behind another one, and end them all when they leave', async () => {
    let running = 0;
    const unread = new UnreadBytes(Infinity);
    const run: LiveAnswer['run'] = async (send, gone) => {
      running += 1;
      send('x'.repeat(length));
      await new Promise((resolve) => gone.listen(resolve));
      running -= 1;
    };
    const app = { answer: async () => ({ run }) } as unknown as ConsoleApp;
    const port = { findClient: () => 'test' } as unknown as ConsolePort;
    const server = createServer(new HttpListener(app, silentLogger, port, unread).handle).listen(0, '127.0.0.1');
    const end = new Promise((resolve) => server.on('connection', (socket) => socket.once('close', resolve)));
    await once(server, 'listening');
    const client = connect((server.address() as AddressInfo).port, '127.0.0.1');
    client.write('GET / HTTP/1.1\r\nhost: test\r\n\r\n'.repeat(3));
    const areRunning = (): boolean => running === 3;
    while (!areRunning()) await nextTurn();
    const held = Math.round(unread.bytes / length);
    client.destroy();
    await Promise.all([once(server.close(), 'close'), end]);
    await nextTurn();
    assert.deepEqual([held, running, unread.bytes], [3, 0, 0]);
  });
});
