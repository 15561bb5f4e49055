/** A gateway. A charger connects to `ws://HOST:PORT/ocpp/ID`, with its id and password in HTTP Basic authentication. */
import { createServer, type IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import { ClusterError, createNode } from 'scalebus';
import { WebSocketServer } from 'ws';
import { charger } from './contracts.ts';
import { answerCharger, setChargingProfile } from './ocpp-messages.ts';
import { OcppPeer, serverOptions } from './ocpp-peer.ts';

const { PORT = '9000', CLUSTER_LABEL: label, SCALEBUS_DATA_KEY: dataKey } = process.env;
const node = createNode({ name: `gateway-${PORT}`, label, dataKey });
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => void node.stop());
await node.start();

const sockets = new WebSocketServer(serverOptions);
createServer((_request, response) => response.writeHead(426).end())
  .on('upgrade', (request, socket, head) => void serve(request, socket, head))
  .listen({ host: '127.0.0.1', port: Number(PORT), signal: node.stopping }, () => console.log('listening'));

/** The session lasts until the charger is gone, or the cluster ends it. Each end closes the other. */
async function serve(request: IncomingMessage, socket: Duplex, head: Buffer): Promise<void> {
  const gone = new Promise((resolve) => socket.on('error', resolve).on('close', resolve));
  const peer = new OcppPeer(request);
  try {
    await using session = await node.devices.connect(charger, peer.id, {
      login: { secret: peer.password },
      remote: request.socket.remoteAddress,
      commands: { limit: ({ amperes }, { signal }) => setChargingProfile(peer, amperes, signal) },
    });
    sockets.handleUpgrade(request, socket, head, (webSocket) => peer.serve(webSocket, answerCharger(session)));
    await Promise.race([session.closed, gone]);
  } catch (error) {
    const status = error instanceof ClusterError && error.code === 'unauthorized' ? 401 : 503;
    socket.write(`HTTP/1.1 ${status} Refused\r\n\r\n`);
  }
  socket.end(() => socket.destroy());
}
