/**
 * Protects the logins of MQTT clients and devices against password guessing, by running each check through the node's
 * `GuessLimit`, which throttles clients after too many wrong secrets. The parameter `way` names the entry point of the
 * login, such as `mqtt` or `devices`.
 */
import type { GuessLimit, LoginAttempt } from '../../../cluster/access/guess-limit.js';
import { readField } from '../../../base/errors.js';
import type { Authenticate, ConnectAttempt } from './device.js';

/**
 * Refusal of a throttled login. The reason is `unavailable`, so that the client retries later and does not conclude
 * that its secret is wrong. Only an expired token gets `bad-credentials`.
 */
export interface ThrottledLogin {
  readonly kind: 'refused';
  readonly reason: 'unavailable' | 'bad-credentials';
}

/**
 * Runs a login check under the node's limit on wrong secrets. A result that is neither an admission nor a refusal of
 * the credentials counts as neither success nor failure.
 */
export function guardLogin<Result>(
  guesses: GuessLimit,
  way: LoginAttempt['way'],
  attempt: ConnectAttempt & Pick<LoginAttempt, 'hidesAccount' | 'isClientName'>,
  check: () => Result | Promise<Result>,
): Promise<Result | ThrottledLogin> {
  // `isClientName` makes failures also count per client id. That is the default, because a login may look up the secret
  // by client id and accept any user name.
  const { remote, user = '', clientId, password, hidesAccount, isClientName = true } = attempt;
  // A transport without client ids fills that field with the user name or the remote address, which are already
  // counted.
  const client = clientId === remote || (way === 'devices' && clientId === user) ? undefined : clientId;
  const login = { way, remote, account: user, hidesAccount, client, isClientName, secret: password };
  return guesses.guard<Result | ThrottledLogin>(login, check, {
    isRight: isSecretCorrect,
    // The result for an attempt that is throttled.
    held: (isExpired) => ({ kind: 'refused', reason: isExpired ? 'bad-credentials' : 'unavailable' }),
  });
}

/** Wraps an authentication hook, so that clients that send a password are subject to the limit on wrong secrets. */
export function limitGuesses(guesses: GuessLimit, way: LoginAttempt['way'], authenticate: Authenticate): Authenticate {
  return (attempt) =>
    attempt.password === undefined
      ? authenticate(attempt)
      : guardLogin(guesses, way, attempt, () => authenticate(attempt));
}

/** Returns `undefined` if the result says nothing about the secret, for example because the check was unavailable. */
function isSecretCorrect(result: unknown): boolean | undefined {
  if (readField(result, 'kind') === 'admitted') return true;
  const reason = readField(result, 'reason');
  return reason === 'bad-credentials' || reason === 'not-authorized' ? false : undefined;
}
