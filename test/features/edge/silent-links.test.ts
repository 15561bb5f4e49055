import assert from 'node:assert/strict';
import { GuestLinks } from '../../../src/cluster/link/guest-links.ts';
import { resolveLinkOptions } from '../../../src/cluster/link/link-options.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { noMetrics } from '../../../src/io/metrics/no-metrics.ts';
import { seededSecrets } from '../../../src/testing/sim-cluster.ts';
import { EdgePair } from './edge-pair.ts';

describe('a hub that closes the silent links of an edge', () => {
  it('keeps an idle RSocket client that uses the account of the edge', async () => {
    const pair = new EdgePair(1, {
      account: { call: ['echo'] },
      hubNode: { authenticate: () => Promise.resolve({ account: 'edge1' }) },
    });
    const { cluster } = pair;
    await pair.startHub();
    const { clock, connections } = cluster.network.machine('client');
    const secrets = seededSecrets(cluster.simulator.random.fork('client'));
    const links = new GuestLinks(
      { self: { name: 'client', epoch: 1 }, clock, connections, secrets, logger: silentLogger, metrics: noMetrics },
      resolveLinkOptions({ keepAliveMs: 20_000, lifetimeMs: 90_000 }),
    );
    const connection = await pair.settle(connections.dial({ host: 'hub', port: 7700 }, { timeoutMs: 1000 }));
    const link = links.linkRsocket(connection, 'hub:7700', 'application/json');
    await cluster.until(() => link.quietMs > 5000);
    assert.ok(link.up, 'the hub refuses the client');
    await pair.startEdge();
    await cluster.pass(10_000);
    assert.ok(link.up, 'the hub has closed the link');
  });
});
