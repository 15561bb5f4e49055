import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { SignJWT } from 'jose';
import { createFetch } from '../../../src/console/access/provider-fetch.ts';
import { pem } from './site.ts';
import { Provider, type Adapter, type AdapterPayload, type Configuration } from 'oidc-provider';

const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
const fetchTls = createFetch({ ca: pem('cluster-ca') });

/** The client of the console at the provider, and the audience of its API. */
export const oidcClient = { clientId: 'scalebus', clientSecret: 'the secret of the console', audience: 'urn:scalebus' };

/** Follows redirects with the cookies of one browser. */
export class Browser {
  readonly #cookies = new Map<string, string>();

  get cookie(): string {
    return Array.from(this.#cookies, (pair) => pair.join('=')).join('; ');
  }

  /** Gives the first answer that is no redirect, or the first redirect to an address that contains `until`. */
  async visit(url: string, until: string): Promise<{ status: number; next: string }> {
    const headers = { cookie: this.cookie };
    const response = await (url.startsWith('https:')
      ? fetchTls(url, { headers })
      : fetch(url, { redirect: 'manual', headers }));
    await response.body?.cancel();
    for (const line of response.headers.getSetCookie()) {
      const [, name = '', value = ''] = /^([^=]+)=([^;]*)/.exec(line) ?? [];
      this.#cookies.set(name, value);
    }
    const location = response.headers.get('location');
    const next = location === null ? '' : new URL(location, url).href;
    return next === '' || new URL(next).pathname.includes(until)
      ? { status: response.status, next }
      : this.visit(next, until);
  }
}

/** A provider on loopback. It logs in `user` without a question, and each user is in the group of its own name. */
export class TestProvider {
  user = '';
  readonly #server = createServer({ cert: pem('node-a'), key: pem('node-a-key') });

  get issuer(): string {
    return `https://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  async listen(): Promise<void> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
  }

  /** Begins to answer, for the console that browsers reach at this URL. */
  serve(consoleUrl: string): void {
    const provider = new Provider(this.issuer, configure(`${consoleUrl}api/oidc-callback`));
    const handle = provider.callback();
    this.#server.on('request', (request, response) => {
      if (request.url?.startsWith('/interaction/') !== true) return void handle(request, response);
      const grant = new provider.Grant({ accountId: this.user, clientId: oidcClient.clientId });
      grant.addOIDCScope('openid profile');
      const login = { accountId: this.user };
      return void grant
        .save()
        .then((grantId) => provider.interactionFinished(request, response, { login, consent: { grantId } }));
    });
  }

  stop(): void {
    this.#server.close().closeAllConnections();
  }

  /** An access token from the provider, for a script in a group. */
  async fetchToken(group: string, audience: string = oidcClient.audience): Promise<string> {
    const { clientId, clientSecret } = oidcClient;
    const response = await fetchTls(`${this.issuer}/token`, {
      method: 'POST',
      headers: {
        'content-type': 'application/x-www-form-urlencoded',
        authorization: `Basic ${btoa(`${clientId}:${encodeURIComponent(clientSecret)}`)}`,
      },
      body: new URLSearchParams({ grant_type: 'client_credentials', resource: audience, group }),
    });
    const body = (await response.json()) as { access_token?: string };
    return body.access_token ?? assert.fail(JSON.stringify(body));
  }

  /** A token with the key of the provider, but with claims that it would not give. */
  sign(claims: object): Promise<string> {
    const usual = {
      iss: this.issuer,
      aud: oidcClient.audience,
      sub: 'script',
      exp: Math.floor(Date.now() / 1000) + 600,
    };
    return new SignJWT({ ...usual, ...claims }).setProtectedHeader({ alg: 'RS256', kid: 'only' }).sign(privateKey);
  }
}

function configure(callback: string): Configuration {
  const { clientId, clientSecret } = oidcClient;
  const grants = ['authorization_code', 'client_credentials'];
  return {
    clients: [{ client_id: clientId, client_secret: clientSecret, redirect_uris: [callback], grant_types: grants }],
    jwks: { keys: [{ ...privateKey.export({ format: 'jwk' }), kid: 'only' }] },
    adapter: createStore,
    cookies: { keys: ['the key of the cookies'] },
    claims: { profile: ['groups'] },
    conformIdTokenClaims: false,
    pkce: { required: () => true },
    ttl: { AccessToken: 600, ClientCredentials: 600, Grant: 600, IdToken: 600, Interaction: 600, Session: 600 },
    findAccount: (_context, sub) => ({ accountId: sub, claims: () => ({ sub, groups: [sub] }) }),
    extraTokenClaims: ({ oidc }) => ({ groups: [oidc.body?.['group']] }),
    features: {
      devInteractions: { enabled: false },
      clientCredentials: { enabled: true },
      resourceIndicators: {
        getResourceServerInfo: (_context, audience) => ({ scope: '', audience, accessTokenFormat: 'jwt' }),
      },
    },
  };
}

/** The provider warns of its own store in memory. */
function createStore(): Adapter {
  const items = new Map<string, AdapterPayload>();
  const findBy = (field: 'uid' | 'userCode') => async (value: string) =>
    [...items.values()].find((one) => one[field] === value);
  return {
    upsert: async (id, item) => void items.set(id, item),
    find: async (id) => items.get(id),
    findByUid: findBy('uid'),
    findByUserCode: findBy('userCode'),
    consume: async (id) => void items.set(id, { ...items.get(id), consumed: 1 }),
    destroy: async (id) => void items.delete(id),
    revokeByGrantId: async (grant) =>
      items.forEach(({ grantId }, id) => {
        if (grantId === grant) items.delete(id);
      }),
  };
}
