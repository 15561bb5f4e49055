import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { mock } from 'node:test';
import { PushQueue } from '../../../src/base/collections/push-queue.ts';
import { errorText, readField } from '../../../src/base/errors.ts';
import { memberCapability } from '../../../src/cluster/link/old-peers.ts';
import { CommonRules } from '../../../src/features/edge/common-rules.ts';
import type { FromEdge } from '../../../src/features/edge/edge-contract.ts';
import { openHubLink } from '../../../src/features/edge/hub-link.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import { NodeStreams } from '../../../src/state/streams/node-streams.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { EdgePair } from './edge-pair.ts';

const key = 'the key of the edge';
const refusal = /edge edge1 is older than 0\.4\.0: upgrade it to 0\.4\.0 first/;
/** An event as an edge before 0.4.0 sends it, without `rules`. */
const oldEvent = { kind: 'event', topic: '/news', value: 'old', headers: {}, groups: [] } as const;
const status = { kind: 'status', release: '0.4.0', awayMaxMs: 60_000, isCatchingUp: false } as const;

/** Starts a hub, and connects to it with the account of an edge. */
async function start() {
  const cluster = new SimCluster(1, ['hub', 'edge']);
  const accounts = { edge1: { key, publish: ['/news'] } };
  const hub = await cluster.settle(cluster.start('hub', { data: 'data', accounts }));
  const published: unknown[] = [];
  const states: unknown[] = [];
  hub.bus.subscribe('/news', ({ value }) => void published.push(value));
  hub.bus.subscribe('/edge-state/*', ({ value }) => void states.push(readField(value, 'state')));
  const host = hostOf(await cluster.settle(cluster.start('edge', { label: 'edge', seeds: [] })));
  const options = { hub: ['hub:7700'], name: 'edge1', key: createHash('sha256').update(key).digest() };
  const { client } = await cluster.settle(openHubLink(host, options, createMsgpackCodec(), 'link'));
  /** Opens a live link. Returns the kinds of the hub's messages within `waitMs`, and its error. */
  const openLive = async (messages: readonly FromEdge[], waitMs = 1000): Promise<string> => {
    const queue = new PushQueue<FromEdge>();
    for (const message of messages) queue.push(message);
    const seen: string[] = [];
    const listen = async (): Promise<void> => {
      for await (const { kind } of client.live(queue)) seen.push(kind);
    };
    listen().catch((error: unknown) => seen.push(errorText(error)));
    await cluster.pass(waitMs);
    return seen.join();
  };
  const findWarning = (): string | undefined =>
    healthOf(hostOf(hub))
      .listAllWarnings()
      .find(({ subject }) => subject === 'release of edge edge1')?.remedy;
  return { cluster, published, states, openLive, findWarning };
}

describe('a hub with an edge from before 0.4.0', () => {
  it('refuses its first event, tells both sides, and neither publishes nor confirms what follows', async () => {
    const { published, openLive, findWarning } = await start();
    const outbox = { node: 'edge', log: 'log', attempt: 1, sequence: 1, timeMs: 1, ageMs: 0, hubMs: 0 };
    const seen = await openLive([oldEvent, { ...oldEvent, rules: [], outbox }]);
    assert.match(seen, refusal);
    assert.doesNotMatch(seen, /receipt/);
    assert.deepEqual(published, []);
    assert.match(findWarning() ?? '', /Upgrade it to 0\.4\.0 first/);
  });

  it('refuses it after two minutes if it sends nothing', async () => {
    assert.match(await (await start()).openLive([], 121_000), refusal);
  });

  it('does not change its state at each retry, and accepts it after its upgrade', async () => {
    const { published, states, openLive, findWarning } = await start();
    for (let retry = 0; retry < 3; retry += 1) assert.match(await openLive([oldEvent]), refusal);
    assert.deepEqual(states, ['connected', 'away']);
    assert.equal(await openLive([status, { ...oldEvent, value: 'new', rules: [] }]), 'start');
    assert.deepEqual([states.at(-1), published, findWarning()], ['connected', ['new'], undefined]);
  });

  it('ends its warning when the edge has moved to another node', async () => {
    const { cluster, openLive, findWarning } = await start();
    await openLive([oldEvent]);
    await cluster.pass(241_000);
    assert.equal(findWarning(), undefined);
  });

  it('loses no record that the edge has stored, in a stream or in its outbox', async () => {
    const pair = new EdgePair(1, { account: { publish: ['/device/**'] } });
    await pair.start();
    await pair.define('edge', 'readings');
    await pair.define('hub', 'all', { sources: [{ edge: 'edge1', stream: 'readings' }] });
    await pair.settle(pair.cluster.stop('hub'), 60_000);
    await pair.append('edge', 'readings', [1, 2]);
    pair.cluster.node('edge').bus.publish('/device/p/d/message/event/door', 'open');
    const reports: unknown[] = [];
    // The edge sends neither the fingerprints of its rules nor its status.
    mock.method(CommonRules.prototype, 'takeUpdate', () => undefined);
    mock.method(NodeStreams.prototype, 'list', () => Promise.reject(new Error('no status')));
    try {
      await pair.startHub();
      const hub = pair.cluster.node('hub');
      hub.bus.subscribe('/device/**', ({ value }) => void reports.push(value));
      await pair.cluster.pass(30_000);
      assert.match(JSON.stringify(healthOf(hostOf(hub)).listAllWarnings()), /older than 0\.4\.0/);
      assert.deepEqual([await pair.values('hub', 'all'), reports], [[1, 2], []]);
    } finally {
      mock.restoreAll();
    }
    await pair.cluster.pass(10_000);
    assert.deepEqual([await pair.values('hub', 'all'), reports], [[1, 2], ['open']]);
  });

  for (const proof of [status, { kind: 'clock', sentMs: 0 }, { ...oldEvent, rules: [] }] as const) {
    it(`does not take an edge for one whose first message is a current ${proof.kind}`, async () => {
      const { published, openLive } = await start();
      assert.doesNotMatch(await openLive([proof, { ...oldEvent, value: 'later' }], 121_000), refusal);
      assert.equal(published.at(-1), 'later');
    });
  }
});

describe('an edge with a hub from before 0.4.0', () => {
  it('says so, and keeps its records until the hub is upgraded', async () => {
    const pair = new EdgePair(1);
    let isOld = true;
    const { connections } = pair.cluster.network.machine('hub');
    const listen = connections.listen.bind(connections);
    // The handshake of an old hub lacks the capability.
    connections.listen = (local, accept) =>
      listen(local, (connection) => {
        const write = connection.write.bind(connection);
        connection.write = (bytes) => {
          const text = Buffer.from(bytes).toString('latin1').replace(memberCapability, memberCapability.toUpperCase());
          write(isOld ? Buffer.from(text, 'latin1') : bytes);
        };
        accept(connection);
      });
    await pair.start();
    await pair.define('hub', 'all', { sources: [{ edge: 'edge1', stream: 'readings' }] });
    await pair.define('edge', 'readings', { retention: { ageMs: 1000 } });
    await pair.append('edge', 'readings', [1, 2]);
    await pair.cluster.pass(300_000);
    const [upstream] = (await pair.info('edge', 'readings')).upstream ?? [];
    assert.match(upstream?.stopped ?? '', /is older than 0\.4\.0: upgrade it to 0\.4\.0 first/);
    assert.deepEqual([upstream?.waiting, await pair.values('hub', 'all')], [2, []]);
    isOld = false;
    await pair.cluster.pass(20_000);
    assert.deepEqual(await pair.values('hub', 'all'), [1, 2]);
  });
});
