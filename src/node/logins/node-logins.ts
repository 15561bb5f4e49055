/**
 * Assembles the login checks of a node's entry points, which are its consoles and its RSocket logins. A session is the
 * login of a browser. It is held by the node that opened it, and the other consoles look it up there.
 */
import { createHash } from 'node:crypto';
import { call, defineService } from '../../cluster/rpc/contract.ts';
import { waitUntil } from '../../base/time/waiting.ts';
import { healthOf } from '../../host/node-health.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { perNode } from '../../host/host-of.ts';
import { passwordsOf } from '../../host/node-passwords.ts';
import { callEachNode } from '../../host/operations/call-nodes.ts';
import { wiresOf } from '../../host/operations/wire.ts';
import { NodeSecrets } from '../../io/nodejs/node-secrets.ts';
import { registry } from '../../state/registry/feature.ts';
import { readPasswordMarks } from '../../state/resources/api/account-password.ts';
import { ApiTokens, type TokenNotifier } from './api-tokens.ts';
import { isLoadingAccounts, Logins, type LoginSources, type SessionUser } from './logins.ts';
import { SessionTable } from './session-table.ts';

/** The service by which consoles share sessions, and announce the end of a token. */
export const sessionsContract = defineService('scalebus.console', {
  version: '1.0.0',
  methods: {
    findSession: call<string, readonly SessionUser[]>({ idempotent: true }),
    endSession: call<string>({ idempotent: true }),
  },
});
const { endSession } = wiresOf(sessionsContract);
/** How long a login waits for a starting node to load its accounts. */
const accountsWaitMs = 2000;

/** Returns the session table of a node. The first call also registers the service that shares it with other nodes. */
export const sessionsOf = perNode('sessions', ({ parts, clusterParts }): SessionTable => {
  const sessions = new SessionTable(parts.clock);
  clusterParts.rpc.register(sessionsContract, {
    findSession: (token) => [sessions.find(token) ?? []].flat(),
    endSession: (token) => sessions.end(token),
  });
  return sessions;
});

/** Creates the password and API token checks for one entry point. The caller MUST stop `tokens`. */
export function createLogins(
  host: FeatureHost,
  sources: Pick<LoginSources, 'users' | 'login' | 'accounts'>,
): { readonly logins: Logins; readonly tokens: ApiTokens } {
  const { clock, logger, access } = host.parts;
  const secrets = new NodeSecrets();
  const hasAccounts = (): boolean => sources.accounts === undefined || !isLoadingAccounts(host.startup);
  const logins = new Logins({
    ...sources,
    secrets,
    passwords: passwordsOf(host),
    sha256: (bytes) => createHash('sha256').update(bytes).digest(),
    waitForAccounts: () => waitUntil(clock, accountsWaitMs, hasAccounts, (check) => host.startup.listen(check)),
  });
  const tokens = new ApiTokens({
    registry: host.api(registry),
    clock,
    logger,
    access,
    logins,
    secrets,
    notifier: createTokenNotifier(host),
    health: healthOf(host),
    // The fingerprints of the accounts' passwords, by which tokens are found to be obsolete.
    readPasswordFingerprints: () => readPasswordMarks(host),
  });
  return { logins, tokens };
}

/**
 * Announces a token revocation through the `endSession` call, as the session `token <id>`. No cookie can have
 * that value.
 */
function createTokenNotifier(host: FeatureHost): TokenNotifier {
  const prefix = 'token ';
  return {
    notifyRevoked: (id) => callEachNode(host.rpc, endSession, prefix + id, { timeoutMs: 1000 }),
    onRevoked: (handle) =>
      sessionsOf(host).listen((name) => {
        if (name.startsWith(prefix)) handle(name.slice(prefix.length));
      }),
  };
}
