import assert from 'node:assert/strict';
import { mayTakeClientId } from '../../../../src/features/broker/machine/client-id-owner.ts';

describe('a client id', () => {
  for (const [clientId, owner, other] of [
    ['ann', 'ann', 'eve'],
    ['ann', 'ann', ''],
    ['ann:phone', 'ann', 'eve'],
    ['ann:phone', 'ann:phone', 'ann'],
    ['boiler/b1', 'boiler/b1', 'boiler/b2'],
    ['b1', 'boiler/b1', 'boiler/b2'],
    ['ann', 'ann', 'boiler/ann'],
    ['billing-1', 'billing', 'boiler/b1'],
    ['tenant--acme.billing-1', 'billing@acme', 'tenant--acme.boiler/b1'],
    ['boiler/b1:x', 'boiler/b1', 'billing'],
    ['tenant--acme.boiler/b1', 'tenant--acme.boiler/b1', 'tenant--acme.boiler/b2'],
  ] as const) {
    it(`${clientId} passes from "${other}" to ${owner}, and never back`, () => {
      assert.deepEqual(
        [mayTakeClientId(clientId, owner, other), mayTakeClientId(clientId, other, owner)],
        [true, false],
      );
    });
  }

  for (const [clientId, one, other] of [
    ['serial-7', 'boiler/b1', 'boiler/b2'],
    ['serial-7', 'boiler/b1', ''],
    ['b1', 'boiler/b1', 'meter/b1'],
    ['billing', 'boiler/billing', 'backend'],
    ['anna', 'ann', 'eve'],
    [':x', '', 'eve'],
  ] as const) {
    it(`${clientId} stays with the first of "${one}" and ${other}`, () => {
      assert.deepEqual([mayTakeClientId(clientId, one, other), mayTakeClientId(clientId, other, one)], [false, false]);
    });
  }
});
