import assert from 'node:assert/strict';
import { readField } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import type { EventStream } from '../../../src/state/streams/api.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { absences, echoOf, timeUntil } from '../../node/outages.ts';

const key = 'the key of the edge';
const hubs = ['a', 'b', 'c'];
const addresses = hubs.map((name) => `${name}:7700`);

/** A hub of three nodes with copies, and an edge that is connected with `a`. */
async function start(
  hub = addresses,
  more: NodeOptions = {},
): Promise<{ readonly cluster: SimCluster; readonly readings: EventStream; readonly links: unknown[] }> {
  const cluster = new SimCluster(1, [...hubs, 'edge', 'x', 'y']);
  const accounts = { edge: { key, subscribe: ['/news'], call: ['echo-a'] } };
  const options = { data: 'data', copies: 3, registry: { voters: addresses }, accounts, ...more } as const;
  const links: unknown[] = [];
  const info = (text: string, fields: unknown): void => {
    if (text === 'this edge is connected with its hub') links.push(readField(fields, 'hub'));
  };
  await cluster.settle(Promise.all(hubs.map((name) => cluster.start(name, options))));
  await cluster.settle(cluster.node('a').streams.define('all', { sources: [{ edge: '*', stream: 'readings' }] }));
  const edge = await cluster.settle(
    cluster.start('edge', {
      data: 'data',
      label: 'edge',
      seeds: [],
      edge: { hub, key },
      logger: { ...silentLogger, info },
    }),
  );
  const readings = await cluster.settle(edge.streams.define('readings'));
  await cluster.pass(3000);
  return { cluster, readings, links };
}

/** Appends a record, and returns the time until the hub has it. */
async function timeToSend(cluster: SimCluster, readings: EventStream): Promise<number> {
  const fromMs = cluster.simulator.now();
  await cluster.settle(readings.append(1));
  while ((await cluster.settle(readings.info())).upstream?.[0]?.waiting !== 0) {
    assert.ok(cluster.simulator.now() - fromMs < 60_000, 'the record never arrives');
    await cluster.pass(50);
  }
  return Math.round(cluster.simulator.now() - fromMs);
}

function assertAtMost(tookMs: number, mostMs: number): void {
  assert.ok(tookMs <= mostMs, `${tookMs} ms`);
}

/** Delays what the edge and a node send to each other. What was sent meanwhile holds up its connection also afterwards. */
function delay({ network: { faults } }: SimCluster, node: string, delayMs: number): void {
  faults.setEdge('edge', node, { delayMinMs: delayMs, delayMaxMs: delayMs });
  faults.setEdge(node, 'edge', { delayMinMs: delayMs, delayMaxMs: delayMs });
}

/** The link of the edge is silent for 8 s, as behind a large upload. New connections have the delay of `delaysMs`. */
async function holdLink(cluster: SimCluster, delaysMs: (node: string) => number): Promise<void> {
  for (const node of hubs) delay(cluster, node, 8000);
  await cluster.pass(2400);
  for (const node of hubs) delay(cluster, node, delaysMs(node));
  await cluster.pass(20_000);
}

describe('an edge with several hub addresses', () => {
  it('fails over within 10 s when its hub node is partitioned from the others @slow', async () => {
    const { cluster, readings } = await start();
    cluster.network.faults.partition(['a'], ['b', 'c']);
    await cluster.settle(readings.append(1));
    await cluster.pass(10_000);
    const { upstream } = await cluster.settle(readings.info());
    assert.equal(upstream?.[0]?.waiting, 0);
  });

  for (const absence of ['pause', 'cut'] as const) {
    it(`resumes sending within 10 s each time its hub node becomes unresponsive (${absence}) @slow`, async () => {
      const { cluster, readings } = await start();
      for (const name of ['a', 'b', 'a']) {
        absences[absence](cluster, name, 12_000);
        await cluster.settle(readings.append(name));
        await cluster.pass(10_000);
        const { upstream } = await cluster.settle(readings.info());
        assert.equal(upstream?.[0]?.waiting, 0, `while ${name} is silent`);
        cluster.network.faults.heal();
        await cluster.pass(12_000);
      }
    });
  }

  it('resumes sending within 5 s each time only its own route to a node is cut @slow', async () => {
    const { cluster, readings, links } = await start();
    for (let round = 0; round < 5; round += 1) {
      await timeToSend(cluster, readings);
      cluster.network.faults.cut('edge', String(links.at(-1)));
      assertAtMost(await timeToSend(cluster, readings), 5000);
      await cluster.pass(10_100);
      cluster.network.faults.heal();
    }
    assert.equal(links.length, 6);
  });

  for (const absence of ['pause', 'cut'] as const) {
    it(`leaves an unresponsive node of a hub with a fixed node list within 5 s (${absence}) @slow`, async () => {
      const { cluster, links } = await start(addresses, {
        nodes: hubs.map((name) => ({ name, address: `${name}:7700` })),
      });
      absences[absence](cluster, 'a', 40_000);
      assertAtMost(await timeUntil(cluster, () => links.length > 1), 5000);
    });
  }

  it('tries an unresponsive address last when it loses its next node @slow', async () => {
    const { cluster, links } = await start();
    cluster.network.faults.cut('edge', 'a');
    await cluster.until(() => links.length === 2);
    await cluster.pass(6000);
    cluster.kill(String(links[1]), 'reset');
    assertAtMost(await timeUntil(cluster, () => links.length === 3), 1000);
  });

  for (const delayMs of [1, 300, 900]) {
    it(`keeps a stalled link if new connections have a latency of ${delayMs} ms @slow`, async () => {
      const { cluster, links } = await start();
      for (let round = 0; round < 3; round += 1) await holdLink(cluster, () => delayMs);
      assert.deepEqual(links, ['a']);
    });
  }

  it('fails over only once if each route is slow while the edge uses it @slow', async () => {
    const { cluster, links } = await start();
    for (let round = 0; round < 4; round += 1) await holdLink(cluster, (node) => (node === links.at(-1) ? 300 : 1));
    assert.ok(links.length <= 2, links.join());
  });

  it('fails over within 10 s even if other addresses are unresponsive too @slow', async () => {
    const { cluster, readings } = await start(['a:7700', 'x:7700', 'y:7700', 'b:7700']);
    for (const name of ['a', 'x', 'y']) cluster.network.faults.cut('edge', name);
    cluster.network.faults.isolate('a');
    await cluster.settle(readings.append(1));
    await cluster.pass(10_000);
    const { upstream } = await cluster.settle(readings.info());
    assert.equal(upstream?.[0]?.waiting, 0);
  });

  it('receives live events from another node if its own node is unreachable and the quorum is lost @slow', async () => {
    const { cluster } = await start();
    const seen: unknown[] = [];
    cluster.node('edge').bus.subscribe('/news', ({ value }) => seen.push(value));
    for (const name of ['a', 'c']) cluster.network.faults.isolate(name);
    await cluster.pass(20_000);
    cluster.node('b').bus.publish('/news', 'late');
    await cluster.pass(1000);
    assert.deepEqual(seen, ['late']);
  });

  it('keeps its pending calls while its link is stalled, even with two addresses of one node @slow', async () => {
    const { cluster } = await start([...addresses, 'a:07700']);
    cluster.node('a').rpc.register(echoOf('a'), { say: (text) => text });
    await cluster.pass(3000);
    const client = cluster.node('edge').rpc.client(echoOf('a'));
    assert.equal(await cluster.settle(client.say('first')), 'first');
    const held = holdLink(cluster, () => 1);
    const answer = client.say('second', { timeoutMs: 60_000 });
    await held;
    assert.equal(await cluster.settle(answer), 'second');
  });

  it('stays with its node while the registry is unavailable on all nodes, so that live events continue @slow', async () => {
    const { cluster } = await start();
    const seen: unknown[] = [];
    cluster.node('edge').bus.subscribe('/news', ({ value }) => seen.push(value));
    await cluster.pass(1000);
    cluster.network.faults.partition(['a'], ['b'], ['c']);
    const sent = Array.from({ length: 100 }, (_, index) => index);
    for (const value of sent) {
      cluster.node('a').bus.publish('/news', value);
      await cluster.pass(200);
    }
    assert.deepEqual(seen, sent);
  });
});
