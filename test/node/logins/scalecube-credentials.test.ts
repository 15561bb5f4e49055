import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { textToBytes } from '../../../src/base/text.ts';
import { findScalecubeCredentials } from '../../../src/node/logins/scalecube-credentials.ts';
import { fuzzRuns, mutated } from '../../fuzz-runs.ts';

/** ScaleCube 2.10.25 wrote these bytes. They all begin with the description of its class. */
function serialized(entries: string): Uint8Array {
  const head = [
    'aced000573720037696f2e7363616c65637562652e73657276696365732e7472616e73706f72742e72736f636b65742e',
    '436f6e6e656374696f6e536574757000000000000000010c00007870',
  ];
  return Buffer.from([...head, entries].join(''), 'hex');
}

const withPassword = serialized(
  '770a00000002000475736572740004726f6f74770a000870617373776f726474000f7468c3a920e282ac20eda0bdedb88078',
);

describe('the credentials of a ScaleCube client', () => {
  it('are a token, or a user and a password, as text', () => {
    assert.deepEqual(findScalecubeCredentials(textToBytes('sbt_1')), { token: 'sbt_1' });
    assert.deepEqual(findScalecubeCredentials(textToBytes('root:thé:1')), { user: 'root', password: 'thé:1' });
    assert.equal(findScalecubeCredentials(new Uint8Array()), undefined);
  });

  it('are read from a serialized map, with any characters, repeated strings and nulls', () => {
    assert.deepEqual(findScalecubeCredentials(withPassword), { user: 'root', password: 'thé € 😀' });
    const repeated = serialized('770a0000000200047573657274000473616d65770a000870617373776f726471007e000278');
    assert.deepEqual(findScalecubeCredentials(repeated), { user: 'same', password: 'same' });
    const withNull = serialized('7707000000020001617077070005746f6b656e7400057362745f3178');
    assert.deepEqual(findScalecubeCredentials(withNull), { token: 'sbt_1' });
    assert.equal(findScalecubeCredentials(serialized('77040000000078')), undefined);
  });

  it('are missing if the map is truncated, and corrupt bytes never throw', async () => {
    for (let end = 4; end < withPassword.length; end += 1) {
      assert.equal(findScalecubeCredentials(withPassword.subarray(0, end)), undefined);
    }
    const property = fc.property(mutated(fc.constant(withPassword)), (bytes) => {
      assert.doesNotThrow(() => findScalecubeCredentials(bytes));
    });
    await fc.assert(property, fuzzRuns());
  });
});
