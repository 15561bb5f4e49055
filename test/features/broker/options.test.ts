import assert from 'node:assert/strict';
import { readField } from '../../../src/base/errors.ts';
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

  it('make a required certificate the login, unless they say who may connect', () => {
    const tls = { cert: 'cert.pem', key: 'key.pem', ca: 'ca.pem' };
    const secure = 'mqtts://127.0.0.1:0';
    for (const [options, expected] of [
      [{}, ['certificate']],
      [{ listen: [secure, '127.0.0.1:0'] }, ['certificate', 'anonymous']],
      [{ insecure: true }, ['']],
      [{ allowAnonymous: true }, ['']],
      [{ tls: { ...tls, mutual: false } }, ['']],
      [{ logins: [{ kind: 'accounts' }] }, ['accounts']],
      [{ listen: [secure, { url: '127.0.0.1:0', logins: [{ kind: 'accounts' }] }] }, ['anonymous', 'accounts']],
    ] as const) {
      const { listeners } = resolveBrokerSettings({ listen: secure, tls, ...options });
      const kinds = listeners.map(({ access }) => access.logins.map((login) => readField(login, 'kind')).join());
      assert.deepEqual(kinds, expected);
    }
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
