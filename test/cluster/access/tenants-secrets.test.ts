import assert from 'node:assert/strict';
import { TenantSite } from './tenant-site.ts';

describe('the secrets of the device of a tenant', () => {
  const device = 'tenant--acme.boiler/b1';
  const secret = 'of b1';

  it('are stored under a marked name, whose value is not the password', async () => {
    const site = await TenantSite.start();
    const { plant, node } = site;
    await plant.settle(node.devices.put(device, { secrets: { password: secret, other: 'x' } }));
    await plant.settle(node.devices.put(device, { secrets: { other: '' } }));
    await plant.pass(2000);
    const disk = Buffer.concat([...plant.disk('a').backUp()].map(([, bytes]) => bytes ?? Buffer.alloc(0))).toString(
      'latin1',
    );
    const stored = disk.match(/.password.{1,20}of b1/gs) ?? [];
    assert.ok(stored.length > 0);
    for (const text of stored) {
      assert.ok(text.startsWith('\0password') && text.includes('unsealed:'), JSON.stringify(text));
    }
    assert.deepEqual((await plant.settle(node.devices.get(device))).secretNames, ['password']);
    await site.connect(device, 'b1', { password: Buffer.from(secret) });
    assert.notDeepEqual((await site.greet(device, 'b1', { password: Buffer.from(`unsealed:${secret}`) })).take(), [
      'connack 0x0',
    ]);
  });
});
