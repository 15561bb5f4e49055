import assert from 'node:assert/strict';
import { connect, startBrokers } from '../../../features/broker/cluster-fixture.ts';

describe('a simulated MQTT client', () => {
  it('keeps the order of its messages when it publishes while it waits for its CONNACK', async () => {
    const brokers = await startBrokers();
    const { cluster } = brokers;
    const reader = await connect(brokers, 'a', { clientId: 'reader', filters: ['n'] });
    const writer = await connect(brokers, 'a', { clientId: 'writer' });
    const sent: string[] = [];
    writer.drop();
    writer.connect('b');
    while (writer.state === 'connecting') {
      const payload = String(sent.length);
      sent.push(payload);
      writer.publish('n', payload, 2);
      await cluster.pass(0.25);
    }
    await cluster.until(() => reader.messages.length >= sent.length);
    assert.ok(sent.length > 1);
    assert.deepEqual(reader.payloads, sent);
  });
});
