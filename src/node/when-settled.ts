import type { CancelToken } from '../base/cancel.js';
import type { Clock } from '../base/clock.js';
import { waitUntil } from '../base/time/waiting.js';
import { guestContract } from './guests/guest-contract.js';
import type { RunningParts } from './assemble.js';

/** Longest wait for links, so that a dead member which is not yet known to be dead does not delay a new node. */
export const settleMsMax = 1500;

/**
 * Resolves when this node has a link to every live member that it should have one to, and holds their tables: the first publish or call
 * after `start()` then finds subscribers and services. Resolves after `settleMsMax` at the latest, and at once when cancelled.
 */
export async function whenSettled(parts: RunningParts, clock: Clock, cancel: CancelToken): Promise<void> {
  const sources = [parts.links, parts.membership, parts.rpc, cancel];
  const listens = sources.map((source) => (look: () => void) => source.listen(look));
  await waitUntil(clock, settleMsMax, () => cancel.cancelled || isSettled(parts), ...listens);
}

/** Every node serves the guest contract. A peer whose guest service is known has therefore sent its tables. */
function isSettled({ membership, links, rpc }: RunningParts): boolean {
  const known = new Set(rpc.instances(guestContract.name).map((instance) => instance.node));
  const others = membership.members().filter((member) => membership.isAwaited(member));
  return others.every((member) => links.findLink(member.name) !== undefined && known.has(member.name));
}
