import assert from 'node:assert/strict';
import { type BrokerAuthenticate, badCredentials, nextLogin } from '../../../src/features/broker/access.ts';
import { ClientGate } from '../../../src/features/broker/access/client-gate.ts';
import { createBrokerCounters } from '../../../src/features/broker/broker-counters.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import { readinessOf } from '../../../src/host/readiness.ts';
import { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';

const fail = (): never => {
  throw new Error('the status 500');
};

describe('an MQTT login that keeps failing', () => {
  let brokers: SimBrokers;
  let login: BrokerAuthenticate;

  beforeEach(async () => {
    login = fail;
    brokers = new SimBrokers(1, ['a']);
    brokers.openLogins = () => [
      ({ clientId }) => (clientId === 'local' ? { kind: 'admitted' } : nextLogin),
      (attempt) => login(attempt),
    ];
    await brokers.startAll();
  });

  /** Lets each client try to connect, and returns the findings of the health check `broker`. */
  async function connect(...clientIds: string[]): Promise<string> {
    const { cluster } = brokers;
    for (const clientId of clientIds) {
      new SimMqttClient(cluster, { clientId }).connect('a');
      await cluster.pass(100);
    }
    const findings = healthOf(cluster.node('a')).findings();
    return findings.flatMap(({ check, kind, message }) => (check === 'broker' ? `${kind}: ${message}` : [])).join();
  }

  it('is reported with its error until it decides again, and leaves the node ready', async () => {
    assert.equal(await connect('x', 'y'), '');
    assert.match(await connect('z'), /^stopped: .*the status 500/);
    assert.match(await connect('local'), /the status 500/);
    assert.deepEqual(readinessOf(brokers.cluster.node('a')), { isReady: true });
    login = () => badCredentials;
    assert.equal(await connect('x'), '');
  });

  it('is forgotten when no client has tried it for some minutes', async () => {
    assert.notEqual(await connect('x', 'y', 'z'), '');
    await brokers.cluster.pass(180_000);
    assert.equal(await connect(), '');
    assert.equal(await connect('x'), '');
  });

  it('is reported for any listener, for a hook that refuses as unavailable, and for enhanced authentication', async () => {
    const { clock, logger } = brokers.cluster.node('a').parts;
    const shared = { clock, logger, counters: createBrokerCounters() };
    const hook: BrokerAuthenticate = () => ({ kind: 'refused', reason: 'unavailable' });
    const sibling = new ClientGate(shared);
    const authMethods = { scram: fail };
    const gate = new ClientGate({ ...shared, sibling, logins: [hook], hooks: new Set([hook]), authMethods });
    const attempt = { clientId: 'x', user: undefined, password: undefined, remote: 'x:1', certificate: undefined };
    for (let count = 0; count < 3; count += 1) {
      await gate.authenticate(attempt);
      await gate.beginExchange('scram', attempt)?.(undefined);
    }
    const messages = sibling.failingLogins.findWarnings().map(({ message }) => message);
    assert.match(messages.join(), /unavailable.*the status 500/);
  });
});
