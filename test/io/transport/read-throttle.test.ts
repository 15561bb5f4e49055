import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import { type AddressInfo, connect, type Socket } from 'node:net';
import { setImmediate as settle } from 'node:timers/promises';
import { waitingReadsPerTurn } from '../../../src/io/transport/read-throttle.ts';
import { throttleRequests } from '../../../src/io/transport/throttled-requests.ts';
import { SpentClock } from '../../spent-clock.ts';

const get = 'GET / HTTP/1.1\r\nhost: a\r\n\r\n';
const upgrade = 'GET / HTTP/1.1\r\nhost: a\r\nconnection: upgrade\r\nupgrade: echo\r\n\r\n';

describe('very many connections that send a request at the same moment @slow', () => {
  const clients: Socket[] = [];
  let server: Server;

  afterEach(() => {
    for (const client of clients.splice(0)) client.destroy();
    server.close();
  });

  it('are read a few per turn, and are all served, even after an upgrade', async () => {
    const clock = new SpentClock();
    const accepted: Socket[] = [];
    server = createServer({ keepAliveTimeout: 0 }, (_request, response) => void response.end());
    throttleRequests(server, clock, 8);
    server.on('upgrade', (_request, socket) =>
      socket
        .on('error', () => socket.destroy())
        .pipe(socket)
        .write('HTTP'),
    );
    await once(server.listen(0, '127.0.0.1'), 'listening');
    while (clients.length < 450) {
      clients.push(connect((server.address() as AddressInfo).port, '127.0.0.1'));
      accepted.push((await once(server, 'connection'))[0]);
    }
    await settle();
    const countBytes = (): number => accepted.reduce((sum, { bytesRead }) => sum + bytesRead, 0);
    /** Returns the most bytes that the server has read in one turn. */
    const askAll = async (toText: (at: number) => string): Promise<number> => {
      let [answered, most, before] = [0, 0, countBytes()];
      for (const [at, client] of clients.entries()) client.once('data', () => (answered += 1)).write(toText(at));
      while (answered < clients.length) {
        await settle();
        [most, before] = [Math.max(most, countBytes() - before), countBytes()];
        clock.endTurn();
      }
      return most;
    };
    const most = (await askAll(() => get)) / get.length;
    assert.ok(most <= 80 + waitingReadsPerTurn, `${most} requests`);
    await askAll((at) => (at % 2 === 0 ? upgrade : get));
    await askAll(() => get);
  });
});
