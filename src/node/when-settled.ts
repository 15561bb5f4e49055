import type { CancelToken } from '../core/cancel.js';
import { after, type Clock } from '../core/clock.js';
import { guestContract } from './guests/guest-contract.js';
import type { RunningParts } from './assemble.js';

/** Longest wait for links, so that a dead member which is not yet known to be dead does not delay a new node. */
export const settleMsMax = 1500;

/**
 * Resolves when this node has a link to every live member that it should have one to, and holds their tables: the first publish or call
 * after `start()` then finds subscribers and services. Resolves after `settleMsMax` at the latest, and at once when cancelled.
 */
export function whenSettled(parts: RunningParts, clock: Clock, cancel: CancelToken): Promise<void> {
  return new Promise((resolve) => {
    const finish = (): void => {
      cancelTimer();
      for (const unlisten of unlistens) unlisten();
      resolve();
    };
    const check = (): void => {
      if (cancel.cancelled || isSettled(parts)) finish();
    };
    const cancelTimer = clock.setTimer(after(clock.now(), settleMsMax), finish);
    const unlistens = [parts.links.listen(check), parts.membership.listen(check), parts.rpc.listen(check)];
    if (!cancel.cancelled) unlistens.push(cancel.listen(check));
    check();
  });
}

/** Every node serves the guest contract. A peer whose guest service is known has therefore sent its tables. */
function isSettled({ membership, links, rpc }: RunningParts): boolean {
  const known = new Set(rpc.instances(guestContract.name).map((instance) => instance.node));
  const others = membership.members().filter((member) => membership.isAwaited(member));
  return others.every((member) => links.findLink(member.name) !== undefined && known.has(member.name));
}
