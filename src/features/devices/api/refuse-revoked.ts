import { readField } from '../../../base/errors.ts';
import type { HostNode } from '../../../host/host-node.ts';
import type { Authenticate } from './device.ts';
import { deviceRevocationsOf, isHook } from './directory.ts';

/**
 * Wraps `authenticate` to close a race with revocations. A revocation happens when a device gets a new secret, is
 * disabled or is removed, and it disconnects the clients that are logged in as that device. It would miss a client
 * whose login is still being checked, which could then be admitted with the old secret. Such a client is refused with
 * `unavailable`, so that it retries.
 */
export function refuseRevoked(node: HostNode, authenticate: Authenticate): Authenticate {
  const revocations = deviceRevocationsOf(node);
  const isCustomHook = isHook(node, authenticate);
  return async (attempt) => {
    // Revocations are numbered. Only those above the current number happen during this check.
    const countAtStart = revocations.count;
    const admission = await authenticate(attempt);
    const user = readField(admission, 'user') ?? attempt.user;
    if (typeof user !== 'string' || readField(admission, 'kind') !== 'admitted') return admission;
    // A custom hook may itself store a new secret for the device at each login, which would refuse every client.
    // `afterHook` returns a number that skips such revocations.
    const since = isCustomHook ? revocations.afterHook(user, countAtStart) : countAtStart;
    // When the client's secret was issued. The expiry of an older secret does not apply to this client.
    const secretSinceMs = admission.kind === 'admitted' ? admission.pass?.secretSinceMs : undefined;
    return revocations.find(user, since, secretSinceMs) === undefined
      ? admission
      : { kind: 'refused', reason: 'unavailable' };
  };
}
