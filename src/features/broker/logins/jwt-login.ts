import { createPublicKey, createSecretKey } from 'node:crypto';
import { createRemoteJWKSet, customFetch, errors, type JWTPayload, jwtVerify, type JWTVerifyGetKey } from 'jose';
import { badCredentials, type BrokerAuthenticate, nextLogin } from '../access.js';
import { aclToRights } from '../access/topic-rules.js';
import { withoutUndefined } from '../../../core/option-checks.js';
import { bytesToText } from '../../../core/text.js';
import type { JwtLogin } from './login-options.js';
import { HttpClient, urlToRequest } from '../../../io/http-client/http-client.js';
import { isPem } from '../../../io/tls/tls-options.js';
import { type LoginDeps, watchLoginTls } from './login-deps.js';
import { timeToDate } from '../../../core/date-text.js';

/** Admits clients whose password is a valid token. A token of another key is left to the next login, so that keys can be changed. */
export async function createJwtLogin(login: JwtLogin, deps: LoginDeps): Promise<BrokerAuthenticate> {
  const { issuer, audience, userClaim, clientIdClaim } = login;
  const key = await openKey(login, deps);
  const { clock } = deps.parts;
  const checks = withoutUndefined({ issuer, audience, algorithms: login.secret === undefined ? signatures : hmacs });
  return async ({ clientId, password }) => {
    const token = password === undefined ? '' : bytesToText(password);
    if (!/^[\w-]+\.[\w-]+\.[\w-]+$/.test(token)) return nextLogin;
    let claims: JWTPayload;
    try {
      claims = (await jwtVerify(token, key, { ...checks, currentDate: timeToDate(clock.wallMs()) })).payload;
    } catch (error) {
      if (error instanceof errors.JWTExpired) return badCredentials;
      // Only a server of keys can fail for another reason than the token.
      if (login.jwksUrl === undefined || tokenFaults.some((fault) => error instanceof fault)) return nextLogin;
      throw error;
    }
    // The user name in CONNECT proves nothing.
    const { [userClaim]: user, acl, exp } = claims;
    if (typeof user !== 'string' || (clientIdClaim !== undefined && claims[clientIdClaim] !== clientId)) {
      return badCredentials;
    }
    const rights = acl === undefined ? {} : aclToRights(acl, { clientId, user });
    return { kind: 'admitted', user, ...rights, ...(exp === undefined ? {} : { untilMs: exp * 1000 }) };
  };
}

const hmacs = ['HS256', 'HS384', 'HS512'];
const signatures = [
  'EdDSA',
  'Ed25519',
  ...['RS', 'PS', 'ES'].flatMap((kind) => [256, 384, 512].map((bits) => kind + bits)),
];
const tokenFaults = [
  errors.JWSInvalid,
  errors.JWTInvalid,
  errors.JOSEAlgNotAllowed,
  errors.JWKSNoMatchingKey,
  errors.JWTClaimValidationFailed,
  errors.JWSSignatureVerificationFailed,
];

async function openKey(login: JwtLogin, deps: LoginDeps): Promise<JWTVerifyGetKey> {
  const { secret, publicKey = '', jwksUrl } = login;
  if (jwksUrl !== undefined) return openKeyServer(jwksUrl, login, deps);
  if (secret === undefined) {
    return deps.files.watch(isPem(publicKey) ? [] : [publicKey], (text = publicKey) => createPublicKey(text));
  }
  const key = createSecretKey(secret, 'utf8');
  return () => key;
}

async function openKeyServer(url: string, login: JwtLogin, deps: LoginDeps): Promise<JWTVerifyGetKey> {
  const tls = await watchLoginTls(login.tls ?? {}, deps);
  const client = new HttpClient({ answerBytesMax: 4_194_304, resends: true });
  return createRemoteJWKSet(new URL(url), {
    [customFetch]: async (_url, { headers, signal }) => {
      const place = urlToRequest(url, Object.fromEntries(headers), tls());
      const { status, text } = await client.request({ ...place, method: 'GET', signal });
      return new Response(status === 200 ? text : null, { status });
    },
  });
}
