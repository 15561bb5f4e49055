import { allPermissions, badCredentials, type BrokerAuthenticate, nextLogin } from '../access.ts';
import { aclToPermissions } from '../access/topic-rules.ts';
import { findAddress } from '../../../base/address.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { bytesToText } from '../../../base/text.ts';
import type { HttpLogin } from './login-options.ts';
import { type HttpResponse, HttpClient, urlToRequest } from '../../../io/http-client/http-client.ts';
import { type LoginDeps, watchLoginTls } from './login-deps.ts';

/**
 * Creates the broker's login method `http`, which authenticates each MQTT client with an HTTP service. Request and
 * response have the fields that authentication services use for the EMQX broker. The result `ignore` passes the client
 * on to the next login method.
 */
export async function createHttpLogin(login: HttpLogin, deps: LoginDeps): Promise<BrokerAuthenticate> {
  const { url, timeoutMs } = login;
  const headers = { 'content-type': 'application/json', ...login.headers };
  const tls = await watchLoginTls(login.tls ?? {}, deps);
  return async ({ clientId, user, password = emptyBytes, remote }) => {
    const peerhost = findAddress(remote)?.host;
    const body = JSON.stringify({
      clientid: clientId,
      username: user ?? '',
      password: bytesToText(password),
      peerhost,
    });
    const signal = AbortSignal.timeout(timeoutMs);
    const response = parseResponse(
      await client.request({ ...urlToRequest(url, headers, tls()), method: 'POST', body, signal }),
    );
    const [result, acl, expiry] = ['result', 'acl', 'expire_at'].map((name) => readField(response, name) ?? undefined);
    if (result === 'ignore') return nextLogin;
    if (result === 'deny') return badCredentials;
    if (result !== 'allow') throw invalidResponseError('no result: allow, deny or ignore');
    const admission = { kind: 'admitted', ...(typeof expiry === 'number' ? { untilMs: expiry * 1000 } : {}) } as const;
    if (readField(response, 'is_superuser') === true) return { ...admission, ...allPermissions };
    return acl === undefined ? admission : { ...admission, ...aclToPermissions(acl, { clientId, user }) };
  };
}

/** Resends are enabled, because a login request is safe to repeat. */
const client = new HttpClient({ responseBytesMax: 262_144, resends: true });

function parseResponse({ status, text }: HttpResponse): unknown {
  if (status === 204) return { result: 'allow' };
  if (status === 401 || status === 403) return { result: 'deny' };
  if (status !== 200) throw invalidResponseError(`the status ${status}`);
  return JSON.parse(text);
}

function invalidResponseError(what: string): ClusterError {
  return new ClusterError('unavailable', `the answer of the login service has ${what}`);
}
