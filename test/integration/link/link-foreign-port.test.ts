import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer as createHttpServer } from 'node:http';
import { type AddressInfo, createServer, type Server } from 'node:net';
import { connectGuest, createMqttGateway, createNode } from '../../../src/index.ts';

describe('a guest that dials a port of another program', () => {
  const noNode = { code: 'unavailable', message: /what listens there is not a scalebus node/ };

  async function withServer(server: Server, run: (address: string) => Promise<void>): Promise<void> {
    server.listen(0, '127.0.0.1');
    await once(server, 'listening');
    const { port } = server.address() as AddressInfo;
    await run(`127.0.0.1:${port}`);
    server.close();
  }

  it('reports that an MQTT port is not a node', async () => {
    const node = createNode({ port: 0, seeds: [] });
    await node.start();
    const gateway = createMqttGateway(node, { listen: '127.0.0.1:0' });
    await gateway.start();
    await assert.rejects(connectGuest({ addresses: [gateway.address] }), noNode);
    await gateway.stop();
    await node.stop();
  });

  it('reports the same for an HTTP port, and for one that closes immediately', async () => {
    const closing = createServer((socket) => socket.end());
    for (const server of [createHttpServer(), closing]) {
      await withServer(server, (address) => assert.rejects(connectGuest({ addresses: [address] }), noNode));
    }
  });
});
