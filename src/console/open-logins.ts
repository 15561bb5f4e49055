import { createHash } from 'node:crypto';
import { passwordsOf } from '../host/node-passwords.js';
import { NodeSecrets } from '../io/nodejs/node-secrets.js';
import { registry } from '../state/registry/feature.js';
import { readPasswordMarks, setAccountPassword } from '../state/resources/api/account-password.js';
import { ApiTokens } from './access/api-tokens.js';
import { Logins } from './access/logins.js';
import { OidcLogin } from './access/oidc-login.js';
import { createTokenNotifier, SessionCookies } from './access/session-cookies.js';
import { hostOf } from '../host/host-of.js';
import type { ClusterNode } from '../node/cluster-node.js';
import type { ConsoleParts } from './console-app.js';
import type { ConsoleSettings } from './console-options.js';
import { serveConsole } from './console-service.js';

/** Creates the parts of a console that know its users. */
export function openLogins(
  node: ClusterNode,
  options: ConsoleSettings,
): Pick<
  ConsoleParts,
  'logins' | 'cookies' | 'tokens' | 'oidc' | 'authenticate' | 'recheckMs' | 'corsOrigins' | 'setPassword'
> {
  const { clock, logger, access } = node.parts;
  const { users = {}, login, authenticate, recheckMs = 1000, corsOrigins } = options;
  const { sessions } = serveConsole(node);
  const secrets = new NodeSecrets();
  const logins = new Logins({
    users: login === undefined ? users : {},
    login,
    accounts: options.accounts === false ? undefined : access,
    secrets,
    passwords: passwordsOf(node),
    sha256: (bytes) => createHash('sha256').update(bytes).digest(),
  });
  const oidc = options.oidc && new OidcLogin(options.oidc, { clock, access, secrets });
  const notifier = createTokenNotifier(node, sessions);
  return {
    oidc,
    logins,
    authenticate,
    recheckMs,
    corsOrigins,
    cookies: new SessionCookies({ node, clock, logger, secrets, logins, sessions, oidc }),
    tokens: new ApiTokens({
      registry: hostOf(node).api(registry),
      clock,
      logger,
      access,
      logins,
      secrets,
      notifier,
      readMarks: () => readPasswordMarks(node),
    }),
    setPassword: (account, password) => setAccountPassword(node, { account, password, by: account }),
  };
}
