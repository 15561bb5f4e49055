import assert from 'node:assert/strict';
import { sleep } from '../../../src/base/time/waiting.ts';
import type { BrokerDevices } from '../../../src/features/broker/devices/device-view.ts';
import { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import type { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import type { MessageOutcome } from '../../../src/features/devices/api/device.ts';
import { withReplication } from '../../../src/testing/sim-cluster.ts';
import { connect, nodes, startBrokers } from './cluster-fixture.ts';

interface SlowGateway extends Pick<BrokerDevices, 'acknowledgeTimeoutMs'> {
  readonly afterMs: number;
  readonly outcome: MessageOutcome;
  readonly isChecking?: boolean;
}

/** Brokers whose gateways give each message the same outcome. */
async function startSlow(names: readonly string[], gateway: SlowGateway): Promise<SimBrokers> {
  const brokers = new SimBrokers(1, names, {}, names.length > 1 ? withReplication(names) : { data: 'data' });
  brokers.openDevices = async ({ parts }) => ({
    acknowledgeTimeoutMs: gateway.acknowledgeTimeoutMs,
    accept: (client) =>
      client.listen({
        onMessage: () => sleep(parts.clock, gateway.afterMs).then(() => gateway.outcome),
        onSubscribe: () => 'granted',
        onUnsubscribe: () => undefined,
        onClosed: () => undefined,
        isChecking: () => gateway.isChecking === true,
      }),
    findCommandFilter: () => undefined,
    reportUnreceived: () => undefined,
  });
  return brokers.startAll();
}

/** A client of the node `a`, which has just lost the others. So no slot of the sessions answers. */
async function connectAlone(brokers: SimBrokers): Promise<SimMqttClient> {
  const { cluster } = brokers;
  const client = await connect(brokers, 'a', { clientId: 'p', clean: true, keepalive: 0 });
  for (const name of ['b', 'c']) cluster.kill(name, 'reset');
  await cluster.until(() => cluster.node('a').members().length === 1);
  return client;
}

/** Seconds until the connection ends without the acknowledgement of a new message. */
async function countSeconds(
  { cluster }: SimBrokers,
  client: SimMqttClient,
  flags = { retain: false },
): Promise<number> {
  const sentAt = cluster.simulator.now();
  client.publish('t', 'x', 1, flags);
  await cluster.until(() => client.state === 'away', 120_000);
  assert.deepEqual([client.openCount, client.lastDisconnect?.reasonCode], [1, 0x89]);
  return Math.round((cluster.simulator.now() - sentAt) / 1000);
}

describe('the wait for the acknowledgement of an MQTT message', () => {
  it('times out after 7 s without a majority, although the stream and the sessions could wait longer', async () => {
    const brokers = await startBrokers({}, withReplication(nodes));
    await brokers.cluster.settle(brokers.cluster.node('a').streams.define('all', { topics: ['/mqtt/t'] }));
    assert.equal(await countSeconds(brokers, await connectAlone(brokers)), 7);
  });

  it('ends when the gateway times out, even if the sessions are unreachable too', async () => {
    const brokers = await startSlow(nodes, { afterMs: 4000, outcome: 'retry' });
    assert.equal(await countSeconds(brokers, await connectAlone(brokers)), 4);
  });

  it('times out after a minute, even if each step stays within its own timeout', async () => {
    const brokers = await startSlow(['a'], { afterMs: 29_000, outcome: 'taken', isChecking: true });
    const client = await connect(brokers, 'a', { clientId: 'p', clean: true, keepalive: 0 });
    brokers.cluster.disk('a').hang();
    assert.equal(await countSeconds(brokers, client, { retain: true }), 60);
  });

  it('allows a full minute for each message of a connection that always has one pending', async () => {
    const brokers = await startSlow(['a'], { afterMs: 55_000, outcome: 'taken' });
    const client = await connect(brokers, 'a', { clientId: 'p', clean: true, keepalive: 0 });
    for (const payload of ['1', '2', '3']) {
      client.publish('t', payload, 1);
      await brokers.cluster.pass(50_000);
    }
    await brokers.cluster.pass(70_000);
    assert.deepEqual([client.state, client.acknowledged.size], ['connected', 3]);
  });

  it('can be extended with acknowledgeTimeout', async () => {
    const brokers = await startSlow(['a'], { afterMs: 200_000, outcome: 'taken', acknowledgeTimeoutMs: 90_000 });
    const client = await connect(brokers, 'a', { clientId: 'p', clean: true, keepalive: 0 });
    assert.equal(await countSeconds(brokers, client), 90);
  });
});
