import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { WebSocketServer } from 'ws';
import { dialRsocketWebsocket } from '../../../src/io/transport/rsocket-websocket.ts';

describe('RSocket over WebSocket', () => {
  let server: WebSocketServer;
  let url: string;
  before(async () => {
    server = new WebSocketServer({ host: '127.0.0.1', port: 0, path: '/rsocket' });
    await once(server, 'listening');
    url = `ws://127.0.0.1:${(server.address() as AddressInfo).port}`;
  });
  after((done) => server.close(done));

  it('sends each frame as one message, wherever the bytes are split', async () => {
    const bytes = Uint8Array.of(0, 0, 2, 1, 2, 0, 0, 3, 3, 4, 5);
    for (let cut = 0; cut <= bytes.length; cut += 1) {
      const messages: string[] = [];
      server.once('connection', (socket) => {
        socket.on('message', (message: Buffer) => {
          socket.send(message);
          if (messages.push(message.join()) === 2) socket.close();
        });
      });
      const connection = await dialRsocketWebsocket(`${url}/rsocket`, 10_000);
      const echo: number[] = [];
      const end = await new Promise((onClosed) => {
        connection.listen({ onBytes: (part) => echo.push(...part), onDrain: () => undefined, onClosed });
        connection.write(bytes.subarray(0, cut));
        connection.write(bytes.subarray(cut));
      });
      assert.deepEqual([messages, echo, end], [['1,2', '3,4,5'], [...bytes], 'ended']);
    }
  });

  it('reports a refusal without the secrets of the URL', async () => {
    await assert.rejects(dialRsocketWebsocket(`${url}/other?token=secret`, 10_000), {
      code: 'unavailable',
      message: /^(?!.*secret).*400/,
    });
  });
});
