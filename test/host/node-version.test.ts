import assert from 'node:assert/strict';
import { ownVersion, versionTag, versionToText, withVersions } from '../../src/host/node-version.ts';

describe('the versions of members', () => {
  const member = { name: 'a', epoch: 2, address: '10.0.0.1:7700', status: 'alive', self: false };

  it('round-trip through the tag', () => {
    for (const version of [{ version: '0.2.0' }, { version: '0.3.0-rc.1', commit: '87f39656' }]) {
      const instance = { node: 'a', epoch: 2, tags: { [versionTag]: versionToText(version) } };
      assert.deepEqual(withVersions([member], [instance]), [{ ...member, ...version }]);
    }
  });

  it('are those of this build for a simulated node, which has no tag', () => {
    assert.deepEqual(withVersions([member], [{ node: 'a', epoch: 2, tags: {} }]), [{ ...member, ...ownVersion }]);
  });

  it('are omitted without a link, and never taken from before a restart', () => {
    assert.deepEqual(withVersions([member], []), [member]);
    assert.deepEqual(withVersions([member], [{ node: 'a', epoch: 1, tags: { [versionTag]: '0.2.0' } }]), [member]);
  });
});
