import assert from 'node:assert/strict';
import { SeededRandom } from '../../base/random.ts';
import type {
  DeviceClient,
  DeviceCommand,
  Decoded,
  DeviceProtocol,
  DeviceRef,
  TransportMessage,
} from '../../features/devices/api/device.ts';
import { describeCases, type TestRunner } from './suite.ts';

/** A protocol, with sample messages of its devices. */
export interface DeviceProtocolFixture {
  readonly protocol: DeviceProtocol;
  /** The client that sends the messages. */
  readonly client: DeviceClient;
  /** Messages with their expected decoding. Include at least one of each kind that the protocol supports. */
  readonly readable: readonly (readonly [TransportMessage, Decoded])[];
  /** Messages that the protocol must reject. */
  readonly unreadable: readonly TransportMessage[];
  /** Filters that devices use to receive commands, with their device. `undefined` for filters with another purpose. */
  readonly filters: readonly (readonly [string, DeviceRef | undefined])[];
  /** Builds the reply to an encoded command, as the device would send it. */
  reply(device: DeviceRef, sent: TransportMessage, output: unknown): TransportMessage;
}

/** Tests that every device protocol must pass. */
export function checkDeviceProtocol(runner: TestRunner, name: string, make: () => DeviceProtocolFixture): void {
  describeCases(runner, `${name} as a device protocol`, cases, (check) => check(make()));
}

const cases: Readonly<Record<string, (fixture: DeviceProtocolFixture) => void | Promise<void>>> = {
  'reads what devices say': async ({ protocol, client, readable }) => {
    for (const [message, expected] of readable) assert.deepEqual(await protocol.decode(message, client), expected);
  },

  'gives a fault with its reason for what means nothing': async ({ protocol, client, unreadable }) => {
    for (const message of unreadable) {
      const decoded = await protocol.decode(message, client);
      assert.ok('fault' in decoded && decoded.why !== '', `${message.topic} was read`);
    }
  },

  'keeps no state: the same message means the same again': async ({ protocol, client, readable }) => {
    for (const [message] of readable) {
      assert.deepEqual(await protocol.decode(message, client), await protocol.decode(message, client));
    }
  },

  'keeps nothing of the bytes that it was lent': async ({ protocol, client, readable }) => {
    for (const [message, expected] of readable) {
      const payload = Uint8Array.from(message.payload);
      const decoded = protocol.decode({ ...message, payload }, client);
      payload.fill(0x20);
      assert.deepEqual(await decoded, expected);
    }
  },

  'knows whose commands a filter asks for': ({ protocol, client, filters }) => {
    for (const [filter, device] of filters) {
      assert.deepEqual(protocol.findCommandTarget(filter, client), device, filter);
    }
  },

  'encodes a command so that the device that asked for it gets it and its reply comes back': async (fixture) => {
    const { protocol, client, filters } = fixture;
    for (const [filter, device] of filters) {
      // Skip the filters that are not for commands, and those without the single-level wildcard `+`.
      if (device === undefined || !filter.includes('+')) continue;
      const command: DeviceCommand = { id: 'k-1', name: 'fan', input: { on: true } };
      const sent = protocol.encode(device, command);
      assert.ok(!('fault' in sent));
      const decoded = await protocol.decode(fixture.reply(device, sent, { speed: 2 }), client);
      assert.deepEqual(decoded, { kind: 'reply', device, commandId: 'k-1', success: true, output: { speed: 2 } });
    }
  },

  'throws nothing and names no empty device, whatever it is given': async ({ protocol, client, readable }) => {
    const random = new SeededRandom(5);
    for (let round = 0; round < 5000; round += 1) {
      const [sample] = readable[random.below(readable.length)] ?? [];
      assert.ok(sample !== undefined);
      const payload = Uint8Array.from(sample.payload);
      if (payload.length > 0) payload[random.below(payload.length)] = random.below(256);
      const at = random.below(sample.topic.length + 1);
      const topic = sample.topic.slice(0, at) + String.fromCharCode(random.below(0x250)) + sample.topic.slice(at + 1);
      const decoded = await protocol.decode(
        { ...sample, topic: round % 2 === 0 ? topic : sample.topic, payload },
        client,
      );
      if ('fault' in decoded) continue;
      for (const item of [decoded].flat()) {
        assert.ok(!('device' in item) || (item.device.id !== '' && item.device.product !== ''));
      }
    }
  },
};
