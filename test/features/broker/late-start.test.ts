import assert from 'node:assert/strict';
import { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import { withReplication } from '../../../src/testing/sim-cluster.ts';

describe('a broker with replication that admits no client yet', () => {
  it('recommends a second broker only while there is none', async () => {
    const names = ['a', 'b', 'c', 'd', 'e'];
    const brokers = new SimBrokers(1, names, {}, withReplication(names));
    const readRemedy = (): string => {
      const concerns = healthOf(brokers.cluster.node('a')).listRaisedWarnings();
      return concerns.find(({ subject }) => subject === 'MQTT broker')?.remedy ?? '';
    };
    await brokers.open(['a']);
    assert.match(readRemedy(), /start a second node/);
    await brokers.open(['b']);
    assert.match(readRemedy(), /^2 nodes run a broker.*voters/);
    await brokers.open(['c', 'd', 'e']);
    await brokers.cluster.until(() => readRemedy() === '');
  });
});
