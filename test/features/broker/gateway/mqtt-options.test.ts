import assert from 'node:assert/strict';
import { type MqttOptions, resolveMqttOptions } from '../../../../src/features/broker/gateway/mqtt-options.ts';

const listen = { host: '127.0.0.1', port: 1883 };

describe('options of an MQTT listener', () => {
  it('keep their default limits when explicitly undefined', () => {
    const { clientsMax, packetBytesMax } = resolveMqttOptions({ listen, ...absent('clientsMax') });
    assert.deepEqual([clientsMax, packetBytesMax], [20_000, 262_144]);
  });

  it('must be positive integers, with no more in flight than MQTT has packet ids', () => {
    for (const [options, message] of [
      [{ queueMax: 0 }, /option queueMax: give an integer of at least 1, not 0/],
      [{ idleMs: Number.POSITIVE_INFINITY }, /option idleMs: .*, not Infinity/],
      [{ inFlightMax: 65_536 }, /option inFlightMax: give an integer from 1 to 65535, not 65536/],
    ] as const) {
      assert.throws(() => resolveMqttOptions({ listen, ...options }), message);
    }
    assert.equal(resolveMqttOptions({ listen, inFlightMax: 65_535 }).inFlightMax, 65_535);
  });
});

/** As a program without types gives it. */
function absent(name: keyof MqttOptions): object {
  return { [name]: undefined };
}
