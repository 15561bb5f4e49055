import type { HostNode } from '../../../host/host-node.js';
import { hostOf } from '../../../host/host-of.js';
import type { FindPasswordMark } from '../account-hashes.js';
import type { ResourceCommit } from '../api.js';
import { resources } from '../feature.js';
import type { PasswordChange } from '../hash-passwords.js';

/**
 * Sets the password of an account that is a resource, and changes nothing else of it. Where the account has only a key, the password takes its
 * place. It checks no right and no old password. Rejects with `not-found`, with `invalid-options` for a short password, and with `conflict` if
 * the account changes at the same time.
 */
export function setAccountPassword(node: Pick<HostNode, 'parts'>, change: PasswordChange): Promise<ResourceCommit> {
  return hostOf(node).api(resources).setPassword(change);
}

/** Answers by the newest commit, also for accounts that this node does not run. Rejects if the resources cannot be read. */
export function readPasswordMarks(node: Pick<HostNode, 'parts'>): Promise<FindPasswordMark> {
  return hostOf(node).api(resources).readPasswordMarks();
}
