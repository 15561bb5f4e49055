import assert from 'node:assert/strict';
import { read } from '../../../src/config/read.ts';
import { resolveBrokerSettings } from '../../../src/features/broker/broker-settings.ts';
import { mqttBrokerFields } from '../../../src/features/broker/options.ts';

describe('the options of a broker', () => {
  it('accept units, and plain numbers under their old names', () => {
    const { options, listeners } = resolveBrokerSettings({
      idle: '5m',
      packetMax: '2MiB',
      queueBytesMax: '64KiB',
      sysPeriodMs: 0,
      logins: [{ kind: 'http', url: 'http://127.0.0.1:1', timeout: '2s' }],
    });
    const { idleMs, packetBytesMax, queueBytesMax, sysPeriodMs, slots } = options;
    assert.deepEqual([idleMs, packetBytesMax, queueBytesMax, sysPeriodMs, slots], [300_000, 2 ** 21, 2 ** 16, 0, 256]);
    assert.deepEqual(listeners[0].access.logins, [{ kind: 'http', url: 'http://127.0.0.1:1', timeoutMs: 2000 }]);
  });

  it('have the defaults that the guide documents', () => {
    const { clientsMax, sessionsMax, packetBytesMax, bufferedBytesMax, packetsPerSecondMax, bytesPerSecondMax } = read(
      mqttBrokerFields,
      {},
    );
    assert.deepEqual([clientsMax, sessionsMax, packetBytesMax, bufferedBytesMax], [100_000, 100_000, 2 ** 20, 2 ** 20]);
    assert.deepEqual([packetsPerSecondMax, bytesPerSecondMax], [0, 0]);
  });

  it('refuse a duration without a unit under its new name', () => {
    assert.throws(() => resolveBrokerSettings({ idle: 90 } as object), /option idle: give a time .* with a unit/);
  });
});
