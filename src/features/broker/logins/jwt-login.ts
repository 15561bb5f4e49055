import { createPublicKey, createSecretKey } from 'node:crypto';
import {
  createRemoteJWKSet,
  customFetch,
  errors,
  type JWTPayload,
  jwtVerify,
  type JWTVerifyGetKey,
  type JWTVerifyOptions,
} from 'jose';
import { badCredentials, type BrokerAdmission, type BrokerAuthenticate, nextLogin } from '../access.ts';
import { aclToPermissions } from '../access/topic-rules.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import { readField } from '../../../base/errors.ts';
import { LimitedLog } from '../../../base/limited-log.ts';
import { bytesToText } from '../../../base/text.ts';
import type { JwtLogin } from './login-options.ts';
import { HttpClient, urlToRequest } from '../../../io/http-client/http-client.ts';
import { isPem } from '../../../io/tls/tls-options.ts';
import { type LoginDeps, watchLoginTls } from './login-deps.ts';
import { timeToDate } from '../../../base/date-text.ts';
import { majorityMs } from '../../../base/time/cautious-time.ts';

/**
 * Creates the broker's login method `jwt`, which admits MQTT clients whose password is a valid JSON Web Token. The
 * token's claims give the user, the end of the connection and optionally an ACL. A token that is signed with another
 * key is passed to the next login method, so that keys can be rotated.
 */
export async function createJwtLogin(login: JwtLogin, deps: LoginDeps): Promise<BrokerAuthenticate> {
  const { issuer, audience, userClaim, clientIdClaim } = login;
  // A token is accepted after its `exp` only if the operator has set a tolerance.
  const [earlyMs, lateMs] = [login.clockToleranceMs ?? 60_000, login.clockToleranceMs ?? 0];
  const key = await openKey(login, deps);
  const { clock, logger } = deps.parts;
  const log = new LimitedLog(logger, clock);
  const checks = {
    ...withoutUndefined({ issuer, audience }),
    algorithms: login.secret === undefined ? publicKeyAlgorithms : hmacAlgorithms,
    clockTolerance: earlyMs / 1000,
  };
  return async ({ clientId, password }) => {
    const token = password === undefined ? '' : bytesToText(password);
    if (!/^[\w-]+\.[\w-]+\.[\w-]+$/.test(token)) return nextLogin;
    // The client learns only that its password is wrong, so the reason is logged.
    const logReason = (reason: string): void =>
      log.warn('a token has a valid signature, but is not accepted', { clientId: clientId.slice(0, 200), reason });
    const refuse = (reason: string): BrokerAdmission => {
      logReason(reason);
      return badCredentials;
    };
    let claims: JWTPayload;
    try {
      // `majorityMs` is the wall time on which most nodes agree.
      claims = await verify(token, key, { ...checks, currentDate: timeToDate(majorityMs(clock)) });
    } catch (error) {
      if (error instanceof errors.JWTExpired) return refuse(expired);
      if (isEarly(error)) logReason('it is not valid yet; check the clocks, or raise clockTolerance');
      // Only with a JWKS server can an error have a cause other than the token.
      if (login.jwksUrl === undefined || tokenErrors.some((errorClass) => error instanceof errorClass)) {
        return nextLogin;
      }
      throw error;
    }
    // The library has applied `earlyMs` to the expiry too, so the expiry is checked again with `lateMs`.
    const { acl, exp } = claims;
    const untilMs = exp === undefined ? undefined : exp * 1000 + lateMs;
    if (untilMs !== undefined && untilMs <= majorityMs(clock)) return refuse(expired);
    // The user name in CONNECT proves nothing.
    const user = findName(claims, userClaim);
    if (user === undefined) return refuse(`it has no claim ${userClaim}; name the claim of the user in userClaim`);
    if (clientIdClaim !== undefined && findName(claims, clientIdClaim) !== clientId) {
      return refuse(`its claim ${clientIdClaim} is not the client id`);
    }
    const permissions = acl === undefined ? {} : aclToPermissions(acl, { clientId, user });
    return { kind: 'admitted', user, ...permissions, ...withoutUndefined({ untilMs }) };
  };
}

const expired = 'it has expired';

function isEarly(error: unknown): boolean {
  return error instanceof errors.JWTClaimValidationFailed && error.claim === 'nbf';
}

/** Verifies a token. During a key rotation, a token without `kid` matches several keys, so each of them is tried. */
async function verify(token: string, key: JWTVerifyGetKey, checks: JWTVerifyOptions): Promise<JWTPayload> {
  try {
    return (await jwtVerify(token, key, checks)).payload;
  } catch (error) {
    if (!(error instanceof errors.JWKSMultipleMatchingKeys)) throw error;
    let triesLeft = keysMax;
    for await (const candidate of error) {
      const [result] = await Promise.allSettled([jwtVerify(token, candidate, checks)]);
      if (result.status === 'fulfilled') return result.value.payload;
      if (!(result.reason instanceof errors.JWSSignatureVerificationFailed)) throw result.reason;
      if ((triesLeft -= 1) === 0) break;
    }
    throw new errors.JWSSignatureVerificationFailed();
  }
}

/** Maximum number of keys that are tried for one token. It bounds the work that an unauthenticated client can cause. */
const keysMax = 10;

/**
 * Reads a claim as a name. The full claim name is tried before the dotted path, because claim names are often URLs. A
 * number that is not a safe integer is rejected: after rounding it could name another user.
 */
function findName(claims: JWTPayload, name: string): string | undefined {
  const value = claims[name] ?? name.split('.').reduce<unknown>((outer, field) => readField(outer, field), claims);
  if (typeof value === 'number') return Number.isSafeInteger(value) ? String(value) : undefined;
  return typeof value === 'string' ? value : undefined;
}

const hmacAlgorithms = ['HS256', 'HS384', 'HS512'];
const publicKeyAlgorithms = [
  'EdDSA',
  'Ed25519',
  ...['RS', 'PS', 'ES'].flatMap((kind) => [256, 384, 512].map((bits) => kind + bits)),
];
const tokenErrors = [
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
    // An inline key needs no file. `watch` then calls the function without an argument.
    return deps.files.watch(isPem(publicKey) ? [] : [publicKey], (text = publicKey) => createPublicKey(text));
  }
  const key = createSecretKey(secret, 'utf8');
  return () => key;
}

async function openKeyServer(url: string, login: JwtLogin, deps: LoginDeps): Promise<JWTVerifyGetKey> {
  const tls = await watchLoginTls(login.tls ?? {}, deps);
  const client = new HttpClient({ responseBytesMax: 4_194_304, resends: true });
  return createRemoteJWKSet(new URL(url), {
    [customFetch]: async (_url, { headers, signal }) => {
      const request = urlToRequest(url, Object.fromEntries(headers), tls());
      const { status, text } = await client.request({ ...request, method: 'GET', signal });
      return new Response(status === 200 ? text : null, { status });
    },
  });
}
