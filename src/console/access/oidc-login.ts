import type { Access } from '../../cluster/access/api.ts';
import { after, type Clock, type MonotonicMs } from '../../base/clock.ts';
import { majorityMs, readMachineMs } from '../../base/time/cautious-time.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import type { Secrets } from '../../base/secrets.ts';
import { textToBytes } from '../../base/text.ts';
import { Caller, type LoginInfo } from '../../node/logins/caller.ts';
import type { SessionUser } from '../../node/logins/logins.ts';
import type { OidcSettings } from './oidc-options.ts';
import type { Claims, OidcProvider } from './oidc-provider.ts';

/** A user of the provider who has at least one role in this cluster. */
export interface OidcUser {
  readonly name: string;
  /** The values of the roles claim that are mapped to roles. */
  readonly groups: readonly string[];
}

interface OidcParts {
  readonly clock: Clock;
  readonly access: Access;
  readonly secrets: Secrets;
}

/**
 * Delay before a failed discovery is retried, so that unauthenticated clients cannot trigger one per request while the
 * provider is down.
 */
const retryMs = 5000;
/**
 * Change of the clock skew above which the provider is discovered again. The client library takes the skew only when a
 * client is created.
 */
const skewChangeMsMax = 15_000;

/**
 * Lets the users of an OpenID Connect provider use the console, the web server of a node. It turns an access token or a
 * browser session into a `Caller`, the identity and permissions of a request, by mapping the user's groups at the
 * provider to roles of the cluster.
 */
export class OidcLogin {
  readonly settings: OidcSettings;
  readonly #parts: OidcParts;
  #provider: Promise<OidcProvider> | undefined;
  /** Set after a failed discovery. Until this time, `#provider` remains the rejected promise. */
  #retryAt: MonotonicMs | undefined;
  /**
   * The time on which most nodes of the cluster agree, minus this machine's time, as given to the current `#provider`.
   * Tokens are validated against the former, in case this machine's clock is wrong.
   */
  #skewMs = 0;

  /** Throws `invalid-options`. */
  constructor(settings: OidcSettings, parts: OidcParts) {
    if (settings.audience === settings.clientId) {
      throw new ClusterError(
        'invalid-options',
        'option oidc: with clientId as audience, every ID token would open the API',
      );
    }
    this.settings = settings;
    this.#parts = parts;
  }

  /** Returns the provider, which is discovered on first use. Rejects with `unavailable`. */
  provider(): Promise<OidcProvider> {
    const { clock } = this.#parts;
    if (this.#retryAt !== undefined && clock.now() >= this.#retryAt) this.#provider = this.#retryAt = undefined;
    const skewMs = majorityMs(clock) - readMachineMs(clock);
    if (Math.abs(skewMs - this.#skewMs) > skewChangeMsMax) [this.#provider, this.#skewMs] = [undefined, skewMs];
    this.#provider ??= import('./oidc-provider.ts')
      .then(({ discoverProvider }) => discoverProvider(this.settings, this.#skewMs))
      .catch((cause: unknown) => {
        this.#retryAt = after(clock.now(), retryMs);
        throw new ClusterError('unavailable', `the provider ${this.settings.issuer} cannot be used`, { cause });
      });
    return this.#provider;
  }

  /** Returns the account name under which failed attempts are counted. All OIDC users share it. */
  rateLimitNameOf(): string {
    return 'user of the provider';
  }

  /** Verifies an access token and returns its caller, or `undefined` if the token is not accepted. */
  async check(token: string): Promise<Caller | undefined> {
    const { audience } = this.settings;
    if (audience === undefined) return undefined;
    const provider = await this.provider();
    const claims = await provider.verify(token, audience, majorityMs(this.#parts.clock));
    const user = claims && this.findUser(claims);
    return user && this.#toCaller(user, { endMs: provider.expiryMsOf(claims) });
  }

  /**
   * Returns `undefined` if the claims have no name or map to no role. The suffix `(oidc)` distinguishes the name from
   * account names.
   */
  findUser(claims: Claims): OidcUser | undefined {
    const { nameClaim, rolesClaim, roles } = this.settings;
    const name = readClaim(claims, nameClaim);
    const values = new Set<unknown>([readClaim(claims, rolesClaim)].flat());
    const groups = Object.keys(roles).filter((group) => values.has(group));
    return typeof name === 'string' && groups.length > 0 ? { name: `${name.slice(0, 200)} (oidc)`, groups } : undefined;
  }

  /**
   * Creates the data of a user's browser session. `token` is the secret of the session, and `proof` is an HMAC of it
   * that identifies this provider. Consoles without this provider therefore reject the session.
   */
  toSession({ name, groups }: OidcUser, token: string): SessionUser {
    return { user: { name }, groups, proof: this.#computeProof(token) };
  }

  /**
   * Returns the caller of a session, with the roles that this console maps its groups to. Returns `undefined` for a
   * session of another provider.
   */
  resume({ user: { name }, groups = [], proof }: SessionUser, token: string): Caller | undefined {
    const isFromThisProvider = proof !== undefined && this.#parts.secrets.isEqual(proof, this.#computeProof(token));
    return isFromThisProvider ? this.#toCaller({ name, groups }) : undefined;
  }

  #computeProof(token: string): Uint8Array {
    const { issuer, clientId, rolesClaim } = this.settings;
    return this.#parts.secrets.hmac(textToBytes(JSON.stringify([issuer, clientId, rolesClaim])), textToBytes(token));
  }

  #toCaller({ name, groups }: OidcUser, info: LoginInfo = {}): Caller | undefined {
    const roles = Object.entries(this.settings.roles).flatMap(([group, groupRoles]) =>
      groups.includes(group) ? groupRoles : [],
    );
    return roles.length === 0 ? undefined : new Caller({ name }, this.#parts.access, { ...info, roles });
  }
}

/** Reads a claim by its full name or else as a dotted path, because a name such as a URL may itself contain dots. */
function readClaim(claims: Claims, name: string): unknown {
  return claims[name] ?? name.split('.').reduce<unknown>((value, step) => readField(value, step), claims);
}
