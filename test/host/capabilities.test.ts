import assert from 'node:assert/strict';
import { byHello, byMethod, byTag, findCapable, findMissingCapability } from '../../src/host/capabilities.ts';

describe('capabilities of members', () => {
  it('counts a tag with an empty value', () => {
    const instances: readonly { node: string; tags: Record<string, string> }[] = [
      { node: 'c', tags: {} },
      { node: 'b', tags: { graces: '' } },
      { node: 'a', tags: { other: 'yes' } },
    ];
    assert.deepEqual(findMissingCapability(instances, byTag('graces')), ['c', 'a']);
    assert.deepEqual(findCapable(instances, byTag('graces')), ['b']);
  });

  it('finds no node without a method if all instances have it', () => {
    const instances = [
      { node: 'a', service: { methods: { get: {} } } },
      { node: 'b', service: { methods: { get: {}, test: {} } } },
    ];
    assert.deepEqual(findMissingCapability(instances, byMethod('get')), []);
    assert.deepEqual(findMissingCapability(instances, byMethod('test')), ['a']);
  });

  it('lets the caller decide how a member without a link counts', () => {
    const linked = new Map([
      ['new', { peer: { capabilities: new Set(['partitions']) } }],
      ['old', { peer: { capabilities: new Set<string>() } }],
    ]);
    const links = { findLink: (name: string) => linked.get(name) };
    const members = [{ name: 'new' }, { name: 'old' }, { name: 'joining' }];
    assert.deepEqual(findMissingCapability(members, byHello(links, 'partitions', 'capable')), ['old']);
    assert.deepEqual(findMissingCapability(members, byHello(links, 'partitions', 'lacking')), ['old', 'joining']);
  });
});
