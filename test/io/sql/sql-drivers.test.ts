import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer, type Server, Socket } from 'node:net';
import { setImmediate } from 'node:timers/promises';
import { createServer as createTlsServer } from 'node:tls';
import { defaults } from 'pg';
import { readDatabaseUrl, readPoolUrl } from '../../../src/io/sql/database-url.ts';
import { loadPoolDriver } from '../../../src/io/sql/sql-drivers.ts';
import { toConnectTls } from '../../../src/io/tls/tls-options.ts';
import { tlsFile } from '../../integration/transport-fixture.ts';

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

/** Logs in as an SQL login does. */
async function logIn(server: Server, query: string): Promise<string> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const handle = new Socket();
  try {
    const { port } = server.address() as AddressInfo;
    const address = readPoolUrl(`postgresql://u:p@127.0.0.1:${port}/shop?${query}`, undefined);
    const connect = await loadPoolDriver('postgresql', 'a test');
    const onError = (error: unknown): void => assert.ok(handle.destroyed, String(error));
    return await connect({ ...address, tls: undefined }, handle, onError).then(() => 'admitted', String);
  } finally {
    handle.destroy();
    server.close();
  }
}

/** A PostgreSQL with a certificate that nobody trusts. With TLS it answers with the error `code`, and without TLS it admits everybody. */
function fakePostgresql(code: string, start: 'direct' | 'on request'): Server {
  const fields = Buffer.from(`SFATAL\0C${code}\0Mrefused\0\0`);
  const certificate = { cert: tlsFile('node-b.pem'), key: tlsFile('node-b-key.pem'), ALPNProtocols: ['postgresql'] };
  const secure = createTlsServer(certificate, (socket) => {
    socket.on('error', () => socket.destroy());
    socket.once('data', () => socket.end(Buffer.from([0x45, 0, 0, 0, fields.length + 4, ...fields])));
  });
  if (start === 'direct') return secure;
  return createServer((socket) => {
    socket.on('error', () => socket.destroy());
    socket.once('data', (packet: Buffer) => {
      const asksForTls = packet.readUInt32BE(4) === 80_877_103;
      socket.write(asksForTls ? 'S' : 'R\0\0\0\b\0\0\0\0Z\0\0\0\u0005I');
      if (asksForTls) secure.emit('connection', socket);
    });
  });
}

/** The ways in which a connection ends while its server has not answered the first packet of TLS. */
const handshakeEnds: Record<string, (handle: Socket, atServer: Socket) => void> = {
  'its owner gives up': (handle) => handle.destroy(),
  'the server resets it': (_, atServer) => atServer.resetAndDestroy(),
  'the server closes it': (_, atServer) => atServer.end(),
};

describe('a connection to a database', () => {
  for (const kind of ['mysql', 'postgresql'] as const) {
    for (const [how, end] of Object.entries(handshakeEnds)) {
      it(`fails only its login if ${how} during the TLS handshake of ${kind}`, async () => {
        const handle = new Socket();
        const server = createServer((socket) => {
          if (kind === 'mysql') socket.write(mysqlGreeting(true));
          else socket.once('data', () => socket.write('S'));
          socket.on('error', () => socket.destroy());
          socket.on('data', (packet: Buffer) => {
            if (packet.includes('160301', 0, 'hex')) end(handle, socket);
          });
        });
        await once(server.listen(0, '127.0.0.1'), 'listening');
        const { port } = server.address() as AddressInfo;
        const address = readDatabaseUrl({ url: `${kind}://u:p@127.0.0.1:${port}/shop` });
        const connect = await loadPoolDriver(kind, 'a test');
        try {
          await assert.rejects(connect({ ...address, optionalTls: undefined, tls: {} }, handle, assert.ifError));
        } finally {
          handle.destroy();
          await once(server.close(), 'close');
        }
        // The driver reports further errors while its sockets close. Without a listener, they would end the process.
        await setImmediate();
      });
    }
  }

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

  it('falls back to plaintext if PostgreSQL refuses TLS, but not if it is only busy or starting', async () => {
    assert.equal(await logIn(fakePostgresql('28000', 'on request'), ''), 'admitted');
    for (const code of ['53300', '57P03', '3D000', '28P01']) {
      assert.match(await logIn(fakePostgresql(code, 'on request'), ''), /refused/, code);
    }
  });

  it('verifies the certificate where pg itself requires TLS', async () => {
    assert.match(await logIn(fakePostgresql('28P01', 'direct'), 'sslnegotiation=direct'), /certificate/);
    const { ssl } = defaults;
    defaults.ssl = true;
    try {
      assert.match(await logIn(fakePostgresql('28000', 'on request'), ''), /certificate/);
    } finally {
      defaults.ssl = ssl;
    }
  });
});
