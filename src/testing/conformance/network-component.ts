import assert from 'node:assert/strict';
import { must } from '../../base/assert.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import type {
  DisconnectReason,
  DeviceClient,
  DeviceClientHandlers,
  NetworkComponent,
  TransportMessage,
} from '../../features/devices/api/device.ts';
import { describeCases, type TestRunner, useFixture, type Waiter } from './suite.ts';

/**
 * A component that was not started, and devices that can reach it. A network component is a server for one transport,
 * such as MQTT or CoAP, that passes connected devices to its owner.
 */
export interface NetworkComponentFixture extends Waiter {
  readonly component: NetworkComponent;
  /** A second component for the same address. */
  readonly rival: NetworkComponent;
  /** Connects a device with this client id, and advances time until it is accepted. */
  connect(clientId: string): Promise<DeviceSide>;
  stop(): Promise<void>;
}

/** The device's end of a connection. */
export interface DeviceSide {
  /** Sends a message. */
  say(topic: string, payload: Uint8Array): void;
  /**
   * Subscribes to a filter, and advances time until the result is known. Resolves with true if the subscription was
   * granted.
   */
  ask(filter: string): Promise<boolean>;
  /** Messages that the device received. */
  readonly got: readonly { readonly topic: string; readonly payload: Uint8Array }[];
  readonly closed: boolean;
  /** Disconnects gracefully. */
  leave(): void;
  /** Ends the connection without notice. */
  vanish(): void;
  /** Sends bytes that are invalid for the transport. */
  garble(): void;
}

/**
 * Features that a transport may not have. Without `connections`, a device cannot disconnect or be disconnected, and
 * invalid data only affects one message.
 */
type TransportFeature = 'client-ids' | 'subscriptions' | 'connections';

/**
 * Tests that every network component must pass. `lacks` lists the features that its transport does not have, whose
 * tests are skipped or replaced.
 */
export function checkNetworkComponent(
  runner: TestRunner,
  name: string,
  make: () => Promise<NetworkComponentFixture>,
  { lacks = [] }: { readonly lacks?: readonly TransportFeature[] } = {},
): void {
  describeCases(runner, `${name} as a network component`, selectCases(lacks), async (check) =>
    useFixture(await make(), (fixture) => check(fixture, new Owner())),
  );
}

type Case = (fixture: NetworkComponentFixture, owner: Owner) => Promise<void>;

type Cases = Readonly<Record<string, Case>>;

function selectCases(missingFeatures: readonly TransportFeature[]): Cases {
  return {
    ...commonCases,
    ...(missingFeatures.includes('client-ids') ? {} : withClientIds),
    ...(missingFeatures.includes('subscriptions') ? withoutSubscriptions : withSubscriptions),
    ...(missingFeatures.includes('connections') ? withoutConnections : withConnections),
  };
}

const commonCases: Cases = {
  'hands over a client, and what it says': async (fixture, owner) => {
    await owner.start(fixture);
    const device = await fixture.connect('c1');
    device.say('a/b', textToBytes('hello'));
    await fixture.until(() => owner.messages.length === 1);
    const client = must(owner.clients[0], 'a client');
    assert.notEqual(client.clientId, '');
    assert.notEqual(client.remote, '');
    const { topic, payload } = must(owner.messages[0], 'a message');
    assert.deepEqual([topic, payload], ['a/b', textToBytes('hello')]);
  },

  'keeps the order of one client': async (fixture, owner) => {
    await owner.start(fixture);
    const device = await fixture.connect('c1');
    for (let number = 0; number < 200; number += 1) device.say('a', textToBytes(String(number)));
    await fixture.until(() => owner.messages.length === 200);
    assert.deepEqual(
      owner.messages.map(({ payload }) => Number(bytesToText(payload))),
      Array.from({ length: 200 }, (_, number) => number),
    );
  },

  'rejects an address that is taken, and leaves nothing behind': async (fixture, owner) => {
    await owner.start(fixture);
    await assert.rejects(fixture.settle(fixture.rival.start(() => undefined)), { code: 'address-in-use' });
    await fixture.settle(fixture.rival.stop());
    const device = await fixture.connect('c1');
    assert.equal(device.closed, false);
  },
};

const withClientIds: Cases = {
  'names a client by its id': async (fixture, owner) => {
    await owner.start(fixture);
    await fixture.connect('c1');
    assert.equal(owner.clients[0]?.clientId, 'c1');
  },
};

const withSubscriptions: Cases = {
  'sends a client what it asked for and was granted, and nothing else': async (fixture, owner) => {
    await owner.start(fixture);
    const device = await fixture.connect('c1');
    const client = must(owner.clients[0], 'a client');
    const message: TransportMessage = { topic: 'mine/x', payload: textToBytes('go'), qos: 1, headers: {} };
    await assert.rejects(fixture.settle(client.send(message)), { code: 'unavailable' });
    assert.equal(await device.ask('mine/x'), true);
    owner.refusesSubscriptions = true;
    assert.equal(await device.ask('other/x'), false);
    await fixture.settle(client.send(message));
    await fixture.until(() => device.got.length === 1);
    assert.deepEqual({ ...device.got[0] }, { topic: 'mine/x', payload: textToBytes('go') });
    await assert.rejects(fixture.settle(client.send({ ...message, topic: 'other/x' })), { code: 'unavailable' });
  },
};

const withoutSubscriptions: Cases = {
  'sends a client a message, at the latest when it asks': async (fixture, owner) => {
    const device = await startWithOneDevice(fixture, owner);
    assert.equal(await device.ask('mine/x'), true);
    const message = { topic: 'mine/x', payload: textToBytes('go') };
    await fixture.settle(must(owner.clients[0], 'a client').send({ ...message, qos: 1, headers: {} }));
    await fixture.until(() => device.got.length === 1);
    assert.deepEqual({ ...device.got[0] }, message);
  },
};

const withConnections: Cases = {
  'tells the end of a client once, and whether it said good-bye': async (fixture, owner) => {
    await owner.start(fixture);
    const polite = await fixture.connect('polite');
    polite.leave();
    await fixture.until(() => owner.ends.length === 1);
    const rude = await fixture.connect('rude');
    rude.vanish();
    await fixture.until(() => owner.ends.length === 2);
    await fixture.rest();
    assert.deepEqual(owner.ends, ['left', 'lost']);
    await assert.rejects(
      must(owner.clients[0], 'a client').send({ topic: 'a', payload: textToBytes(''), qos: 0, headers: {} }),
      {
        code: 'unavailable',
      },
    );
  },

  'closes a client when its owner says so': async (fixture, owner) => {
    await owner.start(fixture);
    const device = await fixture.connect('c1');
    const client = must(owner.clients[0], 'a client');
    client.close('not-authorized');
    client.close('stopping');
    await fixture.until(() => device.closed);
    assert.deepEqual(owner.ends, ['not-authorized']);
  },

  'closes the connection that garbage came on, and no other': async (fixture, owner) => {
    await owner.start(fixture);
    const witness = await fixture.connect('witness');
    const rude = await fixture.connect('rude');
    rude.garble();
    await fixture.until(() => rude.closed && owner.ends.length === 1);
    witness.say('a', textToBytes('still here'));
    await fixture.until(() => owner.messages.length === 1);
    assert.equal(witness.closed, false);
  },

  'ends every client when it stops, and may be stopped twice': async (fixture, owner) => {
    await owner.start(fixture);
    const devices = [await fixture.connect('c1'), await fixture.connect('c2')];
    await fixture.settle(fixture.component.stop());
    await fixture.until(() => devices.every(({ closed }) => closed));
    assert.deepEqual(owner.ends, ['stopping', 'stopping']);
    await fixture.settle(fixture.component.stop());
  },
};

const withoutConnections: Cases = {
  'goes on after garbage': async (fixture, owner) => {
    const device = await startWithOneDevice(fixture, owner);
    (await fixture.connect('rude')).garble();
    await fixture.rest();
    device.say('later', textToBytes('still here'));
    await fixture.until(() => owner.messages.at(-1)?.topic === 'later');
  },

  'ends every client when it stops, and may be stopped twice': async (fixture, owner) => {
    await startWithOneDevice(fixture, owner);
    await fixture.settle(fixture.component.stop());
    await fixture.settle(fixture.component.stop());
    assert.deepEqual(owner.ends, ['stopping']);
    const message: TransportMessage = { topic: 'a', payload: textToBytes(''), qos: 0, headers: {} };
    await assert.rejects(must(owner.clients[0], 'a client').send(message), { code: 'unavailable' });
  },
};

/** Starts the component, and lets one device send its first message. */
async function startWithOneDevice(fixture: NetworkComponentFixture, owner: Owner): Promise<DeviceSide> {
  await owner.start(fixture);
  const device = await fixture.connect('c1');
  device.say('a', textToBytes('hello'));
  await fixture.until(() => owner.messages.length === 1);
  return device;
}

/** The test's stand-in for the owner of a component. It accepts all clients, and records their messages and ends. */
class Owner {
  readonly clients: DeviceClient[] = [];
  readonly messages: TransportMessage[] = [];
  readonly ends: DisconnectReason[] = [];
  refusesSubscriptions = false;

  async start(fixture: NetworkComponentFixture): Promise<void> {
    await fixture.settle(fixture.component.start((client) => this.#acceptClient(client)));
  }

  #acceptClient(client: DeviceClient): void {
    this.clients.push(client);
    const handlers: DeviceClientHandlers = {
      onMessage: (message) => {
        this.messages.push({ ...message, payload: Uint8Array.from(message.payload) });
        return 'taken';
      },
      onSubscribe: () => (this.refusesSubscriptions ? 'not-authorized' : 'granted'),
      onUnsubscribe: () => undefined,
      onClosed: (end) => this.ends.push(end),
    };
    client.listen(handlers);
  }
}
