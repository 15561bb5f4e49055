import assert from 'node:assert/strict';
import { changeEntry } from '../../../src/features/devices/directory/device-entry.ts';
import { markEntry } from '../../../src/features/devices/directory/sealed-secrets.ts';
import { TenantSite } from './tenant-site.ts';

describe('the secrets of the device of a tenant', () => {
  const device = 'tenant--acme.boiler/b1';
  const secret = 'of b1';

  it('are not stored under a name that an earlier release treats as a password', async () => {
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

    // An owner of an earlier release applies a change as it comes, also to a record with plain names.
    const present = { secrets: { password: 'old', other: 'x' } };
    const written = changeEntry(present, markEntry({ secrets: { password: 'new', other: '' } }, 'change'));
    assert.deepEqual(written.secrets, { '\0password': 'unsealed:new' });
  });
});
