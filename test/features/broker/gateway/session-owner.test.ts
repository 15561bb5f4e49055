import assert from 'node:assert/strict';
import { silentLogger } from '../../../../src/base/logger.js';
import { DeviceSessions } from '../../../../src/features/broker/gateway/device-sessions.js';
import { createMqttCounters } from '../../../../src/features/broker/gateway/mqtt-counters.js';
import type { DeviceClient } from '../../../../src/features/devices/api/device.js';
import type { SessionGrant, SessionRequest } from '../../../../src/features/devices/api/session-owner.js';
import { checkSessionOwner } from '../../../../src/testing/conformance/session-owner.js';
import { simulatedWaiter } from '../../../../src/testing/conformance/suite.js';
import { Simulator } from '../../../../src/testing/simulator.js';
import { connectPacket, MqttFixture, type RawClient, RecordingOwner } from './mqtt-fixture.js';

/** An owner that answers when the test says so. */
class LaterOwner {
  readonly requests: SessionRequest[] = [];
  onConnect(request: SessionRequest): void {
    this.requests.push(request);
  }
}

checkSessionOwner({ describe, it }, 'the device gateway', () => {
  const simulator = new Simulator({ seed: 1 });
  const { random } = simulator;
  const accept = (client: DeviceClient): void => new RecordingOwner().take(client);
  const deps = { authenticate: undefined, random, logger: silentLogger, counters: createMqttCounters(), accept };
  return { ...simulatedWaiter(simulator), owner: new DeviceSessions(deps) };
});

describe('the owner of MQTT sessions', () => {
  const grant: SessionGrant = {
    clientId: 'c1',
    allows: () => true,
    features: { retain: true, sharedSubscriptions: true },
  };

  it('decides before CONNACK, as late as it needs', async () => {
    const { owner, fixture } = await serving();
    const client = await fixture.dial();
    const will = { topic: 'will', payload: 'w', qos: 1, retain: true, properties: { willDelayInterval: 30 } } as const;
    const properties = { sessionExpiryInterval: 60 };
    client.send(connectPacket({ clientId: 'c1', protocolVersion: 5, clean: false, properties, will }));
    client.send({ cmd: 'publish', topic: 'a', payload: 'x', qos: 0, dup: false, retain: true });
    await client.turn(3000);
    assert.deepEqual(client.take(), []);
    const [request] = owner.requests;
    assert.ok(request !== undefined);
    assert.deepEqual(
      [request.clientId, request.version, request.cleanStart, request.sessionExpiryMs, request.will?.delayMs],
      ['c1', 5, false, 60_000, 30_000],
    );
    take(fixture, request.accept({ ...grant, sessionPresent: true, sessionExpiryMs: 60_000, ownsWill: true }));
    await client.turn();
    const [connack] = client.packets;
    assert.ok(connack?.cmd === 'connack');
    const { sessionExpiryInterval, retainAvailable, sharedSubscriptionAvailable } = connack.properties ?? {};
    assert.deepEqual(
      [connack.sessionPresent, sessionExpiryInterval, retainAvailable, sharedSubscriptionAvailable],
      [true, 60, true, true],
    );
    assert.deepEqual([fixture.owner.messages[0]?.topic, fixture.owner.messages[0]?.retain], ['a', true]);
    // A second answer changes nothing.
    assert.equal(request.accept(grant), undefined);
    request.refuse({ reason: 'busy' });
    client.connection.destroy();
    await client.turn();
    assert.deepEqual(fixture.owner.takeLog(), ['c1 in', 'c1 says a', 'c1 lost'], 'the owner has the will');
  });

  it('gets shared subscriptions if it offers them, and sends to them', async () => {
    const { owner, fixture } = await serving();
    const client = await connect(fixture);
    const admitted = owner.requests[0]?.accept(grant);
    take(fixture, admitted);
    await client.turn();
    client.take();
    const subscriptions = [{ topic: '$share/group/a/+', qos: 1 } as const];
    assert.deepEqual(await client.say({ cmd: 'subscribe', messageId: 1, subscriptions }), ['suback 1']);
    const sent = admitted?.send({ topic: 'a/b', payload: Uint8Array.of(0x78), qos: 0, headers: {} });
    await client.turn();
    await sent;
    assert.deepEqual(client.take(), ['publish a/b q0 x']);
  });

  it('refuses with a reason, and can name another server', async () => {
    const { owner, fixture } = await serving();
    for (const [reason, code] of [
      ['not-authorized', 0x87],
      ['use-another-server', 0x9c],
    ] as const) {
      const client = await connect(fixture);
      owner.requests.pop()?.refuse({ reason, serverReference: 'n2:1883' });
      await client.turn();
      const [connack] = client.packets;
      assert.ok(connack?.cmd === 'connack' && client.closed);
      assert.deepEqual([connack.reasonCode, connack.properties?.serverReference], [code, 'n2:1883']);
    }
  });

  it('learns that a client has gone while it was deciding', async () => {
    const { owner, fixture } = await serving();
    const client = await connect(fixture);
    const [request] = owner.requests;
    assert.equal(request?.cancel.cancelled, false);
    client.connection.destroy();
    await client.turn();
    assert.equal(request.cancel.cancelled, true);
    assert.equal(request.accept(grant), undefined);
    assert.equal(fixture.server.counters.clients, 0);
    const late = await connect(fixture);
    await late.turn(10_000);
    assert.deepEqual([late.closed, owner.requests[1]?.cancel.cancelled], [true, true]);
  });

  it('that throws closes the connection without a CONNACK', async () => {
    const fixture = new MqttFixture();
    const fail = (): never => {
      throw new Error('the session store is down');
    };
    await fixture.simulator.settle(fixture.server.serve({ onConnect: fail }), 1000);
    const client = await connect(fixture);
    assert.deepEqual([client.take(), client.closed], [[], true]);
  });
});

async function serving(): Promise<{ owner: LaterOwner; fixture: MqttFixture }> {
  const owner = new LaterOwner();
  const fixture = new MqttFixture();
  await fixture.simulator.settle(fixture.server.serve(owner), 1000);
  return { owner, fixture };
}

function connect(fixture: MqttFixture): Promise<RawClient> {
  return fixture.connect({ clientId: 'c1', protocolVersion: 5 });
}

function take(fixture: MqttFixture, client: DeviceClient | undefined): void {
  assert.ok(client !== undefined);
  fixture.owner.take(client);
}
