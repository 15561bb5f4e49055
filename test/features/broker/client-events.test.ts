import assert from 'node:assert/strict';
import type { EventBus } from '../../../src/cluster/bus/event-bus.ts';
import { readField } from '../../../src/base/errors.ts';
import { join, put, startBrokers as startWithDevices } from '../devices/network/listeners/fleet-site.ts';
import { Site } from '../devices/network/listeners/site.ts';
import { BrokerFixture, leave, message } from './broker-fixture.ts';
import { connect, startBrokers } from './cluster-fixture.ts';

function watchReasons(bus: Pick<EventBus, 'subscribe'>): readonly unknown[] {
  const reasons: unknown[] = [];
  bus.subscribe('/mqtt-client/*/offline', ({ value }) => void reasons.push(readField(value, 'reason')));
  return reasons;
}

describe('the reason of the offline event', () => {
  const causes: Record<string, (fixture: BrokerFixture) => Promise<unknown>> = {
    'another connection has its client id': (fixture) => fixture.connect('c').then(() => fixture.connect('c')),
    'it sent nothing for too long': async (fixture) => (await fixture.connect('c', { keepalive: 1 })).turn(2000),
    'the connection was lost': async (fixture) => leave(await fixture.connect('c')),
    'a packet is too large': async (fixture) => (await fixture.connect('c')).say(message('a', 'x'.repeat(2000), 0)),
    'its login has expired': async (fixture) => (await fixture.connect('c')).turn(6000),
    'the topic of a message has a wildcard': async (fixture) => (await fixture.connect('c')).say(message('a/+', '', 0)),
  };
  for (const [reason, cause] of Object.entries(causes)) {
    it(`is: ${reason}`, async () => {
      const fixture: BrokerFixture = new BrokerFixture({
        packetBytesMax: 1000,
        authenticate: () => ({ kind: 'admitted', untilMs: fixture.simulator.wallMs() + 5000 }),
      });
      const reasons = watchReasons(fixture.bus);
      await cause(await fixture.start());
      assert.deepEqual(reasons, [reason]);
    });
  }

  it('is: another client has taken its device over', async () => {
    const site = await Site.open();
    await startWithDevices(site, { insecure: true });
    await put(site, 'p/d');
    const reasons = watchReasons(site.node('a').bus);
    await join(site, undefined, ['p/d/command/+']);
    await join(site, undefined, ['p/d/command/+']);
    assert.deepEqual(reasons, ['another client has taken device p/d over']);
  });

  it('is: its node was lost', async () => {
    const brokers = await startBrokers();
    const reasons = watchReasons(brokers.cluster.node('b').bus);
    await connect(brokers, 'a', { clientId: 'c', clean: true });
    brokers.cluster.kill('a', 'reset');
    await brokers.cluster.until(() => reasons.length > 0);
    assert.deepEqual(reasons, ['its node was lost']);
  });
});
