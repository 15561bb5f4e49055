import { createRemoteJWKSet, customFetch, errors, jwtVerify } from 'jose';
import * as client from 'openid-client';
import { ClusterError } from '../../base/errors.ts';
import { timeToDate } from '../../base/date-text.ts';
import { readCertificates } from '../../io/tls/certificates.ts';
import { toConnectTls } from '../../io/tls/tls-options.ts';
import { createFetch } from './provider-fetch.ts';
import type { OidcSettings } from './oidc-options.ts';

/** The claims of a token, by name. */
export type Claims = Readonly<Record<string, unknown>>;

/** The random values of a login in progress. The browser stores them until it returns from the provider. */
export type PendingLogin = Readonly<Record<'state' | 'nonce' | 'verifier', string>>;

/** A client for one OpenID Connect provider. */
export interface OidcProvider {
  /** Starts a login, and returns the authorization URL to which the browser is redirected. */
  begin(): Promise<{ readonly url: string; readonly pending: PendingLogin }>;
  /**
   * Exchanges the authorization code in the callback's query for an ID token, and returns its claims. Rejects if any
   * check fails.
   */
  finish(query: URLSearchParams, pending: PendingLogin): Promise<Claims>;
  /**
   * Returns the claims of an access token, or `undefined` if it is invalid. Rejects if the provider's keys cannot be
   * fetched.
   */
  verify(token: string, audience: string, nowMs: number): Promise<Claims | undefined>;
  /** Returns the time from which `verify` rejects the token with these claims. */
  expiryMsOf(claims: Claims): number;
}

const timeoutSeconds = 5;
const clockToleranceSeconds = 30;

/**
 * Fetches the configuration of the provider. This file is imported on demand, when a console first uses a provider.
 * `finish` validates ID tokens against the machine's time plus `skewMs`.
 */
export async function discoverProvider(settings: OidcSettings, skewMs: number): Promise<OidcProvider> {
  const { issuer, clientId, clientSecret, scope, tls = {} } = settings;
  const send = createFetch(toConnectTls({ ...tls, ...(await readCertificates(tls)) }));
  const clientAuth = clientSecret === undefined ? client.None() : client.ClientSecretBasic(clientSecret);
  const metadata = { [client.clockSkew]: Math.round(skewMs / 1000) };
  const config = await client.discovery(new URL(issuer), clientId, metadata, clientAuth, {
    timeout: timeoutSeconds,
    execute: [client.enableNonRepudiationChecks],
    [client.customFetch]: send,
  });
  const { issuer: advertisedIssuer, jwks_uri: keysUrl } = config.serverMetadata();
  if (keysUrl === undefined || !keysUrl.startsWith('https:')) {
    throw new ClusterError('incompatible', `${issuer} names no keys that can be read over HTTPS`);
  }
  const keys = createRemoteJWKSet(new URL(keysUrl), { timeoutDuration: timeoutSeconds * 1000, [customFetch]: send });
  const callback = `${settings.url.replace(/\/$/, '')}/api/oidc-callback`;
  return {
    begin: async () => {
      const [state, nonce, verifier] = [client.randomState(), client.randomNonce(), client.randomPKCECodeVerifier()];
      const challenge = await client.calculatePKCECodeChallenge(verifier);
      const proofs = { state, nonce, code_challenge: challenge, code_challenge_method: 'S256' };
      const { href } = client.buildAuthorizationUrl(config, { redirect_uri: callback, scope, ...proofs });
      return { url: href, pending: { state, nonce, verifier } };
    },
    finish: async (query, { state, nonce, verifier }) => {
      const checks = { expectedState: state, expectedNonce: nonce, pkceCodeVerifier: verifier, idTokenExpected: true };
      const tokens = await client.authorizationCodeGrant(config, new URL(`${callback}?${query.toString()}`), checks);
      return tokens.claims() ?? {};
    },
    expiryMsOf: (claims) => 1000 * (Math.ceil(Number(claims['exp'])) + clockToleranceSeconds),
    verify: async (token, audience, nowMs) => {
      try {
        const checks = {
          issuer: advertisedIssuer,
          audience,
          requiredClaims: ['exp'],
          clockTolerance: clockToleranceSeconds,
        };
        return (await jwtVerify(token, keys, { ...checks, currentDate: timeToDate(nowMs) })).payload;
      } catch (error) {
        if (error instanceof errors.JOSEError && !outageCodes.has(error.code)) return undefined;
        throw error;
      }
    },
  };
}

/** Error codes that mean that the provider's keys are unavailable, not that the token is invalid. */
const outageCodes: ReadonlySet<string> = new Set(['ERR_JOSE_GENERIC', 'ERR_JWKS_TIMEOUT', 'ERR_JWKS_INVALID']);
