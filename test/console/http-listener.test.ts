import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { type AddressInfo, connect, type Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { ConsolePort } from '../../src/console/access/console-port.ts';
import type { ConsoleApp } from '../../src/console/console-app.ts';
import { HttpListener } from '../../src/console/http-listener.ts';
import type { LiveResponse, PlainResponse } from '../../src/console/http-message.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { Pending } from '../../src/base/pending.ts';
import { UnreadBytes } from '../../src/io/transport/unread-bytes.ts';
import { Simulator } from '../../src/testing/simulator.ts';

/** More than the system takes. */
const length = 8 * 2 ** 20;
const answers: Record<string, () => PlainResponse | LiveResponse> = {
  plain: () => ({ status: 200, type: 'text/plain', body: new Uint8Array(length) }),
  live: () => ({
    run: (send, gone) => new Promise((resolve) => [send('x'.repeat(length)), gone.listen(() => resolve())]),
  }),
};

/** Runs a server until `use` has ended and its clients have left. `ask` sends requests on a new connection, and waits for their answers to begin. */
async function serve(
  unread: UnreadBytes,
  answer: () => PlainResponse | LiveResponse,
  use: (ask: (count: number) => Promise<Socket>, clock: Simulator) => Promise<void>,
): Promise<void> {
  let open = 0;
  const app = { respond: async () => ((open -= 1), answer()) } as unknown as ConsoleApp;
  const port = { findClient: () => 'test' } as unknown as ConsolePort;
  const clock = new Simulator({ seed: 1 });
  const server = createServer(new HttpListener(app, { clock, logger: silentLogger }, port, unread).handle).listen(
    0,
    '127.0.0.1',
  );
  const ends: Promise<unknown>[] = [];
  server.on('connection', (socket) => ends.push(new Promise((resolve) => socket.once('close', resolve))));
  await once(server, 'listening');
  const clients: Socket[] = [];
  const isAnswered = (): boolean => open === 0;
  try {
    await use(async (count) => {
      const client: Socket = connect((server.address() as AddressInfo).port, '127.0.0.1');
      clients.push(client);
      open += count;
      client.on('error', () => client.destroy()).write('GET / HTTP/1.1\r\nhost: test\r\n\r\n'.repeat(count));
      while (!isAnswered()) await nextTurn();
      return client;
    }, clock);
  } finally {
    for (const client of clients) client.destroy();
    await Promise.all([once(server.close(), 'close'), ...ends]);
    await nextTurn();
  }
  clock.run(60_000);
  assert.equal(clock.pendingCount, 0, 'a timer has outlived its answer');
}

describe('HTTP clients that do not read', () => {
  for (const [kind, answer] of Object.entries(answers)) {
    it(`are closed when too many ${kind} responses are pending, and release their capacity on disconnect`, async () => {
      let closed = 0;
      const unread = new UnreadBytes(2.9 * length, () => (closed += 1));
      await serve(unread, answer, async (ask) => {
        await Promise.all([ask(1), ask(1), ask(1)]);
        assert.equal(Math.round(unread.bytes / length), 2);
      });
      assert.deepEqual([closed, unread.bytes], [1, 0]);
    });

    it(`are charged for each ${kind} response that is queued behind another, until they disconnect`, async () => {
      const unread = new UnreadBytes(Infinity);
      await serve(unread, answer, async (ask) => {
        await ask(3);
        assert.equal(Math.round(unread.bytes / length), 3);
      });
      assert.equal(unread.bytes, 0);
    });

    it(`release their capacity when they have read a ${kind} response`, async () => {
      const unread = new UnreadBytes(Infinity);
      await serve(unread, answer, async (ask) => {
        const client = await ask(1);
        while (client.bytesRead < length) await once(client.resume(), 'data');
        // The server hears of its last write in one of these turns.
        for (let turn = 0; turn < 3; turn += 1) await nextTurn();
        assert.equal(unread.bytes, 0);
      });
    });
  }

  it('end their queued live responses when they disconnect', async () => {
    let ended = 0;
    const run: LiveResponse['run'] = async (_send, gone) => {
      await new Promise((resolve) => gone.listen(resolve));
      ended += 1;
    };
    await serve(
      new UnreadBytes(Infinity),
      () => ({ run }),
      async (ask) => {
        await ask(3);
      },
    );
    assert.equal(ended, 3);
  });
});

describe('an idle live response', () => {
  for (const ending of ['ends', 'fails']) {
    it(`sends a comment every 15 s, until it ${ending}`, async () => {
      const done = new Pending();
      const run: LiveResponse['run'] = async (send) => {
        await done.promise;
        send('event: end\ndata: null\n\n');
        if (ending === 'fails') throw new Error('broken');
      };
      await serve(
        new UnreadBytes(Infinity),
        () => ({ run }),
        async (ask, clock) => {
          const client = await ask(1);
          let text = '';
          client.on('data', (bytes) => (text += String(bytes)));
          await once(client, 'data');
          clock.run(181_000);
          done.resolve();
          const isComplete = (): boolean => text.endsWith('\r\n0\r\n\r\n');
          while (!isComplete()) await once(client, 'data');
          const chunks = text.split('\r\n').filter((line) => line.endsWith('\n\n'));
          assert.equal(chunks.join(''), `${':\n\n'.repeat(12)}event: end\ndata: null\n\n`);
        },
      );
    });
  }
});
