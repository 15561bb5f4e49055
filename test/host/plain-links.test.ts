import assert from 'node:assert/strict';
import { SeededRandom } from '../../src/base/random.ts';
import { drawEpoch } from '../../src/cluster/membership/machine/identity.ts';
import type { Link, LinkPeer } from '../../src/cluster/link/api.ts';
import { PlainLinksFor040, plainMemberGraceMs } from '../../src/host/upgrade-from-0.4.ts';
import { Simulator } from '../../src/testing/simulator.ts';

const member: LinkPeer = { name: 'old', epoch: 1, role: 'peer', address: '', wireVersion: 1, capabilities: new Set() };
const command: LinkPeer = { ...member, role: 'guest' };
const plainLink = { peer: member, isEncrypted: false } as Link;

describe('plain links for 0.4.0', () => {
  let clock: Simulator;
  let links: PlainLinksFor040;
  beforeEach(() => {
    clock = new Simulator({ seed: 1 });
    links = new PlainLinksFor040(clock);
  });

  const startNow = (): LinkPeer => ({ ...member, epoch: drawEpoch(clock.wallMs(), 0, new SeededRandom(1)) });

  it('serve a member for as long as the upgrade takes, also through its restart', async () => {
    assert.ok(links.allows(startNow()));
    links.onLink({ kind: 'up', link: plainLink });
    await clock.runAsync(100 * plainMemberGraceMs);
    links.onLink({ kind: 'down', link: plainLink, reason: 'left' });
    await clock.runAsync(plainMemberGraceMs - 1);
    assert.deepEqual([links.allows(startNow()), links.listTraits()], [true, []]);
    await clock.runAsync(2);
    assert.equal(links.allows(startNow()), false);
  });

  it('stay closed on a node that restarts after the upgrade', async () => {
    await clock.runAsync(plainMemberGraceMs + 1);
    const restarted = new PlainLinksFor040(clock);
    const peer = { ...member, capabilities: new Set(links.listTraits()) };
    restarted.onLink({ kind: 'up', link: { ...plainLink, peer, isEncrypted: true } });
    assert.equal(restarted.allows(startNow()), false);
  });

  it('serve a member again after a long partition', async () => {
    const old = startNow();
    await clock.runAsync(100 * plainMemberGraceMs);
    assert.deepEqual([links.allows(old), links.allows(startNow())], [true, false]);
  });

  it('serve a command only while a member needs them', () => {
    const verdicts = [links.allows(command)];
    links.onLink({ kind: 'up', link: plainLink });
    verdicts.push(links.allows(command));
    links.onLink({ kind: 'down', link: plainLink, reason: 'left' });
    assert.deepEqual([...verdicts, links.allows(command)], [false, true, false]);
  });
});
