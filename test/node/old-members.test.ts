import assert from 'node:assert/strict';
import { silentLogger } from '../../src/base/logger.ts';
import { GuestLinks } from '../../src/cluster/link/guest-links.ts';
import { resolveLinkOptions } from '../../src/cluster/link/link-options.ts';
import { memberCapability } from '../../src/cluster/link/old-peers.ts';
import { hostOf } from '../../src/host/host-of.ts';
import { healthOf } from '../../src/host/node-health.ts';
import { noMetrics } from '../../src/io/metrics/no-metrics.ts';
import { NodeSecrets } from '../../src/io/nodejs/node-secrets.ts';
import type { Connection } from '../../src/io/transport/connections.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

/**
 * Makes the node of a machine look older than 0.4.0, by changing the capability in all that it writes. Returns the
 * function that upgrades it.
 */
function makeOld(cluster: SimCluster, name: string): () => void {
  let isOld = true;
  const disguise = (connection: Connection): Connection => {
    const write = connection.write.bind(connection);
    connection.write = (bytes) => {
      const text = Buffer.from(bytes).toString('latin1');
      write(isOld ? Buffer.from(text.replaceAll(memberCapability, memberCapability.toUpperCase()), 'latin1') : bytes);
    };
    return connection;
  };
  const { connections } = cluster.network.machine(name);
  const [dial, listen] = [connections.dial.bind(connections), connections.listen.bind(connections)];
  connections.dial = async (to, options) => disguise(await dial(to, options));
  connections.listen = (local, accept) => listen(local, (connection) => accept(disguise(connection)));
  return () => void (isOld = false);
}

describe('a node from before 0.4.0', () => {
  const nodes = ['a', 'old', 'z'].map((name) => ({ name, address: `${name}:7700` }));

  // The node with the larger name of a pair dials later.
  for (const name of ['a', 'z']) {
    for (const [way, options] of [
      ['gossip', {}],
      ['a list of nodes', { nodes }],
    ] as const) {
      it(`fails the start of node ${name}, which finds it by ${way}`, async () => {
        const cluster = new SimCluster(1, ['a', 'old', 'z']);
        makeOld(cluster, 'old');
        await cluster.settle(cluster.start('old', options));
        const start = cluster.start(name, { ...options, data: '/data', registry: true });
        const message = /the member old is older than 0\.4\.0: upgrade it to 0\.4\.0 first/;
        await cluster.settle(assert.rejects(start, { code: 'incompatible', message }));
      });
    }
  }

  it('gets no link to a running node, which warns until it is upgraded', async () => {
    const cluster = new SimCluster(1, ['a', 'old']);
    const warnings: string[] = [];
    const logger = { ...silentLogger, warn: (text: string) => void warnings.push(text) };
    const a = hostOf(await cluster.settle(cluster.start('a', { logger })));
    const upgrade = makeOld(cluster, 'old');
    await cluster.settle(cluster.start('old'));
    await cluster.pass(50_000);
    const findRemedies = (): string[] =>
      healthOf(a)
        .listRaisedWarnings()
        .flatMap(({ remedy }) => remedy.match(/^upgrade.*first/) ?? []);
    assert.equal(a.clusterParts.links.findLink('old'), undefined);
    assert.deepEqual(findRemedies(), ['upgrade it to 0.4.0 first']);
    assert.deepEqual(warnings.filter((text) => text.includes('0.4.0')).toSorted(), [
      'a node, edge or command was refused, because it is older than 0.4.0: upgrade it to 0.4.0 first',
      'there is no link to a member, because it is older than 0.4.0: upgrade it to 0.4.0 first',
    ]);
    upgrade();
    await cluster.until(() => a.clusterParts.links.findLink('old') !== undefined);
    assert.deepEqual(findRemedies(), []);
  });

  it('is refused by a guest, while a guest without any capability may connect to a current node', async () => {
    const cluster = new SimCluster(1, ['a', 'old']);
    makeOld(cluster, 'old');
    for (const name of ['a', 'old']) await cluster.settle(cluster.start(name, { seeds: [] }));
    const { clock, connections } = cluster.network.machine('guest');
    const parts = { clock, connections, secrets: new NodeSecrets(), logger: silentLogger, metrics: noMetrics };
    const links = new GuestLinks({ ...parts, self: { name: 'guest-1', epoch: 1 } }, resolveLinkOptions());
    assert.equal((await cluster.settle(links.dial('a:7700'))).peer.name, 'a');
    const message = /the node at old:7700 is older than 0\.4\.0: upgrade it to 0\.4\.0 first/;
    await cluster.settle(assert.rejects(links.dial('old:7700'), { code: 'incompatible', message }));
  });
});

describe('the hello of a member', () => {
  it('has every capability that 0.4.0 announces', async () => {
    const cluster = new SimCluster(1, ['a', 'b']);
    await cluster.startAll();
    const { links } = hostOf(cluster.node('a')).clusterParts;
    await cluster.until(() => links.findLink('b') !== undefined);
    // A link lists only what both options name, so `memberCapability` is not among these.
    const expected = `call-trace-1 clock exempt-commits-1 group-acks-1 group-load-1 group-only-1 has:label:scalebus
      has:voters:0 idempotency-1 job-controls-1 job-streams-1 mqtt-late-retain-1 mqtt-settled-1 object-headers-1 own-address
      partitions-1 placement relay rsocket-long shapes-1`;
    assert.deepEqual([...(links.findLink('b')?.peer.capabilities ?? [])].toSorted(), expected.split(/\s+/));
  });
});

describe('the option refuseOldHandshake', () => {
  it('is accepted, and nodes with either value form one cluster', async () => {
    const cluster = new SimCluster(1, ['a', 'b']);
    const a = await cluster.settle(cluster.start('a', { refuseOldHandshake: true }));
    const b = await cluster.settle(cluster.start('b', { refuseOldHandshake: false }));
    await cluster.settle(a.bus.respond('/q', () => 'linked').ready({ scope: 'cluster' }));
    assert.equal((await cluster.settle(b.bus.request('/q', '', { timeoutMs: 1000 }))).value, 'linked');
  });
});
