import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { NodeClock } from '../../../src/io/nodejs/node-clock.ts';
import type { Connection } from '../../../src/io/transport/connections.ts';
import { canReusePort } from '../../../src/io/transport/port-sockets.ts';
import { TcpConnections } from '../../../src/io/transport/tcp-connections.ts';

function sendAway(connection: Connection): void {
  connection.listen({ onBytes: () => undefined, onDrain: () => undefined, onClosed: () => undefined });
  connection.end();
}

const countServers = (): number => process.getActiveResourcesInfo().filter((kind) => kind === 'TCPServerWrap').length;

describe('a port for clients', () => {
  it('serves a fleet on several sockets, belongs to one listener, and is released on close', async () => {
    const connections = new TcpConnections({ clock: new NodeClock(), isForClients: true });
    const server = await connections.listen({ host: '127.0.0.1', port: 0 }, sendAway);
    try {
      for (let count = 0; count < 60; count += 1) await once(connect(server.local).resume(), 'close');
      assert.ok(countServers() >= (canReusePort ? 32 : 1));
      await assert.rejects(connections.listen(server.local, sendAway), { code: 'address-in-use' });
    } finally {
      await server.close();
    }
    await (await connections.listen(server.local, sendAway)).close();
  });
});
