import assert from 'node:assert/strict';
import { createMqttBroker } from '../../../src/features/broker/mqtt-broker.ts';
import { invokeOnNode } from '../../../src/host/operations-service/operations-contract.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { checkMayAcknowledge } from '../../../src/state/sinks/api/missing-replication.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';
import { readinessOf } from '../../../src/host/readiness.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import { createGateway } from '../../../src/features/devices/api/gateway.ts';
import { settleLoading } from '../../settle-loading.ts';

const names = ['a', 'b', 'c'];
const alone: NodeOptions = { copies: 1, registry: true };

describe('a growing cluster', () => {
  let cluster: SimCluster;

  async function restart(name: string, options: NodeOptions = {}): Promise<void> {
    if (cluster.running.includes(name)) await cluster.settle(cluster.stop(name));
    await cluster.settle(cluster.start(name, { data: '/data', ...options }));
  }

  function listFindings(): readonly string[] {
    const findings = healthOf(cluster.node('b')).findings();
    return findings
      .filter(({ subject }) => subject === 'option copies of b')
      .map(({ check, kind }) => `${check} ${kind}`);
  }

  beforeEach(() => void (cluster = new SimCluster(1, names)));

  it('runs no broker on a new node that is missing the option `copies`, also after it restarts alone', async () => {
    await restart('a', alone);
    await restart('b');
    await cluster.settle(cluster.stop('a'));
    await restart('b');
    const broker = createMqttBroker(cluster.node('b'), { listen: '127.0.0.1:0' });
    await assert.rejects(settleLoading(cluster.simulator, broker.start()), /takes no clients, .* same value of copies/);
    await restart('b', { copies: 3 });
    assert.doesNotThrow(() => checkMayAcknowledge(cluster.node('b')));
  });

  it('makes such a node unready if it finds the cluster only after its start', async () => {
    await restart('a', alone);
    cluster.network.faults.cut('a', 'b');
    cluster.network.faults.cut('b', 'a');
    await restart('b');
    checkMayAcknowledge(cluster.node('b'));
    cluster.network.faults.heal();
    await cluster.until(() => JSON.stringify(readinessOf(cluster.node('b'))).includes('same value of copies'));
    assert.throws(() => checkMayAcknowledge(cluster.node('b')), /takes no clients/);
  });

  it('stops the gateway of a node that has always been alone, also after a restart', async () => {
    await restart('b');
    await restart('b');
    let isOpen = false;
    const component = {
      kind: 'test',
      local: { host: 'b', port: 1 },
      start: async () => void (isOpen = true),
      stop: async () => void (isOpen = false),
    };
    await settleLoading(cluster.simulator, createGateway(cluster.node('b'), { component }).start());
    assert.ok(isOpen);
    await restart('a', alone);
    await cluster.until(() => !isOpen);
    assert.deepEqual(listFindings(), ['replicas stopped']);
  });

  it('treats a data directory as new after a failed join', async () => {
    await assert.rejects(restart('b', { joinRequired: true, joinTimeoutMs: 1000 }));
    await restart('a', alone);
    await restart('b');
    assert.throws(() => checkMayAcknowledge(cluster.node('b')), /takes no clients/);
  });

  it('only raises a notice on a node without a data directory', async () => {
    await restart('a', alone);
    await cluster.settle(cluster.start('b'));
    checkMayAcknowledge(cluster.node('b'));
    assert.deepEqual(listFindings(), ['replicas notice']);
  });

  it('lets an older member restart without the option while that is being turned on', async () => {
    await restart('a', { registry: true });
    await restart('b');
    await restart('a', alone);
    await restart('b');
    assert.doesNotThrow(() => checkMayAcknowledge(cluster.node('b')));
    assert.ok(
      healthOf(cluster.node('b'))
        .listAllWarnings()
        .some(({ subject }) => subject === 'option copies of b'),
    );
  });

  it('moves its only voter to the address in the new voter list @slow', async () => {
    await restart('a', { ...alone, port: 7800 });
    await cluster.settle(cluster.node('a').registry.put('/color', 'red'));
    for (const name of names) await restart(name, withReplication(names));
    for (const name of ['b', 'c']) {
      await cluster.settle(invokeOnNode(cluster.node('a').rpc, { node: 'a', timeoutMs: 30_000 }, 'addVoter', name));
    }
    await cluster.settle(cluster.stop('b'));
    assert.equal((await cluster.settle(cluster.node('c').registry.get('/color')))?.value, 'red');
  });
});
