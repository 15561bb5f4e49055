import assert from 'node:assert/strict';
import { call, defineService } from '../../../src/cluster/rpc/contract.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const names = ['hub', 'pi'];
const echo = defineService('echo', { version: '1.0.0', methods: { echo: call<string, string>() } });
const byList = { nodes: names.map((name) => ({ name, address: `${name}:7700` })) };

describe('a node that restarts with its clock set back', function earlierClock() {
  this.timeout(120_000);

  it('serves calls and receives events again in a cluster with a static member list', async () => {
    const cluster = new SimCluster(1, names);
    await cluster.settle(cluster.start('hub', byList), 20_000);
    await assertServes(cluster, byList, 5000);
    cluster.kill('pi', 'reset');
    await cluster.pass(2000);
    cluster.network.machine('pi').loop.setWallClock(-60_000);
    await assertServes(cluster, byList, 5000);
    cluster.kill('pi', 'silent');
    await cluster.pass(30_000);
    cluster.network.machine('pi').loop.setWallClock(-40 * 365 * 86_400_000);
    await assertServes(cluster, byList, 5000);
  });

  it('rejoins with gossip, even if it reaches the others only after its start', async () => {
    const cluster = new SimCluster(2, names);
    await cluster.settle(cluster.start('hub'), 20_000);
    await assertServes(cluster, {}, 5000);
    cluster.kill('pi', 'reset');
    cluster.network.faults.isolate('pi');
    cluster.network.machine('pi').loop.setWallClock(-60_000);
    const pi = await cluster.settle(cluster.start('pi'), 20_000);
    assert.equal(pi.members().length, 1);
    cluster.network.faults.heal();
    await assertKnown(cluster, 30_000);
  });

  it('rejoins with gossip after the others have forgotten it @slow', async () => {
    const cluster = new SimCluster(3, names);
    await cluster.settle(cluster.start('hub'), 20_000);
    await assertServes(cluster, {}, 5000);
    cluster.kill('pi', 'reset');
    await cluster.pass(2 * 3_600_000);
    cluster.network.machine('pi').loop.setWallClock(-3 * 3_600_000);
    await assertServes(cluster, {}, 5000);
  });
});

/** Starts `pi`, and checks that `hub` can call its service and that it gets events of `hub`. */
async function assertServes(cluster: SimCluster, options: NodeOptions, withinMs: number): Promise<void> {
  await cluster.settle(cluster.start('pi', options), 20_000);
  await assertKnown(cluster, withinMs);
}

async function assertKnown(cluster: SimCluster, withinMs: number): Promise<void> {
  const [hub, pi] = [cluster.node('hub'), cluster.node('pi')];
  pi.rpc.register(echo, { echo: (text) => text });
  const got: unknown[] = [];
  pi.bus.subscribe('/tick', ({ value }) => void got.push(value));
  const isKnown = (): boolean =>
    hub.rpc.instances(echo).some(({ epoch }) => epoch === pi.epoch) && hub.bus.publish('/tick', 1).nodes === 1;
  assert.ok(await cluster.simulator.runUntil(isKnown, withinMs), `hub knows pi within ${withinMs} ms`);
  assert.equal(await cluster.settle(hub.rpc.client(echo).echo('hi'), 2000), 'hi');
  assert.ok(await cluster.simulator.runUntil(() => got.length > 0, 2000), 'pi gets events');
}
