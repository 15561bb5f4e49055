import type { GuessLimit, LoginTry } from '../../../cluster/access/guess-limit.js';
import { readField } from '../../../base/errors.js';
import type { Authenticate, ConnectAttempt } from './device.js';

/** A client that is held back must try again later, and must not take its secret for wrong, unless that is an expired token. */
export interface Held {
  readonly kind: 'refused';
  readonly reason: 'unavailable' | 'bad-credentials';
}

/** Runs the check of a login within the node's limit for wrong secrets. The answer is an admission or a refusal; any other counts as neither. */
export function guardLogin<Answer>(
  guesses: GuessLimit,
  way: LoginTry['way'],
  attempt: ConnectAttempt & Pick<LoginTry, 'hidesAccount' | 'isClientName'>,
  check: () => Answer | Promise<Answer>,
): Promise<Answer | Held> {
  // By default the client id has its own count, because a login may find the secret by it and accept any user name.
  const { remote, user = '', clientId, password, hidesAccount, isClientName = true } = attempt;
  // A transport without client ids gives the user or the address in their place.
  const client = clientId === remote || (way === 'devices' && clientId === user) ? undefined : clientId;
  const login = { way, remote, account: user, hidesAccount, client, isClientName, secret: password };
  return guesses.guard<Answer | Held>(login, check, {
    isRight,
    held: (isExpired) => ({ kind: 'refused', reason: isExpired ? 'bad-credentials' : 'unavailable' }),
  });
}

/** The same hook, within the limit for clients that send a password. */
export function limitGuesses(guesses: GuessLimit, way: LoginTry['way'], authenticate: Authenticate): Authenticate {
  return (attempt) =>
    attempt.password === undefined
      ? authenticate(attempt)
      : guardLogin(guesses, way, attempt, () => authenticate(attempt));
}

function isRight(answer: unknown): boolean | undefined {
  if (readField(answer, 'kind') === 'admitted') return true;
  const reason = readField(answer, 'reason');
  return reason === 'bad-credentials' || reason === 'not-authorized' ? false : undefined;
}
