import type { Access } from '../../../cluster/access/api.ts';
import { Revocations } from '../../../cluster/access/revocations.ts';
import type { Logger } from '../../../base/logger.ts';
import { guessesOf } from '../../../host/node-guesses.ts';
import type { WatchedFiles } from '../../../io/nodejs/watched-files.ts';
import { isHook } from '../../devices/api/directory.ts';
import type { Broker } from '../broker.ts';
import type { BrokerCounters } from '../broker-counters.ts';
import type { BrokerSettings, ListenerAccess } from '../broker-settings.ts';
import type { LoginDeps } from '../logins/login-deps.ts';
import type { ResolvedLogin } from '../logins/login-options.ts';
import { openLogin } from '../logins/open-login.ts';
import { tokenKinds } from '../logins/token-login.ts';
import type { Login } from './admitted.ts';
import type { Authorizer } from './authorizer-permissions.ts';
import { ClientGate, type ClientGateDeps } from './client-gate.ts';
import { openHttpAuthorizer } from './http-authorizer.ts';
import type { WatchedAcls } from './watched-acls.ts';

/** The input of `openGates`. */
export interface GatePlan extends Pick<LoginDeps, 'node' | 'onStop'> {
  readonly settings: BrokerSettings;
  readonly counters: BrokerCounters;
}

/**
 * Creates a _gate_ for each listener of a starting broker, in the same order. A gate checks the logins and permissions
 * of one listener's clients. A login method, ACL file or authorizer service that several listeners use is opened once.
 * Rejects with `invalid-options`.
 *
 * `findBroker` returns `undefined` until the broker exists. A later change of an ACL file uses it to disconnect the
 * affected clients.
 */
export async function openGates(
  { node, settings, counters, onStop }: GatePlan,
  files: WatchedFiles,
  findBroker: () => Broker | undefined,
): Promise<readonly ClientGate[]> {
  const { parts } = node;
  const { clock, logger } = parts;
  const { connectsPerMinuteMax, clientIds, sharedGroups, devices } = settings.options;
  const protocol = typeof devices === 'object' ? devices.protocol : undefined;
  const revocations = new Revocations();
  const { addUsers, mayBeToken } = createTokenTest(settings.listeners, parts.access);
  const deps: LoginDeps = {
    node,
    parts,
    files,
    protocol,
    onStop,
    addUsers,
    revoke: (user, why) => revocations.revoke(user, why),
  };
  const shared = { clock, logger, counters, revocations, connectsPerMinuteMax, clientIds, sharedGroups };
  // The path is undefined if the gate has no ACL file, or if an authorizer shares the decisions with that file.
  const aclFileByGate = new Map<ClientGate, string | undefined>();
  const openedLogins = new Map<ResolvedLogin, Login>();
  const authorizers = new Map<ListenerAccess['authorizer'], Authorizer>();
  let acls: WatchedAcls | undefined;
  for (const { access } of settings.listeners) {
    const { aclFile, authorizer, authMethods, ignoresNames } = access;
    const loginKinds = access.logins.flatMap((login) => (typeof login === 'function' ? [] : login.kind));
    for (const login of access.logins) {
      // In a token login, a device sends its access token as user name. It is opened again for each listener, because
      // the permissions that it grants depend on the listener's other logins.
      const isTokenLogin = typeof login !== 'function' && tokenKinds.includes(login.kind);
      if (isTokenLogin || !openedLogins.has(login)) openedLogins.set(login, await openLogin(login, deps, loginKinds));
    }
    if (authorizer !== undefined && !authorizers.has(authorizer)) {
      authorizers.set(authorizer, await openHttpAuthorizer(authorizer, deps));
    }
    // The ACL code is imported on demand, because it needs a large library for the regular expressions in ACL files.
    if (aclFile !== undefined) {
      acls ??= new (await import('./watched-acls.ts')).WatchedAcls({ files, findBroker, gates: aclFileByGate });
    }
    const gate = new ClientGate({
      ...shared,
      isTenant: (name) => parts.access.findTenant(name) !== undefined,
      failedLoginLimit: guessesOf(node),
      mayBeToken,
      findsSecretsByUser: authMethods === undefined && access.logins.every(findsSecretByUser),
      // All gates share the deny list and the reconnect counts of the first one.
      sibling: aclFileByGate.keys().next().value,
      logins: access.logins.flatMap((login) => openedLogins.get(login) ?? []),
      hooks: new Set(access.logins.filter((login) => isHook(node, login))),
      authMethods,
      ignoresNames,
      defaultPermissions: aclFile === undefined ? undefined : await acls?.open(aclFile),
      authorizer: authorizers.get(authorizer),
    });
    aclFileByGate.set(gate, authorizer === undefined ? aclFile : undefined);
  }
  warnOfLoginsWithoutRules(settings.listeners, logger);
  return [...aclFileByGate.keys()];
}

function findsSecretByUser(login: ResolvedLogin): boolean {
  return typeof login !== 'function' && ['accounts', 'password-file', 'certificate', 'anonymous'].includes(login.kind);
}

/**
 * Creates `mayBeToken`, the test for user names that must not be logged. It is needed only if some listener has a token
 * login. A device may then send its access token as user name to any listener, with or without a password, so only the
 * names of known users are safe to log. A login that has its own list of users, such as a password file, makes them
 * known through `addUsers`.
 */
function createTokenTest(
  listeners: BrokerSettings['listeners'],
  access: Pick<Access, 'accounts'>,
): Pick<LoginDeps, 'addUsers'> & Pick<ClientGateDeps, 'mayBeToken'> {
  const logins = listeners.flatMap((listener) => listener.access.logins);
  if (!logins.some((login) => typeof login !== 'function' && tokenKinds.includes(login.kind))) return {};
  const knownUserTests = [(user: string): boolean => access.accounts.has(user)];
  return {
    addUsers: (has) => void knownUserTests.push(has),
    mayBeToken: (user) => !knownUserTests.some((has) => has(user)),
  };
}

function warnOfLoginsWithoutRules(listeners: BrokerSettings['listeners'], logger: Logger): void {
  const unrestrictedLogins = listeners.flatMap(({ access: { aclFile, authorizer, logins, ignoresNames } }) =>
    (aclFile ?? authorizer) === undefined && !ignoresNames ? logins.flatMap(describeWithoutRules) : [],
  );
  if (unrestrictedLogins.length === 0) return;
  logger.warn('clients of these MQTT logins may use every topic; give an ACL file or an authorizer', {
    logins: [...new Set(unrestrictedLogins)].join(', '),
  });
}

/**
 * Returns the name of a login for the warning if it has no topic rules of its own, and an empty list otherwise. A login
 * that is a function is application code, which is responsible for its own rules.
 */
function describeWithoutRules(login: ResolvedLogin): readonly string[] {
  if (typeof login === 'function') return [];
  const { kind } = login;
  if (kind === 'jwt' || kind === 'http') return [`${kind} (where it gives no acl)`];
  if (kind === 'sql') return login.aclQuery === undefined ? ['sql (it has no aclQuery)'] : [];
  // The listed kinds restrict topics themselves.
  return ['accounts', 'devices', 'jetlinks', ...tokenKinds].includes(kind) ? [] : [kind];
}
