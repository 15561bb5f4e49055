import assert from 'node:assert/strict';
import { cautiousMs } from '../../src/base/time/cautious-time.ts';
import { probationMs } from '../../src/base/time/clock-check.ts';
import { SimBrokers } from '../testing/scenarios/broker/sim-brokers.ts';
import { operationsContract } from '../../src/host/operations-service/operations-contract.ts';
import { healthOf } from '../../src/host/node-health.ts';
import { createNode } from '../../src/index.ts';
import { ProcessMetrics } from '../../src/io/metrics/process-metrics.ts';
import type { NodeOptions } from '../../src/node/options/node-options.ts';
import { SimCluster, withReplication } from '../../src/testing/sim-cluster.ts';
import { connect, publish } from '../features/broker/cluster-fixture.ts';

const hourMs = 3_600_000;
const dayMs = 86_400_000;
const yearMs = 365 * dayMs;
const names = ['a', 'b', 'c'];
const alone = { data: '/data' };

function setClock(cluster: SimCluster, name: string, offsetMs: number): void {
  cluster.network.machine(name).loop.setWallClock(offsetMs);
}

async function append(cluster: SimCluster, value: string, age: '7d' | '1m' = '7d'): Promise<void> {
  const stream = await cluster.settle(cluster.node('a').streams.define('kept', { retention: { age } }));
  await cluster.settle(stream.append(value));
}

function read(cluster: SimCluster, field: 'value' | 'timeMs' = 'value'): Promise<unknown[]> {
  const readAll = async (): Promise<unknown[]> => {
    const values: unknown[] = [];
    const stream = await cluster.node('a').streams.open('kept');
    for await (const event of stream.read({ untilNow: true, onGap: () => undefined })) values.push(event[field]);
    return values;
  };
  return cluster.settle(readAll());
}

function listClocks(cluster: SimCluster): readonly string[] {
  const all = cluster.running.flatMap((name) => healthOf(cluster.node(name)).listAllWarnings());
  return all.map(({ subject }) => subject).filter((subject) => subject.startsWith('clock'));
}

async function startAlone(options: NodeOptions = alone, doubtsJumps = true): Promise<SimCluster> {
  const cluster = Object.assign(new SimCluster(1, ['a']), { doubtsJumps });
  await cluster.startAll(options);
  return cluster;
}

async function startThree(doubtsJumps: boolean, ofA: NodeOptions = {}): Promise<SimCluster> {
  const cluster = Object.assign(new SimCluster(1, names), { doubtsJumps });
  const start = (name: string) => cluster.start(name, { ...withReplication(names), ...(name === 'a' && ofA) });
  await cluster.settle(Promise.all(names.map(start)));
  return cluster;
}

/** Sets the clock of node a for 20 s to each of the offsets. */
async function jump(cluster: SimCluster, ...offsetsMs: readonly number[]): Promise<void> {
  for (const offsetMs of offsetsMs) {
    setClock(cluster, 'a', offsetMs);
    await cluster.pass(20_000);
  }
}

describe('a node with a wrong clock', function wrongClock() {
  this.timeout(120_000);

  for (const jumpMs of [yearMs, -yearMs]) {
    it(`keeps its time and its records after a jump of ${jumpMs} ms, and warns about its clock`, async () => {
      const cluster = await startThree(false, { metrics: new ProcessMetrics() });
      await append(cluster, 'before');
      setClock(cluster, 'a', jumpMs);
      await append(cluster, 'during');
      await cluster.pass(20_000);
      assert.equal(cluster.node('a').parts.clock.wallMs(), cluster.simulator.wallMs() + jumpMs);
      assert.deepEqual(listClocks(cluster), ['clock of node a']);
      assert.match(cluster.node('a').metricsText(), new RegExp(`clock_error_seconds(\\{.*\\})? ${jumpMs / 1000}\n`));
      await jump(cluster, 0);
      assert.deepEqual([await read(cluster), listClocks(cluster)], [['before', 'during'], []]);
    });

    it(`deletes nothing if it is alone and restarts with a clock that is wrong by ${jumpMs} ms`, async () => {
      const cluster = await startAlone();
      await append(cluster, 'before');
      for (const offsetMs of [jumpMs, jumpMs, 0]) {
        cluster.kill('a', 'reset');
        setClock(cluster, 'a', offsetMs);
        await cluster.startAll(alone);
        await append(cluster, 'after');
        await cluster.pass(20_000);
      }
      assert.deepEqual(await read(cluster), ['before', 'after', 'after', 'after']);
    });

    it(`deletes no record before its true age if it came during a jump of ${jumpMs} ms`, async () => {
      const cluster = await startAlone();
      setClock(cluster, 'a', jumpMs);
      await append(cluster, 'during', '1m');
      await jump(cluster, 0);
      assert.deepEqual(await read(cluster), ['during']);
      await cluster.pass(40_000);
      await append(cluster, 'after', '1m');
      await cluster.pass(40_000);
      assert.equal((await read(cluster)).at(-1), 'after');
      await cluster.pass(40_000);
      assert.deepEqual(await read(cluster), []);
    });

    it(`keeps the true age of records across a jump of ${jumpMs} ms and a crash, and timestamps later ones correctly`, async () => {
      const cluster = await startAlone();
      setClock(cluster, 'a', jumpMs);
      await append(cluster, 'during', '1m');
      setClock(cluster, 'a', 0);
      const sinceMs = cluster.simulator.wallMs();
      await append(cluster, 'after', '1m');
      await cluster.pass(10_000);
      cluster.kill('a', 'reset');
      await cluster.startAll(alone);
      await append(cluster, 'last', '1m');
      await cluster.pass(20_000);
      const [, ...later] = await read(cluster, 'timeMs');
      assert.deepEqual(
        later.map((timeMs) => Math.abs(Number(timeMs) - sinceMs) < 60_000),
        [true, true],
      );
      await cluster.pass(70_000);
      assert.deepEqual(await read(cluster), []);
    });

    it(`keeps MQTT sessions and their messages from before and during a jump of ${jumpMs} ms`, async () => {
      const brokers = new SimBrokers(1, ['a'], {}, alone);
      const { cluster } = brokers;
      cluster.doubtsJumps = true;
      await brokers.startAll();
      const clients = [];
      for (const offsetMs of [0, jumpMs]) {
        setClock(cluster, 'a', offsetMs);
        const client = await connect(brokers, 'a', { clientId: `at ${offsetMs}`, filters: [`t${offsetMs}`] });
        client.drop();
        await cluster.pass(1000);
        await publish(brokers, 'a', `t${offsetMs}`, ['kept']);
        clients.push(client);
      }
      await jump(cluster, jumpMs, jumpMs, jumpMs, jumpMs, 0, 0, 0, 0);
      for (const client of clients) assert.deepEqual((await connect(brokers, 'a', client)).payloads, ['kept']);
    });
  }

  it('reports what a clock that is ahead affects, with and without a majority against it', async () => {
    const [three, two] = [await startThree(true), Object.assign(new SimCluster(1, ['a', 'b']), { doubtsJumps: true })];
    await two.startAll(alone);
    await two.pass(10_000);
    const cases = [
      [three, hourMs, /ahead of most machines.*judges age and expiry by their time.*stamps/],
      [three, yearMs, /ahead of most machines. The node stamps, plans and deletes by the earlier time$/],
      [two, yearMs, /ahead of the last time.*by the earlier time for now.*restart/],
      [await startAlone(), yearMs, /ahead of the last time.*can seem expired/],
    ] as const;
    for (const [cluster, aheadMs, text] of cases) {
      await jump(cluster, aheadMs);
      const concerns = healthOf(cluster.node('a')).listAllWarnings();
      assert.match(concerns.find(({ subject }) => subject === 'clock of node a')?.message ?? '', text);
    }
  });

  for (const offsetMs of [yearMs, -yearMs]) {
    it(`uses the time of the others if it starts ${offsetMs} ms off, and shows its own to doctor`, async () => {
      const cluster = Object.assign(new SimCluster(1, names), { doubtsJumps: true });
      setClock(cluster, 'a', offsetMs);
      await cluster.startAll(withReplication(names));
      await append(cluster, 'during');
      const [timeMs] = await read(cluster, 'timeMs');
      assert.ok(Math.abs(Number(timeMs) - cluster.simulator.wallMs()) < 60_000);
      assert.ok(Math.abs(cluster.node('a').parts.clock.wallMs() - cluster.simulator.wallMs()) < 1000);
      assert.deepEqual(listClocks(cluster), ['clock of node a']);
      const asked = cluster.node('b').rpc.client(operationsContract).condition(undefined, { node: 'a' });
      assert.ok(Math.abs((await cluster.settle(asked)).wallMs - cluster.simulator.wallMs() - offsetMs) < 1000);
    });
  }

  it('keeps older records if it trusts a clock that is behind, and that clock is then corrected', async () => {
    const cluster = await startAlone(alone, false);
    await append(cluster, 'before');
    for (const offsetMs of [-yearMs, -yearMs, 0]) {
      await jump(cluster, offsetMs);
      if (offsetMs < 0) await append(cluster, 'during');
    }
    cluster.kill('a', 'reset');
    await cluster.startAll(alone);
    await cluster.pass(20_000);
    assert.deepEqual(await read(cluster), ['before', 'during', 'during']);
  });

  it('raises no warning if it is alone and was suspended for a night', async () => {
    const cluster = await startAlone();
    await jump(cluster, 8 * hourMs);
    assert.deepEqual(listClocks(cluster), []);
  });

  it('deletes nothing if all clocks jump together', async () => {
    const cluster = await startThree(true);
    await append(cluster, 'before');
    for (const name of names) setClock(cluster, name, yearMs);
    await cluster.pass(20_000);
    assert.deepEqual([await read(cluster), listClocks(cluster).length], [['before'], 3]);
  });

  it('deletes nothing early when two machines with later clocks join', async () => {
    const cluster = Object.assign(new SimCluster(1, names), { doubtsJumps: true });
    await cluster.settle(cluster.start('a', alone));
    await append(cluster, 'before');
    setClock(cluster, 'b', 30 * dayMs);
    setClock(cluster, 'c', yearMs);
    await cluster.startAll();
    await cluster.pass(40_000);
    assert.deepEqual(await read(cluster), ['before']);
  });

  it('raises no warning after it was off for a month, and deletes old records an hour later @slow', async () => {
    const cluster = await startAlone();
    await append(cluster, 'old');
    await cluster.settle(cluster.stop('a'));
    setClock(cluster, 'a', 30 * dayMs);
    await cluster.startAll(alone);
    await append(cluster, 'new');
    assert.deepEqual([await read(cluster), listClocks(cluster)], [['old', 'new'], []]);
    await cluster.pass(probationMs + 20_000);
    assert.deepEqual(await read(cluster), ['new']);
  });

  it('keeps entries with a ttl, scheduled events and reminders across a jump of a year', async () => {
    const cluster = await startAlone();
    const node = cluster.node('a');
    const heard: unknown[] = [];
    node.bus.subscribe('/later', ({ value }) => void heard.push(value));
    const bells = await cluster.settle(
      node.objects.define('bell', {
        state: {},
        methods: {
          wind: (object) => object.setReminder('ring', { after: '50s' }),
          ring: () => void heard.push('reminder'),
        },
      }),
    );
    await cluster.settle(node.objects.get(bells, 'one').wind());
    await cluster.settle(node.shared.map('m').set('key', 1, { ttlMs: dayMs }));
    await cluster.settle(node.streams.publishAt(cluster.simulator.wallMs() + 55_000, '/later', 'event'));
    await jump(cluster, yearMs, yearMs, 0);
    assert.deepEqual([heard, await cluster.settle(node.shared.map('m').get('key'))], [['reminder', 'event'], 1]);
  });

  it('runs a schedule at its times after a suspend, and again after a jump of a year', async () => {
    const cluster = await startAlone({ ...alone, registry: true });
    const lateMs: number[] = [];
    const { parts, jobs } = cluster.node('a');
    const run = ({ id }: { readonly id: string }): void => void lateMs.push(parts.clock.wallMs() - Date.parse(id));
    await cluster.settle(jobs.define('tick', { at: '*/5 * * * * *', lateMsMax: 5000 }, run));
    const counts: number[] = [];
    for (const offsetMs of [8 * hourMs, yearMs, 8 * hourMs]) {
      await jump(cluster, offsetMs);
      counts.push(lateMs.length);
    }
    const [asleep = 0, ahead = 0, back = 0] = counts;
    assert.ok(asleep >= 3 && ahead <= asleep + 1 && back >= ahead + 3, counts.join());
    assert.ok(
      lateMs.every((oneMs) => oneMs >= 0 && oneMs <= 6000),
      lateMs.join(),
    );
  });
});

describe('a test that advances the time', function movedTime() {
  this.timeout(120_000);

  it('lets simulated nodes delete expired records immediately, alone or together', async () => {
    for (const cluster of [await startAlone(alone, false), await startThree(false)]) {
      await append(cluster, 'old');
      for (const name of cluster.running) setClock(cluster, name, 30 * dayMs);
      await cluster.pass(20_000);
      assert.deepEqual([await read(cluster), listClocks(cluster)], [[], []]);
    }
  });

  it('is trusted by a real node if it replaces Date.now', async () => {
    const node = createNode({ port: 0, seeds: [], logger: false });
    const realNow: unknown = Reflect.get(Date, 'now');
    const fakeMs = Date.now() + yearMs;
    await node.start();
    try {
      Date.now = () => fakeMs;
      assert.deepEqual([node.parts.clock.wallMs(), cautiousMs(node.parts.clock)], [fakeMs, fakeMs]);
    } finally {
      Reflect.set(Date, 'now', realNow);
      await node.stop();
    }
  });
});
