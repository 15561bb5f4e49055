/**
 * The two HTTP endpoints with which a browser logs in at the console (the web server of a node) through an OpenID
 * Connect provider, by the authorization code flow.
 */
import { ClusterError, errorText } from '../../base/errors.ts';
import { refusal, textResponse } from '../error-response.ts';
import { type ConsoleRequest, type PlainResponse, readHeader } from '../http-message.ts';
import type { GuardParts } from './request-guard.ts';

const noProvider = 'this console has no OIDC provider';
/** Time that a user has to log in at the provider. */
const loginSeconds = 600;

/**
 * Redirects a browser to the provider. The state of the login is in a cookie, so a node stores nothing for
 * unauthenticated clients, and any node can complete the login.
 */
export async function beginOidc({ oidc }: GuardParts): Promise<PlainResponse> {
  if (oidc === undefined) return refusal(404, noProvider);
  const { url, pending } = await (await oidc.provider()).begin();
  const secure = oidc.settings.url.startsWith('https:') ? '; Secure' : '';
  const value = `${pending.state}.${pending.nonce}.${pending.verifier}`;
  // `SameSite=Lax`, because the browser returns from another site and would not send a `Strict` cookie.
  return redirect(url, `scalebus-oidc=${value}; Max-Age=${loginSeconds}; HttpOnly; SameSite=Lax${secure}`);
}

/** Handles the redirect back from the provider, and opens a session for the browser. */
export async function endOidc(parts: GuardParts, request: ConsoleRequest): Promise<PlainResponse> {
  const { oidc, failedLoginLimit: guesses, cookies, audit, logger } = parts;
  if (oidc === undefined) return refusal(404, noProvider);
  const cookie = /(?:^|; *)scalebus-oidc=([\w-]+)\.([\w-]+)\.([\w-]+)/.exec(readHeader(request, 'cookie') ?? '');
  if (cookie === null) {
    return textResponse('This login has not begun in this browser, or took too long. Begin again.', 403);
  }
  const [, state = '', nonce = '', verifier = ''] = cookie;
  const provider = await oidc.provider();
  // Exchange the authorization code for the user's claims, unless this client has failed to log in too often.
  const claims = await guesses.guard(
    { way: 'console', remote: request.from, account: oidc.rateLimitNameOf() },
    () =>
      provider.finish(request.query, { state, nonce, verifier }).catch((error: unknown) => {
        logger.warn('a login at the OIDC provider has failed', { error: errorText(error), from: request.from });
        return undefined;
      }),
    {
      isSecretCorrect: (found) => found !== undefined,
      held: () => {
        throw new ClusterError('overloaded', 'too many failed logins: wait a minute');
      },
    },
  );
  if (claims === undefined) return textResponse('The login has failed. Begin again, or see the log of the node.', 403);
  const user = oidc.findUser(claims);
  const entry = {
    user: user?.name ?? `${String(claims['sub'])} (oidc)`,
    from: request.from,
    action: 'login',
    subject: '',
  };
  audit.record({ ...entry, result: user === undefined ? 'unauthorized' : 'done' });
  if (user === undefined) return textResponse('The provider knows you, but you have no role in this cluster.', 403);
  // A proxy may have terminated TLS, and a browser sends no `Origin` header when it follows a redirect.
  const isSecure = request.isSecure || oidc.settings.url.startsWith('https:');
  return redirect(
    '../',
    cookies.open({ ...request, isSecure }, (token) => oidc.toSession(user, token)),
  );
}

function redirect(location: string, cookie: string): PlainResponse {
  return { ...textResponse('See the header location.', 303), headers: { location, 'set-cookie': cookie } };
}
