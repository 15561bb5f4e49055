import { isPasswordHash } from '../../cluster/access/passwords.ts';
import { ClusterError } from '../../base/errors.ts';
import { requireUnrestrictedLogin } from '../../node/logins/api-tokens.ts';
import type { Caller } from '../../node/logins/caller.ts';
import type { RequestGuard } from './request-guard.ts';

export interface PasswordParts {
  readonly guard: RequestGuard;
  readonly setPassword: (account: string, password: string) => Promise<unknown>;
}

/**
 * The endpoints that a caller may use before it has replaced its password: those of `scalebus login`, `password` and
 * `logout`. A token created then is only valid as long as the old password.
 */
const endpointsBeforePasswordChange: ReadonlySet<string | undefined> = new Set([
  'POST /api/password',
  'POST /api/tokens/create',
  'POST /api/tokens/revoke',
]);

/**
 * Throws `unauthorized` if the caller must replace its password before it uses this endpoint. Such a caller has no
 * permissions anyway, but this error explains why.
 */
export function requireOwnPassword(caller: Caller, endpoint: string | undefined): void {
  if (!caller.mustChangePassword || endpointsBeforePasswordChange.has(endpoint)) return;
  const message = `${caller.name} must first replace its password: log in at the console, or use scalebus password`;
  throw new ClusterError('unauthorized', message, { ran: false });
}

/**
 * Changes the caller's own password. The old password is required, so that an open page or a token is not enough to
 * take over an account.
 */
export async function changePassword(
  { guard, setPassword }: PasswordParts,
  caller: Caller,
  { old, password, from }: Readonly<Record<'old' | 'password' | 'from', string>>,
): Promise<void> {
  const { name, account } = caller;
  requireUnrestrictedLogin(caller);
  // Users of an external login, such as OIDC, have no account of their own name.
  if (account !== name) {
    throw new ClusterError('unauthorized', `${name} is not an account, so its password is set elsewhere`);
  }
  // An account without console permissions is usually shared by many devices, and one of them must not lock out the
  // others.
  if (!caller.mustChangePassword && !caller.principal.hasAny('view')) {
    throw new ClusterError(
      'unauthorized',
      `${name} has neither the view nor the manage permission, so an administrator sets its password`,
    );
  }
  // A hash would be stored unchanged, with whatever cost parameters it specifies.
  if (isPasswordHash(password)) throw new ClusterError('invalid-options', 'give a password, not its hash');
  // `from` is the client's address, for the limit on wrong passwords.
  const verified = await guard.checkPassword(name, old, from);
  if (verified?.user.account !== name) throw new ClusterError('unauthorized', 'the old password is wrong');
  if (caller.mustChangePassword && password === old) {
    throw new ClusterError('invalid-options', 'give another password than the old one');
  }
  await setPassword(name, password);
}
