import assert from 'node:assert/strict';
import { call, defineService } from '../../../src/index.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';
import { BusyMachine } from './busy-machine.ts';
import { findLeader, names, watchLosses } from './survivors.ts';

const work = defineService('work', { version: '1.0.0', methods: { run: call<number, number>() } });
const callMs = 20;
/** Calls that a node can take in a second. */
const capacity = 1000 / callMs;

describe('three nodes with ten times the calls that they can handle', function () {
  this.timeout(360_000);

  it('keep responding while the leader of the registry is killed, and recover when the load falls @slow', async () => {
    const cluster = new SimCluster(1, [...names, 'caller']);
    const starts = names.map(async (name) => {
      const machine = new BusyMachine(cluster, name);
      const node = await cluster.start(name, withReplication(names));
      node.rpc.register(work, {
        run: (input) => {
          machine.spend(callMs);
          return input;
        },
      });
    });
    await cluster.settle(Promise.all(starts));
    const client = (await cluster.settle(cluster.start('caller'))).rpc.client(work);
    const findLosses = await watchLosses(cluster);
    const leader = await findLeader(cluster);
    let answered = 0;
    let failed = 0;
    /** Sends `load` times the capacity. Returns the share of the capacity that was answered meanwhile. */
    const send = async (load: number, seconds: number): Promise<number> => {
      const before = answered;
      const perSecond = capacity * (cluster.running.length - 1);
      for (let step = 0; step < seconds * 10; step += 1) {
        for (let index = 0; index < (load * perSecond) / 10; index += 1) {
          client.run(index).then(
            () => (answered += 1),
            () => (failed += 1),
          );
        }
        await cluster.pass(100);
      }
      return (answered - before) / seconds / perSecond;
    };
    const shares = [await send(10, 10)];
    cluster.kill(leader, 'silent');
    shares.push(await send(10, 10), await send(10, 10), await send(10, 10));
    assert.deepEqual(findLosses(leader), []);
    assert.ok(
      shares.every((share) => share >= 0.7),
      `${shares.join(', ')} of the capacity`,
    );
    await send(0.5, 15);
    failed = 0;
    assert.ok((await send(0.5, 3)) >= 0.45);
    assert.equal(failed, 0);
    assert.deepEqual(findLosses(leader), []);
  });
});
