import { after, type Clock } from '../../../base/clock.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import type { Links } from '../../link/api.ts';
import type { Membership } from '../../membership/api.ts';

export interface LinkWaitDeps {
  readonly clock: Clock;
  readonly links: Links;
  readonly membership: Membership;
}

/**
 * Calls `done` once, when this node has a link to every living member. A subscription's `ready` needs this, because
 * subscriptions are announced over links, and a node that has just started knows its members before it has links to
 * them. It waits no longer than one second: a member without a link may be unreachable. The returned function stops
 * waiting.
 */
export function whenLinked({ clock, links, membership }: LinkWaitDeps, done: () => void): Unlisten {
  if (allLinked(links, membership)) {
    done();
    return () => undefined;
  }
  const cleanups: Unlisten[] = [];
  const end = (): void => {
    for (const cleanup of cleanups.splice(0)) cleanup();
  };
  const finish = (): void => {
    if (cleanups.length === 0) return;
    end();
    done();
  };
  const check = (): void => {
    if (allLinked(links, membership)) finish();
  };
  cleanups.push(clock.setTimer(after(clock.now(), linkWaitMs), finish), links.listen(check), membership.listen(check));
  return end;
}

function allLinked(links: Links, membership: Membership): boolean {
  const self = membership.self.name;
  return membership.members().every(({ name, status, epoch }) => {
    if (name === self || status !== 'alive') return true;
    const link = links.findLink(name);
    // The epoch grows with each start of a node, so a link with a lower one leads to an earlier process.
    return link !== undefined && link.peer.epoch >= epoch;
  });
}

/** Links are normally up a few hundred milliseconds after a member is known. */
const linkWaitMs = 1000;
