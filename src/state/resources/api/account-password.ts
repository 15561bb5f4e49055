import type { HostNode } from '../../../host/host-node.ts';
import { hostOf } from '../../../host/host-of.ts';
import type { FindPasswordMark } from '../account-hashes.ts';
import type { ResourceCommit } from '../api.ts';
import { resources } from '../feature.ts';
import type { PasswordChange } from '../hash-passwords.ts';

/**
 * Sets the password of an `account` resource, and changes nothing else. If the account has only a key, the password
 * replaces it. Neither permissions nor the old password are checked. Rejects with `not-found`, with `invalid-options`
 * for a short password, and with `conflict` if the account changes concurrently.
 */
export function setAccountPassword(node: Pick<HostNode, 'parts'>, change: PasswordChange): Promise<ResourceCommit> {
  return hostOf(node).api(resources).setPassword(change);
}

/**
 * Resolves with a lookup of password fingerprints, by which API tokens detect that their creator's password has
 * changed. It reflects the newest commit, including accounts that this node does not run. Rejects if the resources
 * cannot be read.
 */
export function readPasswordMarks(node: Pick<HostNode, 'parts'>): Promise<FindPasswordMark> {
  return hostOf(node).api(resources).readPasswordMarks();
}
