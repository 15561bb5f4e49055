import type { Revocations } from '../../../cluster/access/revocations.js';
import { readField } from '../../../core/errors.js';
import type { Authenticate } from './device.js';

/** The same hook, but a client whose device was revoked during the check must try again. A gateway follows a client only from its admission on. */
export function refuseRevoked(revocations: Revocations, authenticate: Authenticate): Authenticate {
  return async (attempt) => {
    const since = revocations.count;
    const admission = await authenticate(attempt);
    const user = readField(admission, 'user') ?? attempt.user;
    const isRevoked = typeof user === 'string' && revocations.find(user, since) !== undefined;
    return isRevoked && readField(admission, 'kind') === 'admitted'
      ? { kind: 'refused', reason: 'unavailable' }
      : admission;
  };
}
