import assert from 'node:assert/strict';
import { textToBytes } from '../../../../src/base/text.ts';
import { SimDevice } from '../../../testing/scenarios/devices/sim-fleet.ts';
import { startFleet, watchTopics } from '../directory/fleet-fixture.ts';

const secret = 'q7Lw2Zr9Kd4Xv8Tn5Bc1';

describe('the secret that a device has logged in with', () => {
  for (const name of ['password', 'accessToken']) {
    it(`is in no report, event or latest value (${name})`, async () => {
      const { fleet, cluster, node, devices } = await startFleet();
      await cluster.settle(devices.put('p/a', { secrets: { [name]: secret } }));
      const attempt = { clientId: 'a', user: 'p/a', remote: '', certificate: undefined };
      const admission = await cluster.settle(
        Promise.resolve(
          devices.authenticate({ ...attempt, password: textToBytes(secret), isToken: name !== 'password' }),
        ),
      );
      assert.ok(admission.kind === 'admitted');
      const device = Object.assign(new SimDevice(fleet, node, 'p/a'), { pass: admission.pass });
      fleet.accept('n1', device);
      const seen = watchTopics(node, '/device/p/a/message/**');
      device.publish('report', { token: secret, t: 71, net: { url: `/api/${secret}/x`, ip: 'a' }, all: [secret, 1] });
      device.publish('event/boot', { secret, why: 'power' });
      await cluster.pass(2000);
      const properties = { t: 71, net: { ip: 'a' }, all: [null, 1] };
      assert.deepEqual(
        seen.map((one) => one['properties'] ?? one['data']),
        [properties, { why: 'power' }],
      );
      assert.deepEqual((await cluster.settle(devices.read('p/a'))).properties, properties);
    });
  }
});
