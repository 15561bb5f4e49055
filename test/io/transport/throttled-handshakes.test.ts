import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type AddressInfo, connect, type Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { connect as connectTls, createServer } from 'node:tls';
import { throttleHandshakes } from '../../../src/io/transport/throttled-handshakes.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

const pem = (name: string): string => readFileSync(`test/fixtures/tls/${name}.pem`, 'utf8');

describe('a TLS handshake behind eight others', () => {
  it('is not read before its turn, which comes even if the others are silent', async () => {
    const clock = new Simulator({ seed: 1 });
    const server = createServer({ cert: pem('node-a'), key: pem('node-a-key') }, (socket) => socket.pipe(socket));
    throttleHandshakes(server, clock);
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

describe('thousands of silent connections at a TLS port', () => {
  it('delay a client of another address by one turn, and all get a turn themselves', () => {
    const [clock, server, read] = [new Simulator({ seed: 1 }), new EventEmitter(), new Set<object>()];
    throttleHandshakes(server, clock);
    const accept = (remoteAddress: string): EventEmitter => {
      const socket = new EventEmitter();
      const handle = { readStart: () => read.add(socket), readStop: () => undefined };
      server.emit('connection', Object.assign(socket, { remoteAddress, remotePort: 1, _handle: handle }));
      return socket;
    };
    // One IPv6 network counts as one address.
    const silent = Array.from({ length: 2000 }, (_, index) => accept(`2001:db8::${index}`));
    const client = accept('192.0.2.1');
    for (const step of ['hello', 'finish']) {
      clock.run(2);
      assert.ok(read.delete(client), step);
    }
    client.emit('close');
    clock.run(600);
    assert.equal(read.size, silent.length);
    for (const socket of silent) socket.emit('close');
    clock.run(2);
    assert.equal(clock.run(100), 0);
  });
});
