import { readField } from '../../../base/errors.js';
import type { HostNode } from '../../../host/host-node.js';
import type { Authenticate } from './device.js';
import { deviceRevocationsOf, isHook } from './directory.js';

/**
 * Wraps `authenticate`, so that a client must retry if the logins of its device were revoked during the check, because
 * the device got a new secret, was disabled or was removed. This closes a race: a gateway applies revocations to a
 * client only after its admission.
 */
export function refuseRevoked(node: HostNode, authenticate: Authenticate): Authenticate {
  const revocations = deviceRevocationsOf(node);
  const isCustomHook = isHook(node, authenticate);
  return async (attempt) => {
    // The counter grows with each revocation, so later ones can be told from earlier ones.
    const countAtStart = revocations.count;
    const admission = await authenticate(attempt);
    const user = readField(admission, 'user') ?? attempt.user;
    if (typeof user !== 'string' || readField(admission, 'kind') !== 'admitted') return admission;
    // A custom hook may itself store a new secret for the device. `afterHook` skips the revocation that this causes.
    const since = isCustomHook ? revocations.afterHook(user, countAtStart) : countAtStart;
    const secretSinceMs = admission.kind === 'admitted' ? admission.pass?.secretSinceMs : undefined;
    return revocations.find(user, since, secretSinceMs) === undefined
      ? admission
      : { kind: 'refused', reason: 'unavailable' };
  };
}
