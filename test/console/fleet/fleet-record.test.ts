import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { defineService } from '../../../src/cluster/rpc/contract.ts';
import { serveConsole } from '../../../src/console/console-service.ts';
import type { FleetFigures } from '../../../src/console/fleet/fleet-figures.ts';
import { every } from '../../../src/base/time/every.ts';
import type { NodeOptions } from '../../../src/index.ts';
import { ProcessMetrics } from '../../../src/io/metrics/process-metrics.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const minuteMs = 60_000;

describe('the recorded fleet history @slow', function record() {
  this.timeout(120_000);
  let cluster: SimCluster;
  const open = async (name: string, options: NodeOptions = {}): Promise<unknown> =>
    serveConsole(await cluster.settle(cluster.start(name, options)));
  const day = (name: string): Promise<readonly FleetFigures[]> =>
    cluster.settle(serveConsole(cluster.node(name)).fleet.readDay());
  /** Goes on until some seconds after the next full minute. */
  const passMinutes = (count: number, laterMs = 8000): Promise<void> =>
    cluster.pass(count * minuteMs - (cluster.node('a').parts.clock.wallMs() % minuteMs) + laterMs);

  /** A node whose metrics say that it has these devices, each of which reports once a second. */
  async function startGateway(name: string, devices: number): Promise<void> {
    const { rpc, parts } = await cluster.settle(cluster.start(name, { metrics: new ProcessMetrics() }));
    rpc.register(defineService('scalebus.mqtt', { version: '1.0.0', methods: {} }), {});
    parts.metrics.gauge('scalebus_gateway_devices', '').set(devices);
    const reports = parts.metrics.counter('scalebus_gateway_events_total', '', { event: 'published' });
    every(parts.clock, 1000, () => reports.add(devices));
  }

  beforeEach(() => {
    cluster = new SimCluster(1, ['a', 'b', 'c', 'd', 'g', 'h']);
  });

  it('shows a gap for an unresponsive node, keeps its past data, and has no spike when it restarts', async () => {
    await open('a');
    await startGateway('g', 10);
    await startGateway('h', 5);
    await passMinutes(3, -500);
    cluster.kill('h', 'silent');
    await passMinutes(2);
    await startGateway('h', 7);
    await passMinutes(2);
    const minutes = await day('a');
    assert.deepEqual(
      minutes.map(({ devices }) => devices),
      [15, 15, undefined, 10, 17, 17],
    );
    assert.deepEqual(
      minutes.map(({ reports }) => reports && Math.round(reports)),
      [undefined, 15, undefined, 10, 16, 17],
    );
  });

  it('survives a restart with a data directory, with a gap for the downtime', async () => {
    await open('a', { data: '/data' });
    await startGateway('g', 10);
    await passMinutes(2);
    const before = await day('a');
    await cluster.settle(cluster.stop('a'));
    await cluster.pass(2 * minuteMs);
    await open('a', { data: '/data' });
    assert.deepEqual(await day('a'), before);
    await passMinutes(1);
    const [, second, third] = await day('a');
    assert.equal((third?.atMs ?? 0) - (second?.atMs ?? 0), 3 * minuteMs);
  });

  it('loses at most ten minutes when the process is killed', async () => {
    await open('a', { data: '/data' });
    await passMinutes(12);
    const before = await day('a');
    cluster.kill('a', 'reset');
    await open('a', { data: '/data' });
    const after = await day('a');
    assert.ok(after.length >= 2);
    assert.deepEqual(after, before.slice(0, after.length));
  });

  it('is stored by three consoles, and is sent to one that restarts without a data directory', async () => {
    for (const name of ['a', 'b', 'c', 'd']) await open(name);
    await startGateway('g', 10);
    const invoke = mock.method(cluster.node('d').rpc, 'invoke');
    await passMinutes(2);
    assert.equal(invoke.mock.callCount(), 0);
    const before = await day('d');
    assert.equal(before.length, 2);
    await cluster.settle(cluster.stop('a'));
    await open('a');
    await passMinutes(1);
    for (const name of ['b', 'c', 'd']) cluster.kill(name, 'reset');
    assert.deepEqual((await day('a')).slice(0, 2), before);
  });

  it('queries only nodes that contribute data, and shares one query between all viewers', async () => {
    await open('a');
    await cluster.settle(cluster.start('b'));
    const invoke = mock.method(cluster.node('a').rpc, 'invoke');
    await passMinutes(2);
    assert.deepEqual([invoke.mock.callCount(), await day('a')], [0, []]);
    await startGateway('g', 10);
    await cluster.pass(2000);
    const { fleet } = serveConsole(cluster.node('a'));
    const answers = await cluster.settle(Promise.all([fleet.readCurrent(), fleet.readCurrent()]));
    assert.deepEqual([invoke.mock.callCount(), answers.map(({ devices }) => devices)], [1, [10, 10]]);
  });
});
