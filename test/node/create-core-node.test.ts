import assert from 'node:assert/strict';
import { hostOf } from '../../src/host/host-of.ts';
import { createNode as createFullNode } from '../../src/index.ts';
import { type CoreNodeOptions, createNode } from '../../src/node/core.ts';
import { coreFields } from '../../src/node/options/core-fields.ts';
import { nodeFields } from '../../src/node/options/node-fields.ts';
import { registry } from '../../src/state/registry/feature.ts';

const namesMainEntry = { code: 'invalid-options', message: /import createNode from 'scalebus'$/ };

describe('createNode of the core entry point', () => {
  for (const name of Object.keys(nodeFields.shape).filter((one) => !(one in coreFields.shape))) {
    it(`refuses the option ${name}, and points to the main entry point`, () => {
      assert.throws(() => createNode({ [name]: true }), namesMainEntry);
    });
  }

  it('refuses the engine that needs an optional package', () => {
    assert.throws(() => createNode({ engine: 'rsocket-js' }), namesMainEntry);
  });

  it('accepts the option of a feature that is turned off', () => {
    const options = { name: 'a', data: undefined, registry: false };
    assert.equal(createNode(options).name, 'a');
  });

  it('validates the other options like the main entry point', () => {
    assert.throws(() => createNode({ host: '0.0.0.0' }), { code: 'insecure-address' });
    assert.throws(() => createNode({ port: -1 }), { code: 'invalid-options', message: /option port/ });
    assert.throws(() => createNode(7 as CoreNodeOptions), { code: 'invalid-options' });
  });

  it('has the defaults of the main entry point', () => {
    const [small = {}, full] = [createNode, createFullNode].map(
      (create) => hostOf(create({ name: 'a' })).options as object,
    );
    assert.deepEqual({ ...full, ...small }, full);
    assert.ok('drainMs' in small);
  });

  it('points to the main entry point when a function needs a feature', () => {
    assert.throws(() => hostOf(createNode()).api(registry), namesMainEntry);
  });
});
