import type { Devices } from '../../devices/api.ts';
import { badCredentials, type BrokerAuthenticate, nextLogin } from '../access.ts';
import type { Login } from '../access/admitted.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import type { Access } from '../../../cluster/access/api.ts';
import type { Passwords } from '../../../cluster/access/passwords.ts';
import { readLoginName } from '../../../base/tenant-names.ts';
import { passwordsOf } from '../../../host/node-passwords.ts';
import { DevicePermissions } from './device-permissions.ts';
import { createJetLinksLogin } from './jetlinks-login.ts';
import { admitEnrolling, enrolTopicsOf } from './enrolling-client.ts';
import { createTokenLogin, tokenKinds } from './token-login.ts';
import { createHttpLogin } from './http-login.ts';
import type { ResolvedLogin } from './login-options.ts';
import { findPasswordCheck, isSameSecret, readPasswordFile, sha256 } from './password-hashes.ts';
import { withTenantDevices } from './tenant-device-login.ts';
import type { LoginDeps } from './login-deps.ts';
import { deviceRevocationsOf, devicesOf } from '../../devices/api/directory.ts';
import { withProvisioning } from '../../devices/api/provisioning.ts';
import { followLabels } from '../../devices/api/follow-labels.ts';

/**
 * Creates the function for one entry of the broker's option `logins`, which lists its authentication methods. That
 * function admits a client, refuses it, or returns `nextLogin` if it does not know the client. `kinds` lists the kinds
 * of all logins of its listener. Rejects with `invalid-options`.
 */
export async function openLogin(login: ResolvedLogin, deps: LoginDeps, kinds?: readonly string[]): Promise<Login> {
  const { parts, onStop, revoke } = deps;
  // A custom hook may also use the device directory, so it needs the revocations of devices too.
  if (typeof login === 'function' || ['devices', 'jetlinks', ...tokenKinds].includes(login.kind)) {
    onStop(deviceRevocationsOf(deps.node).listen(revoke));
  }
  if (typeof login === 'function') return login;
  if (login.kind === 'password-file') return openPasswordFile(login.file, deps);
  if (login.kind === 'jwt') return (await import('./jwt-login.ts')).createJwtLogin(login, deps);
  if (login.kind === 'jetlinks') return createJetLinksLogin(deps.node);
  if (tokenKinds.includes(login.kind)) return createTokenLogin(deps, kinds ?? [login.kind]);
  if (login.kind === 'http') return createHttpLogin(login, deps);
  if (login.kind === 'sql') return (await import('./sql-login.ts')).createSqlLogin(login, deps);
  if (login.kind === 'anonymous') return ({ user }) => (user === undefined ? { kind: 'admitted' } : nextLogin);
  if (login.kind === 'devices') {
    const devices = { authenticate: withProvisioning(deps.node, devicesOf(deps.node).authenticate, 'with-tenants') };
    const revocations = deviceRevocationsOf(deps.node);
    const permissions = new DevicePermissions(deps);
    const tenantDeps = { revocations, access: parts.access, permissions };
    return permissions.withClientIds(
      withTenantDevices(createDeviceLogin(devices, permissions), devices.authenticate, tenantDeps),
    );
  }
  if (login.kind === 'certificate') return byCertificate;
  // The remaining kind is `accounts`. Its permissions may depend on the labels of devices.
  await followLabels(deps.node);
  onStop(parts.access.revocations.listen(revoke));
  return byAccount(parts.access, passwordsOf(deps.node));
}

/**
 * The login `accounts`, which checks the key or password of a cluster account. It refuses an account that must change
 * its password, or whose tenant is blocked, for example suspended. Only a blocked tenant has a `phase`.
 */
function byAccount(access: Access, passwords: Passwords): Login {
  return ({ user = '', password = emptyBytes }) => {
    const key = access.keyOf(user);
    const passwordHash = access.passwordOf?.(user);
    if (key === undefined && passwordHash === undefined) return nextLogin;
    // The principal is fetched first, so that a change of the account during the password check revokes it.
    // `translates-tenants` states that the broker adds a tenant's prefix to names itself, so accounts of tenants are
    // accepted.
    const principal = access.principalOf(user, 'translates-tenants');
    const admission =
      access.mustChangePassword?.(user) === true || principal.scope.tenant?.phase !== undefined
        ? ({ kind: 'refused', reason: 'not-authorized' } as const)
        : ({ kind: 'admitted', principal } as const);
    // The client sends the account's key as its password. If the key was configured as a string, `key` is its SHA-256,
    // and otherwise the key itself, so both comparisons are tried.
    if (key !== undefined && (isSameSecret(sha256(password), key) || isSameSecret(password, key))) return admission;
    if (passwordHash === undefined) return badCredentials;
    return passwords
      .check(passwordHash, password, readLoginName(user).tenant)
      .then((isCorrect) => (isCorrect && access.passwordOf?.(user) === passwordHash ? admission : badCredentials));
  };
}

const byCertificate: BrokerAuthenticate = ({ certificate }) => {
  const user = certificate?.authorized === true ? certificate.names[0] : undefined;
  return user === undefined ? nextLogin : { kind: 'admitted', user };
};

async function openPasswordFile(path: string, { files, revoke, addUsers }: LoginDeps): Promise<BrokerAuthenticate> {
  let hashes: ReadonlyMap<string, string> = new Map();
  addUsers?.((user) => hashes.has(user));
  const changed = new Set<string>();
  const why = 'its account has changed';
  const read = (text: string): void => {
    const before = hashes;
    hashes = readPasswordFile(text);
    for (const [user, hash] of before) {
      if (hashes.get(user) === hash) continue;
      changed.add(user);
      // Sessions are preserved, because a tool that rewrites the file gives the same password a new hash.
      revoke(user, { why, keepsSessions: true, endsWills: true });
    }
  };
  // The last callback runs once the file has stopped changing. Only then does a missing user count as removed, so that
  // a half-written file ends no sessions.
  await files.watch([path], read, () => {
    for (const user of changed) if (!hashes.has(user)) revoke(user, { why, keepsSessions: false });
    changed.clear();
  });
  return async ({ user = '', password = emptyBytes }) => {
    const hash = hashes.get(user);
    if (hash === undefined) return nextLogin;
    const isCorrect = (await findPasswordCheck(hash)?.(password)) === true;
    // The file may have changed during the check.
    return isCorrect && hashes.get(user) === hash ? { kind: 'admitted' } : badCredentials;
  };
}

/** The broker login `devices`: the user is `product/id`, and may use only the topics of that device. */
function createDeviceLogin(devices: Pick<Devices, 'authenticate'>, permissions: DevicePermissions): Login {
  return async (attempt) => {
    const { user = '' } = attempt;
    if (!permissions.isDevice(user)) return nextLogin;
    const admission = await devices.authenticate(attempt);
    if (admission.kind === 'refused') return admission;
    // `enrol` is set if the device has only the secret of its product, with which it may request one of its own.
    if (admission.pass?.enrol !== undefined) return admitEnrolling({ name: user }, enrolTopicsOf(user), admission.pass);
    return { ...admission, ...permissions.permissionsOf(user, admission.pass) };
  };
}
