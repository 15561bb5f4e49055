import assert from 'node:assert/strict';
import {
  type Claim,
  toNodeLostClaim,
  mergeClaims,
  judgeClaim,
  ClaimVersions,
} from '../../../../src/features/devices/machine/presence.ts';

const online = (node: string, version: number, session = version): Claim => ({
  state: 'online',
  node,
  epoch: 1,
  version,
  session,
  sinceMs: 0,
});
const offline = (node: string, version: number): Claim => ({ state: 'offline', node, epoch: 1, version, sinceMs: 0 });

describe('claims about a device', () => {
  it('let the newest connection win, and only its node end it', () => {
    const claims = [online('b', 12), online('b', 14, 8), offline('b', 12), offline('a', 8), offline('a', 12)];
    assert.deepEqual(
      claims.map((claim) => judgeClaim(online('a', 10), claim, () => true)),
      ['accepted', 'superseded', 'stale', 'stale', 'accepted'],
    );
    assert.equal(
      judgeClaim(online('a', 10), online('b', 2), () => false),
      'accepted',
    );
  });

  it('let the new node of an edge replace `unknown`, even with a slower clock', () => {
    const lost: Claim = { ...offline('a', 10), state: 'unknown', edge: 'hall' };
    assert.deepEqual(
      ['hall', 'yard', undefined].map((edge) => judgeClaim(lost, { ...offline('b', 8), edge }, () => true)),
      ['accepted', 'stale', 'stale'],
    );
  });

  it('are merged in favour of the side of a partition that had the node', () => {
    const claim = online('a', 10);
    assert.deepEqual(mergeClaims(toNodeLostClaim(claim, 5), claim), { ...claim, version: 11 });
    assert.deepEqual(mergeClaims(claim, toNodeLostClaim(claim, 5)), { ...claim, version: 11 });
  });

  it('get increasing even versions, even from a slow clock', () => {
    const versions = new ClaimVersions();
    for (const version of [9001, Infinity, 2 ** 53]) versions.observe(version);
    assert.deepEqual([versions.next(1), versions.next(1), versions.next(10)], [9002, 9004, 10_000]);
  });
});
