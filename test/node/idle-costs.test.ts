import assert from 'node:assert/strict';
import { SimBrokers } from '../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../testing/scenarios/broker/sim-mqtt-client.ts';
import { ProcessMetrics } from '../../src/io/metrics/process-metrics.ts';
import { type SimCluster, withReplication } from '../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];
const plant = `
kind: rule
name: hot
from: /mqtt/report/{device}
each: device
alarm: { raise: value > 80 }
---
kind: stream
name: reports
topics: [/mqtt/report/*]
`;
const seconds = 20;

async function startPlant(): Promise<SimCluster> {
  const brokers = new SimBrokers(1, names, {}, withReplication(names));
  const { cluster } = brokers;
  await brokers.start(names, '', { metrics: new ProcessMetrics() });
  const { resources } = cluster.node('a');
  const { revision } = await cluster.settle(resources.apply([{ file: 'plant.yaml', text: plant }]));
  await cluster.settle(resources.wait(revision));
  for (const name of names) new SimMqttClient(cluster, { clientId: name }).connect(name);
  // The start is over when the rule has read the present state for the last time, after 30 s.
  await cluster.pass(45_000);
  return cluster;
}

/** Counts the timers that fire from now on, by the file that has set them. */
function watchTimers(cluster: SimCluster): Map<string, number> {
  const fired = new Map<string, number>();
  for (const name of names) {
    const { clock } = cluster.network.machine(name);
    const setTimer = clock.setTimer.bind(clock);
    const watched: typeof setTimer = (at, fire) => {
      const origin = /\/src\/(\S+?\.ts)/.exec(new Error('origin').stack ?? '')?.[1] ?? 'unknown';
      return setTimer(at, () => {
        fired.set(origin, (fired.get(origin) ?? 0) + 1);
        fire();
      });
    };
    Object.assign(clock, { setTimer: watched });
  }
  return fired;
}

function count(cluster: SimCluster): readonly number[] {
  const { pieces, datagrams } = cluster.network.faults.counts;
  const disks = names.map((name) => cluster.disk(name).counts);
  return [pieces, datagrams, disks.reduce((sum, { writes, syncs }) => sum + writes + syncs, 0)];
}

describe('an idle node of three with replication, a broker, a rule and a stream', function () {
  this.timeout(120_000);

  it('wakes and sends only a few times per second, and barely touches its disk @slow', async () => {
    const cluster = await startPlant();
    const fired = watchTimers(cluster);
    const before = count(cluster);
    await cluster.pass(seconds * 1000);
    const perSecond = (total: number): number => total / seconds / names.length;
    const [writes = NaN, datagrams = NaN, diskCalls = NaN] = count(cluster).map((now, at) =>
      perSecond(now - (before[at] ?? 0)),
    );
    const timers = perSecond([...fired.values()].reduce((sum, one) => sum + one));
    const text = JSON.stringify({ timers, writes, datagrams, diskCalls, origins: Object.fromEntries(fired) });
    // There are 8.1 timers and 19.5 writes.
    assert.ok(timers < 9 && writes < 21 && datagrams < 2.5 && diskCalls < 0.2, text);
  });
});
