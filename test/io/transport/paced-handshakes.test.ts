import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type AddressInfo, connect, type Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { connect as connectTls, createServer } from 'node:tls';
import { paceHandshakes } from '../../../src/io/transport/paced-handshakes.js';
import { Simulator } from '../../../src/testing/simulator.js';

const pem = (name: string): string => readFileSync(`test/fixtures/tls/${name}.pem`, 'utf8');

describe('a TLS handshake behind eight others', () => {
  it('is not read before its turn, and gets that although the others are silent', async () => {
    const clock = new Simulator({ seed: 1 });
    const server = createServer({ cert: pem('node-a'), key: pem('node-a-key') }, (socket) => socket.pipe(socket));
    paceHandshakes(server, clock);
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const target = { host: '127.0.0.1', port: (server.address() as AddressInfo).port };
    const clients: Socket[] = [];
    try {
      while (clients.length < 8) {
        clients.push(connect(target));
        await once(server, 'connection');
      }
      const client = connectTls({ ...target, rejectUnauthorized: false });
      clients.push(client);
      const [[accepted]] = (await Promise.all([once(server, 'connection'), once(client, 'connect')])) as [[Socket], []];
      // On loopback, the hello is at the server when its write returns.
      for (let turn = 0; turn < 3; turn += 1) await nextTurn();
      assert.equal(accepted.bytesRead, 0);
      clock.run(2);
      client.write('echo');
      assert.equal(String((await once(client, 'data'))[0]), 'echo');
    } finally {
      for (const client of clients) client.destroy();
      await once(server.close(), 'close');
    }
  });
});
