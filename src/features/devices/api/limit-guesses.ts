/**
 * Protects the logins of MQTT clients and devices against password guessing, by running each check through the node's
 * `GuessLimit`, which throttles clients after too many wrong secrets. The parameter `way` names the entry point of the
 * login, such as `mqtt` or `devices`.
 */
import type { GuessLimit, LoginAttempt } from '../../../cluster/access/guess-limit.ts';
import { readField } from '../../../base/errors.ts';
import type { Authenticate, ConnectAttempt } from './device.ts';

/**
 * Refusal of a throttled login. The reason is `unavailable`, so that the client retries later and does not conclude
 * that its secret is wrong. Only an expired token gets `bad-credentials`.
 */
export interface ThrottledLogin {
  readonly kind: 'refused';
  readonly reason: 'unavailable' | 'bad-credentials';
}

/**
 * Runs `check`, unless the client is throttled because of earlier wrong secrets. A result that neither admits the
 * client nor refuses its credentials, such as `unavailable`, does not count as a guess.
 */
export function guardLogin<Result>(
  guesses: GuessLimit,
  entryPoint: LoginAttempt['way'],
  attempt: ConnectAttempt & Pick<LoginAttempt, 'hidesAccount' | 'countsByClientId'>,
  check: () => Result | Promise<Result>,
): Promise<Result | ThrottledLogin> {
  // Wrong secrets are counted per user name and per remote address. With `isClientName` they are also counted per
  // client id. That is the default, because a login may look up the secret by client id and accept any user name, so an
  // attacker could avoid the limit by changing the user name. `hidesAccount` keeps a user name that may be a token out
  // of the log.
  const { remote, user = '', clientId, password, hidesAccount, countsByClientId: isClientName = true } = attempt;
  // A transport without client ids uses the user name or the remote address as the client id. Omit it then, because
  // those two are already counted.
  const client = clientId === remote || (entryPoint === 'devices' && clientId === user) ? undefined : clientId;
  const login = {
    way: entryPoint,
    remote,
    account: user,
    hidesAccount,
    client,
    countsByClientId: isClientName,
    secret: password,
  };
  return guesses.guard<Result | ThrottledLogin>(login, check, {
    isSecretCorrect,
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
