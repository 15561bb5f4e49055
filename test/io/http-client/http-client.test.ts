import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, type RequestListener, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { brotliCompressSync, deflateRawSync, deflateSync, gzipSync } from 'node:zlib';
import { HttpClient, type HttpRequest, urlToRequest } from '../../../src/io/http-client/http-client.js';

describe('the HTTP client', () => {
  const client = new HttpClient({ answerBytesMax: 1000 });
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

  it('ends an answer that stops in the middle, with the reason of its signal', async () => {
    const late = new AbortController();
    const request = await serve((_, response) => response.write('half', () => late.abort(new Error('late'))));
    await assert.rejects(client.request({ ...request, signal: late.signal }), { message: 'late' });
  });

  for (const resends of [true, false]) {
    it(`sends a request ${resends ? 'again' : 'only once'} if a used connection breaks`, async () => {
      const own = new HttpClient({ answerBytesMax: 1000, socketsMax: 1, resends });
      let count = 0;
      const request = await serve((got, response) => ((count += 1) === 2 ? got.socket.destroy() : response.end()));
      await own.request(request);
      const [second] = await Promise.allSettled([own.request(request)]);
      own.close();
      assert.deepEqual([second.status, count], resends ? ['fulfilled', 3] : ['rejected', 2]);
    });
  }

  it('refuses a wrong URL or header, and does not show it', () => {
    const hides = { code: 'invalid-value', message: /^(?!.*secret)/ };
    for (const url of ['ftp://secret', 'http://a:secret@host/', 'http://secret:x/']) {
      assert.throws(() => urlToRequest(url, {}), hides);
    }
    assert.throws(() => urlToRequest('http://host/', { token: 'secret\r\nb: c' }), hides);
  });
});
