import assert from 'node:assert/strict';
import { once } from 'node:events';
import http from 'node:http';
import https from 'node:https';
import { readFileSync } from 'node:fs';
import { type AddressInfo, connect, type Socket } from 'node:net';
import { pipeline } from 'node:stream';
import { mock } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { secrecyAt } from '../../../src/config/secret-paths.ts';
import { TurnBudget } from '../../../src/base/time/turn-budget.ts';
import { bridgeResource } from '../../../src/features/bridges/options.ts';
import { findProxy, urlToProxy } from '../../../src/io/http-client/find-proxy.ts';
import { HttpClient, urlToRequest } from '../../../src/io/http-client/http-client.ts';
import { NodeClock } from '../../../src/io/nodejs/node-clock.ts';
import { EndRig, readTls, tlsFiles } from '../../features/bridges/connectors/connector-rig.ts';

describe('the choice of a proxy', () => {
  const variables = { NODE_USE_ENV_PROXY: '1', HTTP_PROXY: 'plain:3128', https_proxy: 'https://secure' };
  const find = (host: string, more = {}, isSecure = false): string | undefined =>
    findProxy({ host, port: 8080 }, isSecure, { ...variables, ...more })?.host;

  it('follows the environment variables only if enabled, and not for localhost', () => {
    assert.deepEqual(
      [find('a.test'), find('a.test', {}, true), find('localhost'), find('a.test', { NODE_USE_ENV_PROXY: undefined })],
      ['plain', 'secure', undefined, undefined],
    );
  });

  it('also follows them with the --use-env-proxy flag of Node.js', () => {
    const flagged = { NODE_USE_ENV_PROXY: undefined, NODE_OPTIONS: '--no-warnings --use-env-proxy' };
    assert.equal(find('a.test', flagged), 'plain');
  });

  it('skips the hosts in NO_PROXY', () => {
    const NO_PROXY = 'plant.test, .lan,*.shop.test,db:8080,web:81,10.0.0.0/8,fd00::1';
    const direct = ['plant.test', 'a.PLANT.test', 'x.lan', 'a.shop.test', 'db', '10.1.2.3', 'fd00::1'];
    const others = ['myplant.test', 'web', '11.0.0.1'];
    assert.deepEqual(
      [...direct, ...others].filter((host) => find(host, { NO_PROXY }) !== undefined),
      others,
    );
    assert.equal(find('a.test', { no_proxy: '*' }), undefined);
  });

  it('is treated as a secret in a bridge', () => {
    assert.equal(secrecyAt(bridgeResource, ['proxy']), 'secret');
  });

  it('refuses another kind of proxy without showing its password', () => {
    assert.throws(() => urlToProxy('socks5://me:hunter2@proxy', 'proxy'), /^(?!.*hunter2).*address of an HTTP proxy/);
  });
});

describe('a request through a proxy', () => {
  const rig = new EndRig();
  const ca = readFileSync(tlsFiles.ca, 'utf8');

  async function listen(server: http.Server): Promise<number> {
    await once(server.listen(0, '127.0.0.1'), 'listening');
    rig.onEnd(() => server.close().closeAllConnections());
    return (server.address() as AddressInfo).port;
  }

  /** It answers plain requests itself, and leads each tunnel to one server of this test. */
  async function start(socketsMax = 4) {
    const seen: http.IncomingMessage[] = [];
    const inside: http.IncomingMessage[] = [];
    const answer = (list: typeof seen) => (request: http.IncomingMessage, response: http.ServerResponse) =>
      void request.resume().on('end', () => request.url === '/silent' || response.end(String(list.push(request))));
    const secure = https.createServer(readTls(), answer(inside));
    const port = await listen(secure);
    const server = http.createServer(answer(seen)).on('connect', (request, socket: Socket) => {
      seen.push(request);
      rig.onEnd(() => socket.destroy());
      if (request.url?.startsWith('silent') === true) return;
      if (request.headers['proxy-authorization'] === `Basic ${btoa('me:p@ss')}`) {
        socket.write('HTTP/1.1 200 OK\r\n\r\n');
        pipeline(socket, connect(port, '127.0.0.1'), socket, () => socket.destroy());
      } else socket.end('HTTP/1.1 407 Login\r\n\r\n');
    });
    const url = `http://me:p%40ss@127.0.0.1:${await listen(server)}`;
    const client = new HttpClient({ responseBytesMax: 100, socketsMax });
    rig.onEnd(() => client.close());
    const get = (target: string, more = {}, headers = {}) =>
      client.request({ ...urlToRequest(target, headers, { ca }), method: 'GET', proxy: urlToProxy(url, ''), ...more });
    return { server, secure, seen, inside, port, url, get };
  }

  it('targets only the host of its URL, and drops caller headers that would affect the proxy', async () => {
    const { seen, get } = await start();
    const headers = {
      host: 'b.test',
      'content-length': 500,
      'transfer-encoding': 'x',
      'proxy-authorization': 'x',
      a: 1,
    };
    await get('http://a.test//b.test/?q=1', {}, headers);
    const { host, a, 'proxy-authorization': login, ...others } = seen[0]?.headers ?? {};
    assert.deepEqual(
      [seen[0]?.url, host, a, login, Object.keys(others).toSorted()],
      [
        'http://a.test//b.test/?q=1',
        'a.test',
        '1',
        `Basic ${btoa('me:p@ss')}`,
        ['accept', 'accept-encoding', 'connection', 'user-agent'],
      ],
    );
  });

  it('reuses one tunnel for HTTPS, checks the certificate, and does not send the proxy login to the server', async () => {
    const { seen, inside, port, get } = await start();
    for (const text of ['1', '2']) assert.equal((await get(`https://127.0.0.1:${port}/x`)).text, text);
    assert.deepEqual(
      [seen.map(({ url }) => url), inside[0]?.headers['proxy-authorization']],
      [[`127.0.0.1:${port}`], undefined],
    );
    for (const host of ['a.test', '127.0.0.2']) {
      await assert.rejects(get(`https://${host}/`), { code: 'ERR_TLS_CERT_ALTNAME_INVALID' });
    }
  });

  it('delivers throttled responses over HTTPS, through a tunnel and from the proxy', async () => {
    const { port, get } = await start();
    const answers = new TurnBudget(new NodeClock(), 1);
    const take = mock.method(answers, 'take', () => false);
    answers.runLater = (_cost, work) => setImmediate().then(work);
    const secure = `https://127.0.0.1:${port}/x`;
    const texts: string[] = [];
    for (const [target, more] of [
      [secure, { proxy: false }],
      [secure, {}],
      ['http://a.test/', {}],
    ] as const) {
      for (let left = 2; left > 0; left -= 1) texts.push((await get(target, { ...more, answers })).text);
    }
    assert.deepEqual([texts.join(''), take.mock.callCount()], ['123423', 6]);
  });

  it('reports a refusal by the proxy, and is aborted by its signal while the proxy is silent', async () => {
    const { server, url, get } = await start();
    const proxy = urlToProxy(url.replace('me:', 'you:'), '');
    await assert.rejects(get('https://a.test/', { proxy }), /refuses a.test:443 with the status 407/);
    const stop = new AbortController();
    server.once('connect', () => stop.abort(new Error('too late')));
    await assert.rejects(get('https://silent.test/', { signal: stop.signal }), /too late/);
  });

  it('opens a tunnel for a request that has waited behind a cancelled one', async () => {
    const { secure, port, get } = await start(1);
    const stop = new AbortController();
    const first = get(`https://127.0.0.1:${port}/silent`, { signal: stop.signal });
    await once(secure, 'request');
    const second = get(`https://127.0.0.1:${port}/x`);
    stop.abort(new Error('too late'));
    await assert.rejects(first, /too late/);
    assert.equal((await second).text, '1');
  });

  it('bypasses the proxy for localhost, even if the global agent of Node.js has one', async () => {
    const { seen, url } = await start();
    const port = await listen(http.createServer((_, response) => response.end('direct')));
    // Node.js gives that agent the proxy of the variables, also for the addresses that take none here.
    const { globalAgent } = http;
    const createConnection = () => connect(Number(new URL(url).port), '127.0.0.1');
    http.globalAgent = Object.assign(new http.Agent(), { createConnection });
    rig.onEnd(() => (http.globalAgent = globalAgent));
    rig.setEnv('NODE_USE_ENV_PROXY', '1');
    rig.setEnv('http_proxy', url);
    const login = urlToRequest(`http://127.0.0.1:${port}/login`, { authorization: 'Bearer secret' });
    const { text } = await new HttpClient({ responseBytesMax: 100 }).request({ ...login, method: 'GET' });
    assert.deepEqual([text, seen.length], ['direct', 0]);
  });

  it('is used by a bridge with the proxy field, or with the environment variables', async () => {
    const { seen, url } = await start();
    const fields = { server: 'http://hooks.test/in', forwards: ['/out/**'] };
    await rig.start({ ...fields, proxy: url });
    await rig.send('/out/a', 1);
    await rig.settled(1);
    rig.setEnv('NODE_USE_ENV_PROXY', '1');
    rig.setEnv('http_proxy', url);
    await rig.start(fields);
    await rig.send('/out/a', 2);
    await rig.settled(2);
    assert.deepEqual(
      seen.map((request) => request.url),
      ['http://hooks.test/in', 'http://hooks.test/in'],
    );
  });
});
