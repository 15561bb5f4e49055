/**
 * Recognizes peers from before release 0.4.0, which are refused. They have the same wire version, so they would
 * otherwise get a link and misread what they receive. See docs/internals/links.md, Peers from before 0.4.0.
 */
import type { HelloMessage } from './hello-message.ts';

/** The capability that every member announces since 0.4.0. Guests and edges do not announce it in any release. */
export const memberCapability = 'outdated-reports-1';

/** The advice in every message about such a peer. */
export const upgradeAdvice = 'upgrade it to 0.4.0 first';

/** Whether a hello or challenge comes from a node that is older than 0.4.0. */
export function isOldMember({ role, capabilities }: HelloMessage): boolean {
  return role === 'peer' && !capabilities.includes(memberCapability);
}
