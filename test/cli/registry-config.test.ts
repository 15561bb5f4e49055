import assert from 'node:assert/strict';
import { toRegistryOptions } from '../../src/cli/registry-config.js';

describe('cli/registry-config', () => {
  it('reads a switch, addresses or fields, and lets the flag replace only the voters', () => {
    assert.equal(toRegistryOptions('false', 'true', false), undefined);
    assert.deepEqual(toRegistryOptions(undefined, 'True', true), { voters: 'self', acceptDamage: true });
    assert.deepEqual(toRegistryOptions(undefined, ['a:1'], false), { voters: ['a:1'] });
    assert.deepEqual(
      toRegistryOptions('a:1, b:1,c:1', { voters: ['x:1'], sessionMs: '5000', register: '007' }, false),
      { voters: ['a:1', 'b:1', 'c:1'], sessionMs: 5000, register: '007' },
    );
  });
});
