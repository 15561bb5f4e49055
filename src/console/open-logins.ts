import { NodeSecrets } from '../io/nodejs/node-secrets.js';
import { setAccountPassword } from '../state/resources/api/account-password.js';
import { OidcLogin } from './access/oidc-login.js';
import { SessionCookies } from './access/session-cookies.js';
import { hostOf } from '../host/host-of.js';
import type { ClusterNode } from '../node/cluster-node.js';
import type { ConsoleParts } from './console-app.js';
import type { ConsoleSettings } from './console-options.js';
import { serveConsole } from './console-service.js';
import { createLogins } from '../node/logins/node-logins.js';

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
  const { logins, tokens } = createLogins(hostOf(node), {
    users: login === undefined ? users : {},
    login,
    accounts: options.accounts === false ? undefined : access,
  });
  const oidc = options.oidc && new OidcLogin(options.oidc, { clock, access, secrets });
  return {
    oidc,
    logins,
    authenticate,
    recheckMs,
    corsOrigins,
    cookies: new SessionCookies({ node, clock, logger, secrets, logins, sessions, oidc }),
    tokens,
    setPassword: (account, password) => setAccountPassword(node, { account, password, by: account }),
  };
}
