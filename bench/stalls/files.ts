/** What strangers, and clients with a signed address, can send to the port for files. After each case, a real client must still be served. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createConnection, type Socket } from 'node:net';
import type { Rig } from './rig.ts';
import { noise, open, sendAndClose } from './strangers.ts';

/** Requests with and without a ticket. The file is larger than the cache of its node. */
export async function files(rig: Rig): Promise<void> {
  const fileBytes = rig.count(32) * 1024 * 1024;
  const url = new URL((await rig.startNodeWith({ seeds: [], fileBytes })).find('file'));
  const toRequest = (more = '', path = url.pathname): string => `GET ${path} HTTP/1.1\r\n${more}\r\n`;
  const measure = (name: string, run: () => Promise<unknown>): Promise<void> =>
    rig.measure(name, async () => {
      await run();
      await rig.awaitQuiet();
      const response = await fetch(url, { headers: { range: 'bytes=-9' } });
      assert.deepEqual([response.status, (await response.arrayBuffer()).byteLength], [206, 9]);
    });
  const send = (count: number, make: (at: number) => Uint8Array | string) => (): Promise<unknown> =>
    Promise.all(rig.list(count, (at) => sendAndClose(url, make(at))));
  await measure('900 silent connections', async () => {
    for (const socket of await Promise.all(rig.list(900, () => open(url)))) socket.destroy();
  });
  await measure(
    '200 connections with 500 kB of noise',
    send(200, (at) => noise.subarray(at * 1000, at * 1000 + 500_000)),
  );
  await measure(
    '900 wrong tickets',
    send(900, (at) => toRequest('', `${url.pathname.slice(0, 25)}${String(at).padStart(8, '0')}/one.bin`)),
  );
  await measure(
    'a body of 100,000 chunks',
    send(1, () => toRequest('Transfer-Encoding: chunked\r\n') + rig.list(100_000, () => '1\r\n[\r\n').join('')),
  );
  for (const [kind, request] of [
    ['without a ticket', toRequest('', '/')],
    ['that expect something', toRequest('Expect: more\r\n', '/')],
  ] as const) {
    await measure(
      `10 connections with 8,000 pipelined requests ${kind}`,
      send(10, () => request.repeat(rig.count(8000))),
    );
  }
  await measure('10 connections with 2,000 pipelined requests for one byte', async () => {
    const last = toRequest('Range: bytes=0-0\r\nConnection: close\r\n');
    const requests = toRequest('Range: bytes=0-0\r\n').repeat(rig.count(2000)) + last;
    await Promise.all(rig.list(10, () => once(ask(url, requests).resume(), 'close')));
  });
  await measure('1,000 downloads of 256 KiB from all places of the file', async () => {
    const download = (at: number): Promise<unknown> => {
      const start = (at * 262_144) % fileBytes;
      const request = toRequest(`Range: bytes=${start}-${start + 262_143}\r\nConnection: close\r\n`);
      const socket = ask(url, request).resume();
      return once(socket, 'close').then(() => assert.ok(socket.bytesRead > 262_144, 'a download is complete'));
    };
    await Promise.all(rig.list(1000, download));
  });
}

/** Keeps its side open, because the port ends a download whose client has closed it. */
function ask({ hostname, port }: URL, requests: string): Socket {
  const socket = createConnection(Number(port), hostname);
  socket.write(requests);
  return socket;
}
