import assert from 'node:assert/strict';
import { once } from 'node:events';
import { WebSocket } from 'ws';
import { type ClusterNode, createConsole, createMqttBroker, createNode, startListener } from '../../../src/index.ts';

/** Each port waits longer for a login than the test may take. */
const ports: Record<string, (node: ClusterNode) => Promise<string>> = {
  console: async (node) => {
    const opened = createConsole(node, { listen: '127.0.0.1:0', users: { anna: 'sailing' } });
    await opened.start();
    return `ws://${new URL(opened.url).host}/api/socket`;
  },
  broker: async (node) => {
    const broker = createMqttBroker(node, { listen: 'ws://127.0.0.1:0/mqtt', slots: 1, connectTimeoutMs: 600_000 });
    await broker.start();
    return broker.urls[0] ?? '';
  },
  listener: async (node) =>
    `ws://${(await startListener(node, { listen: 'ws://127.0.0.1:0', firstMessageMs: 600_000 })).address}`,
};

describe('a WebSocket message in fragments', () => {
  let node: ClusterNode;
  before(async () => {
    node = createNode({ port: 0, seeds: [], logger: false });
    await node.start();
  });
  after(() => node.stop());

  for (const [name, open] of Object.entries(ports)) {
    it(`ends its connection to the ${name} if they are many and tiny`, async () => {
      const url = await open(node);
      const send = async (bytes: number): Promise<WebSocket> => {
        const socket = new WebSocket(url, 'mqtt');
        await once(socket, 'open');
        for (let count = 0; count < 200; count += 1) socket.send(new Uint8Array(bytes), { fin: false });
        return socket;
      };
      const honest = await send(128);
      honest.ping();
      await once(honest, 'pong');
      // A login that is late ends with another code.
      assert.equal((await once(await send(1), 'close'))[0], 1006);
      assert.equal(honest.readyState, WebSocket.OPEN);
      honest.terminate();
    });
  }
});
