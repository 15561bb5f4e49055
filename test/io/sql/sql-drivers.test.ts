import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer, Socket } from 'node:net';
import { readDatabaseUrl } from '../../../src/io/sql/database-url.js';
import { loadPoolDriver } from '../../../src/io/sql/sql-drivers.js';
import { toConnectTls } from '../../../src/io/tls/tls-options.js';

function mysqlGreeting(hasTls: boolean): Buffer {
  const body = Buffer.concat([
    Buffer.from('\n8.4.0\0\0\0\0\0saltsalt\0'),
    Buffer.from([0xff, hasTls ? 0xff : 0xf7, 45, 2, 0, 0x08, 0, 21, ...new Uint8Array(10)]),
    Buffer.from('saltsaltsalt\0mysql_native_password\0'),
  ]);
  return Buffer.concat([Buffer.from([body.length, 0, 0, 0]), body]);
}

/** What the client asks for on each connection to a server that has no TLS, or one that does not work. The server admits nobody. */
async function listAttempts(kind: 'mysql' | 'postgresql', mode: string, serverTls: 'none' | 'broken'): Promise<string> {
  const attempts: string[] = [];
  const server = createServer((socket) => {
    if (kind === 'mysql') socket.write(mysqlGreeting(serverTls === 'broken'));
    socket.on('error', () => socket.destroy());
    socket.once('data', (packet: Buffer) => {
      const asks = kind === 'mysql' ? (packet.readUInt32LE(4) & 0x800) !== 0 : packet.readUInt32BE(4) === 80_877_103;
      attempts.push(asks ? 'tls' : 'plain');
      if (!asks) socket.end();
      else if (kind === 'mysql') socket.end('this is not TLS');
      else if (serverTls === 'none') socket.end('N');
      else socket.once('data', () => socket.end('this is not TLS')).write('S');
    });
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const handle = new Socket();
  try {
    const { port } = server.address() as AddressInfo;
    const address = readDatabaseUrl({ url: `${kind}://u:p@127.0.0.1:${port}/shop?sslmode=${mode}` });
    const connect = await loadPoolDriver(kind, 'a test');
    await assert.rejects(
      connect({ ...address, tls: address.tls && toConnectTls(address.tls) }, handle, assert.ifError),
    );
    return attempts.join();
  } finally {
    handle.destroy();
    server.close();
  }
}

describe('a connection to a database', function connection() {
  this.timeout(30_000);

  for (const [kind, mode, serverTls, attempts] of [
    ['postgresql', 'prefer', 'none', 'tls,plain'],
    ['postgresql', 'prefer', 'broken', 'tls,plain'],
    ['postgresql', 'allow', 'broken', 'plain,tls'],
    ['postgresql', 'require', 'none', 'tls'],
    ['postgresql', 'require', 'broken', 'tls'],
    ['mysql', 'prefer', 'none', 'plain'],
    ['mysql', 'prefer', 'broken', 'tls,plain'],
    ['mysql', 'require', 'none', ''],
    ['mysql', 'require', 'broken', 'tls'],
  ] as const) {
    it(`tries "${attempts}" with ${mode} if the TLS of ${kind} is ${serverTls}`, async () => {
      assert.equal(await listAttempts(kind, mode, serverTls), attempts);
    });
  }
});
