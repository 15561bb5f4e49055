import assert from 'node:assert/strict';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { getEventListeners, once } from 'node:events';
import { createServer, type RequestListener, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { brotliCompressSync, deflateRawSync, deflateSync, gzipSync } from 'node:zlib';
import { TurnBudget } from '../../../src/base/time/turn-budget.ts';
import { HttpClient, type HttpRequest, urlToRequest } from '../../../src/io/http-client/http-client.ts';
import { NodeClock } from '../../../src/io/nodejs/node-clock.ts';

describe('the HTTP client', () => {
  const client = new HttpClient({ responseBytesMax: 1000 });
  let server: Server | undefined;
  afterEach(() => server?.close().closeAllConnections());

  async function serve(answer: RequestListener, headers: Record<string, string> = {}): Promise<HttpRequest> {
    server = createServer(answer).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/a b?c=ä#d`;
    return { ...urlToRequest(url, headers), method: 'GET' };
  }

  it('sends the path, the headers, and the body of any method', async () => {
    const request = await serve(
      (got, response) => {
        const { accept, 'user-agent': agent, host, token } = got.headers;
        void text(got).then((body) => response.end([got.url, accept, agent, host?.split(':')[0], token, body].join()));
      },
      { Token: ' x\n', host: 'elsewhere' },
    );
    const answer = await client.request({ ...request, method: 'DELETE', body: 'ü' });
    assert.equal(answer.text, '/a%20b?c=%C3%A4,*/*,node,127.0.0.1,x,ü');
  });

  for (const connection of ['keep-alive', 'close']) {
    it(`reads only a few of many long responses per turn, with the header ${connection}`, async () => {
      const [count, long, clock] = [40, 'x'.repeat(200_000), new NodeClock()];
      const held: ServerResponse[] = [];
      const request = await serve((_, response) => {
        if (held.push(response) < count) return;
        for (const one of held.splice(0)) one.writeHead(200, { connection }).end(long);
      });
      const [own, answers] = [new HttpClient({ responseBytesMax: long.length }), new TurnBudget(clock, 2)];
      let [turn, isDone] = [0, false];
      const countTurn = (): void => {
        if (!isDone) {
          turn += 1;
          setImmediate(countTurn);
        }
      };
      countTurn();
      try {
        // The second round uses the same connections.
        for (let left = 2; left > 0; left -= 1) {
          const sendOne = async () => ({ length: (await own.request({ ...request, answers })).text.length, turn });
          const ends = await Promise.all(Array.from({ length: count }, sendOne));
          assert.ok(ends.every(({ length }) => length === long.length));
          assert.ok(new Set(ends.map((end) => end.turn)).size >= count / 4);
        }
      } finally {
        isDone = true;
        own.close();
      }
    });
  }

  it('follows no redirect', async () => {
    const request = await serve((_, response) => response.writeHead(307, { location: '/other' }).end());
    assert.equal((await client.request(request)).status, 307);
  });

  const encodings = {
    identity: (plain: string) => plain,
    gzip: gzipSync,
    deflate: deflateSync,
    'deflate without its header': deflateRawSync,
    br: brotliCompressSync,
  };
  for (const [name, compress] of Object.entries(encodings)) {
    it(`reads the encoding ${name} up to its limit`, async () => {
      let size = 1000;
      const headers = { 'content-encoding': name.replace(/ .*/, '') };
      const request = await serve((_, response) => response.writeHead(200, headers).end(compress('x'.repeat(size))));
      assert.equal((await client.request(request)).text, 'x'.repeat(1000));
      size += 1;
      await assert.rejects(client.request(request), { code: 'too-large' });
    });
  }

  it('aborts a stalled response with the reason of its signal', async () => {
    const late = new AbortController();
    const request = await serve((_, response) => response.write('half', () => late.abort(new Error('late'))));
    await assert.rejects(client.request({ ...request, signal: late.signal }), { message: 'late' });
  });

  it('does not mistake a partial response without a length for a complete one', async () => {
    const late = new AbortController();
    const request = await serve(({ socket }) => void socket.write('HTTP/1.0 200 OK\r\n\r\nhalf'));
    const onAnswer = (): void => void setImmediate(() => late.abort(new Error('late')));
    subscribe('http.client.response.finish', onAnswer);
    try {
      await assert.rejects(client.request({ ...request, signal: late.signal }), { message: 'late' });
    } finally {
      unsubscribe('http.client.response.finish', onAnswer);
    }
  });

  it('rejects a response whose connection closes midway', async () => {
    const request = await serve((got, response) => response.write('half', () => got.socket.destroy()));
    await assert.rejects(client.request(request), { code: 'ECONNRESET' });
  });

  it('leaves no listener on its signal, and sends nothing with one that is aborted', async () => {
    const stop = new AbortController();
    let count = 0;
    const request = { ...(await serve((_, response) => response.end(String((count += 1))))), signal: stop.signal };
    await client.request(request);
    await nextTurn();
    assert.deepEqual(getEventListeners(stop.signal, 'abort'), []);
    stop.abort(new Error('stopped'));
    await assert.rejects(client.request(request), { message: 'stopped' });
    assert.equal((await client.request({ ...request, signal: undefined })).text, '2');
  });

  for (const resends of [true, false]) {
    it(`sends a request ${resends ? 'again' : 'only once'} if a reused connection breaks`, async () => {
      const own = new HttpClient({ responseBytesMax: 1000, socketsMax: 1, resends });
      let count = 0;
      const request = await serve((got, response) => ((count += 1) === 2 ? got.socket.destroy() : response.end()));
      await own.request(request);
      const [second] = await Promise.allSettled([own.request(request)]);
      own.close();
      assert.deepEqual([second.status, count], resends ? ['fulfilled', 3] : ['rejected', 2]);
    });
  }

  it('refuses an invalid URL or header without revealing it', () => {
    const hides = { code: 'invalid-value', message: /^(?!.*secret)/ };
    for (const url of ['ftp://secret', 'http://a:secret@host/', 'http://secret:x/']) {
      assert.throws(() => urlToRequest(url, {}), hides);
    }
    assert.throws(() => urlToRequest('http://host/', { token: 'secret\r\nb: c' }), hides);
  });
});
