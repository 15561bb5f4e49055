import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { silentLogger } from '../../../src/base/logger.ts';
import { noMetrics } from '../../../src/io/metrics/no-metrics.ts';
import { NodeClock } from '../../../src/io/nodejs/node-clock.ts';
import type { InnerConnection } from '../../../src/io/transport/connections.ts';
import { TcpConnections } from '../../../src/io/transport/tcp-connections.ts';

async function closeBehindBytes(close: (socket: Socket) => void): Promise<boolean | undefined> {
  const connections = new TcpConnections({ clock: new NodeClock(), metrics: noMetrics, logger: silentLogger });
  let report: (wasClosedByPeer: boolean | undefined) => void;
  const closed = new Promise<boolean | undefined>((resolve) => void (report = resolve));
  const server = await connections.listen({ host: '127.0.0.1', port: 0 }, (connection: InnerConnection) => {
    connection.listen({
      onBytes: () => undefined,
      onDrain: () => undefined,
      onClosed: () => report(connection.wasClosedByPeer),
    });
    connection.write(Uint8Array.of(1));
  });
  const socket = connect(server.local.port, server.local.host);
  await once(socket, 'data');
  socket.write('last bytes');
  close(socket);
  await server.close();
  return closed;
}

describe('the end of a TCP connection', () => {
  it('counts as closed by the peer after a FIN', async () => {
    assert.equal(await closeBehindBytes((socket) => void socket.destroy()), true);
  });

  it('does not count as closed by the peer after a reset that arrives together with bytes', async () => {
    assert.equal(await closeBehindBytes((socket) => void socket.resetAndDestroy()), false);
  });
});
