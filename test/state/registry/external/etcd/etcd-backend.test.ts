import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { EtcdBackend } from '../../../../../src/state/registry/external/etcd/etcd-backend.js';
import { NodeClock } from '../../../../../src/io/nodejs/node-clock.js';
import { testClientOptions } from '../../../../../src/state/registry/sim/test-client.js';

describe('a commit to etcd', () => {
  it('has an unknown result and is not repeated if a proxy answers with an error', async () => {
    let requests = 0;
    const proxy = createServer((_request, response) => {
      requests += 1;
      response.writeHead(504).end('{}');
    });
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    const servers = `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
    const backend = new EtcdBackend(testClientOptions('a', new NodeClock(), 10_000), { servers });
    try {
      await assert.rejects(backend.commit({ writes: [] }), { code: 'link-lost' });
      assert.equal(requests, 1);
    } finally {
      await backend.close();
      proxy.close();
    }
  });
});
