import assert from 'node:assert/strict';
import { after } from '../../../../src/base/clock.ts';
import { sleep } from '../../../../src/base/time/waiting.ts';
import { SimBrokers } from '../../../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../../../testing/scenarios/broker/sim-mqtt-client.ts';
import { withReplication } from '../../../../src/testing/sim-cluster.ts';
import { nodes } from '../cluster-fixture.ts';

/** Each node checks one password at a time, beside its event loop. */
const passwordMs = 50;
const capacity = 1000 / passwordMs;

function startBrokers(): Promise<SimBrokers> {
  const brokers = new SimBrokers(1, nodes, {}, withReplication(nodes));
  for (const name of nodes) brokers.cluster.network.machine(name, { eventCostMs: 0.1 });
  brokers.openLogins = ({ parts: { clock } }) => {
    let freeMs = 0;
    return [
      async () => {
        freeMs = Math.max(freeMs, clock.now()) + passwordMs;
        await sleep(clock, freeMs - clock.now());
        return { kind: 'admitted' };
      },
    ];
  };
  return brokers.startAll();
}

describe('three brokers with ten times the logins that they can handle', function () {
  this.timeout(360_000);

  it('keep admitting clients while a node is killed, drop none, and recover when the load falls @slow', async () => {
    const { cluster } = await startBrokers();
    const { simulator } = cluster;
    const admitted: SimMqttClient[] = [];
    let count = 0;
    const connect = (node: string): SimMqttClient => {
      const client = new SimMqttClient(cluster, {
        clientId: `d${(count += 1)}`,
        onAdmitted: (one) => admitted.push(one),
      });
      client.connect(node);
      simulator.setTimer(after(simulator.now(), 10_000), () => client.state === 'connecting' && client.drop());
      return client;
    };
    /** Returns the share of the capacity that has admitted clients. */
    const overload = async (seconds: number): Promise<number> => {
      const before = admitted.length;
      for (let step = 0; step < seconds * capacity * 10; step += 1) {
        for (const node of cluster.running) connect(node);
        await cluster.pass(passwordMs / 10);
      }
      return (admitted.length - before) / seconds / capacity / cluster.running.length;
    };
    const shares = [await overload(15)];
    cluster.kill('c', 'reset');
    await overload(10);
    shares.push(await overload(10));
    assert.ok(
      shares.every((share) => share >= 0.9),
      `${shares.join(' and ')} of the capacity`,
    );
    await cluster.pass(12_000);
    const late = connect('a');
    await cluster.pass(200);
    assert.equal(late.state, 'connected');
    assert.equal(admitted.filter(({ node, state }) => node !== 'c' && state !== 'connected').length, 0);
  });
});
