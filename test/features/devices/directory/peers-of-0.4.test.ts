import assert from 'node:assert/strict';
import { deviceChangeFrom040, deviceFilterFrom040 } from '../../../../src/host/upgrade-from-0.4.ts';

describe('what the directory of 0.4.0 sends', () => {
  it('selects the devices in withWanted, or all if it lists none', () => {
    assert.deepEqual(deviceFilterFrom040({ devices: [], withWanted: { devices: ['p/a'] } }).devices, ['p/a']);
    assert.equal(deviceFilterFrom040({ devices: [], withWanted: {} }).devices, undefined);
    assert.deepEqual(deviceFilterFrom040({ devices: [] }).devices, []);
  });

  it('sets and removes the secrets of the device of a tenant', () => {
    const secrets = { '\0password': 'unsealed:new', '\0other': '', password: '', other: '' };
    assert.deepEqual(deviceChangeFrom040({ secrets }), { secrets: { password: 'new', other: '' } });
    assert.deepEqual(deviceChangeFrom040({ secrets: { password: 'new' } }), { secrets: { password: 'new' } });
  });
});
