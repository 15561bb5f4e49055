import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { after, toMonotonicMs } from '../../../../../src/base/clock.ts';
import { EtcdBackend } from '../../../../../src/state/registry/external/etcd/etcd-backend.ts';
import { NodeClock } from '../../../../../src/io/nodejs/node-clock.ts';
import { testClientOptions } from '../../../../../src/testing/registry-test-client.ts';

describe('a commit to etcd', () => {
  const cases = [
    ['has an unknown result and is not repeated if a proxy answers with an error', 504, '{}', 'link-lost', /504/],
    ['shows an answer that is no JSON', 502, '<h1>Bad\nGateway</h1>', 'link-lost', /502.*Bad Gateway/],
    ['names the setting of the gateway', 404, '404 page not found\n', 'unavailable', /enable-grpc-gateway/],
    [
      'names a certificate that the gateway refuses',
      400,
      'CommonName of client sending a request',
      'unavailable',
      /common name/,
    ],
    [
      'has an unknown result at the quota',
      429,
      '{"message":"etcdserver: mvcc: database space exceeded"}',
      'link-lost',
      /defrag/,
    ],
  ] as const;
  for (const [title, status, text, code, message] of cases) {
    it(title, async () => {
      let requests = 0;
      const proxy = createServer((_request, response) => {
        requests += 1;
        response.writeHead(status).end(text);
      });
      await once(proxy.listen(0, '127.0.0.1'), 'listening');
      const servers = `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
      const backend = new EtcdBackend(testClientOptions('a', new NodeClock(), 10_000), { servers });
      try {
        await assert.rejects(backend.commit({ writes: [] }), { code, message });
        assert.equal(requests, code === 'link-lost' ? 1 : 2);
      } finally {
        await backend.close();
        proxy.close();
      }
    });
  }
});

describe('the renewal of an etcd lease', () => {
  it('is scheduled by the TTL of that lease, also after the lock of a login was granted another one', async () => {
    const grants = [8, 600].map((seconds) => ({ ID: String(seconds), TTL: String(seconds) }));
    const server = createServer(({ url = '' }, response) => {
      response.end(JSON.stringify(url.endsWith('grant') ? grants.shift() : {}));
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const waits: number[] = [];
    const real = new NodeClock();
    const setTimer: NodeClock['setTimer'] = (at, fire) => {
      waits.push(at);
      return real.setTimer(after(real.now(), at), fire);
    };
    const clock = Object.assign(new NodeClock(), { now: () => toMonotonicMs(0), setTimer });
    const servers = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    const backend = new EtcdBackend(testClientOptions('a', clock, 10_000), { servers });
    try {
      const own = await backend.openSession(8000);
      await backend.openSession(600_000);
      waits.length = 0;
      await backend.renewSession(own.id);
      assert.ok(waits.includes(2000) && !waits.includes(150_000), waits.join());
    } finally {
      await backend.close();
      server.close();
    }
  });
});
