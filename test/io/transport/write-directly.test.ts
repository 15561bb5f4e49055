import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { runInNewContext } from 'node:vm';
import { NodeClock } from '../../../src/io/nodejs/node-clock.ts';
import type { Connection } from '../../../src/io/transport/connections.ts';
import { TcpConnections } from '../../../src/io/transport/tcp-connections.ts';

describe('the short writes of a link', () => {
  const { writeSync } = fs;
  let server: Server;
  let connection: Connection;
  let accepted: Socket;

  beforeEach(async () => {
    server = createServer();
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const coming = once(server, 'connection');
    const to = { host: '127.0.0.1', port: (server.address() as AddressInfo).port };
    connection = await new TcpConnections({ clock: new NodeClock() }).dial(to, { timeoutMs: 9000 });
    [accepted] = (await coming) as [Socket];
  });

  afterEach(() => {
    connection.destroy();
    accepted.destroy();
    server.close();
  });

  /** Only for the time of `work`, because the reporter writes with the same function. */
  function replaceWriteSync(replacement: (descriptor: number, bytes: Uint8Array) => unknown, work: () => void): void {
    Reflect.set(fs, 'writeSync', replacement);
    syncBuiltinESMExports();
    try {
      work();
    } finally {
      Reflect.set(fs, 'writeSync', writeSync);
      syncBuiltinESMExports();
    }
  }

  function readAll(): Promise<Buffer> {
    connection.end();
    return buffer(accepted);
  }

  it('bypass the stream of the socket, and long ones do not', () => {
    const direct: number[] = [];
    replaceWriteSync(
      (descriptor, bytes) => (direct.push(bytes.length), writeSync(descriptor, bytes)),
      () => [100, 16_384, 16_385].forEach((length) => connection.write(new Uint8Array(length))),
    );
    assert.deepEqual(direct, [100, 16_384]);
  });

  it('stay in order with long ones, even after the kernel buffer has filled up', async () => {
    const written: Buffer[] = [];
    const write = (length: number): void => {
      const bytes = randomBytes(length);
      written.push(bytes);
      connection.write(bytes);
    };
    for (const length of [1, 20_000, 7]) write(length);
    while (connection.bufferedBytes === 0) write(9999);
    for (const length of [1, 20_000, 7]) write(length);
    assert.ok((await readAll()).equals(Buffer.concat(written)));
  });

  it('report a reset that they are the first to detect', async () => {
    const closed = new Promise((onClosed) =>
      connection.listen({ onBytes: () => assert.fail(), onDrain: () => undefined, onClosed }),
    );
    // On loopback, the reset is at the other side when the call returns.
    accepted.resetAndDestroy();
    connection.write(Uint8Array.of(1));
    assert.equal(await closed, 'reset');
  });

  const mocks: Record<string, () => void> = {
    'does nothing': () => undefined,
    'lacks the function': () => {
      throw new TypeError('writeSync is not a function');
    },
    'says that the system is full, with an error of another context': () => {
      throw runInNewContext("Object.assign(new Error('try again'), { code: 'EAGAIN' })");
    },
    'has its own files': () => {
      throw Object.assign(new Error('bad file descriptor'), { code: 'EBADF' });
    },
  };
  for (const [name, mock] of Object.entries(mocks)) {
    it(`arrive in a program whose node:fs ${name}`, async () => {
      replaceWriteSync(mock, () => connection.write(Buffer.from('call')));
      assert.equal(String(await readAll()), 'call');
    });
  }
});
