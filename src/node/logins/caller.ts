import { type Access, type AdminArea, adminAreas, type FixedAccess } from '../../cluster/access/api.ts';
import { type Action, always, type Grants, type Subjects } from '../../cluster/access/grants.ts';
import { Principal, type Permission } from '../../cluster/access/principal.ts';
import type { RevokedSignal } from '../../cluster/access/revocations.ts';
import type { Unlisten } from '../../base/listeners.ts';
import { readLoginName } from '../../base/tenant-names.ts';
import type { Clock } from '../../base/clock.ts';
import { Alarm } from '../../base/time/alarm.ts';
import { majorityMs } from '../../base/time/cautious-time.ts';

/** A user of the console, as returned by a login function. */
export interface ConsoleUser {
  readonly name: string;
  /** May do everything. Without it and without `account`, the user sees everything and changes nothing. @defaultValue false */
  readonly mayChange?: boolean;
  /** The user has the permissions of this account of the cluster, and `mayChange` has no effect. @defaultValue none */
  readonly account?: string;
}

/**
 * False for an account with a topic prefix, such as that of an edge whose topics the cluster moves below `/hall1`. In
 * the console, its permissions would refer to other topics, so it is refused however it has logged in.
 */
export function mayUseConsole(access: FixedAccess | undefined, account: string | undefined): boolean {
  return account === undefined || access?.prefixOf?.(account) === undefined;
}

const readerGrants: Grants = { view: always, subscribe: always, receive: always, follow: always };
const fullGrants: Grants = {
  ...readerGrants,
  manage: always,
  publish: always,
  request: always,
  call: always,
  append: always,
  start: always,
  work: always,
  consume: always,
  provide: always,
  join: always,
};

/** The API token by which a user has logged in. */
export interface UsedToken {
  readonly id: string;
  /** The token's own permissions. If undefined, it has all permissions of its creator. */
  readonly grants: Grants | undefined;
  /** The id of the token with which this one was created. */
  readonly parent: string | undefined;
  readonly revoked: RevokedSignal;
  hasExpired(): boolean;
  /** True if the token was revoked, or its creator's password has changed. */
  hasEnded(): boolean;
}

/** Details of a login in addition to its user. */
export interface LoginInfo {
  readonly token?: UsedToken;
  readonly roles?: readonly string[];
  /** When the login expires, by the wall clock. */
  readonly endMs?: number;
}

/**
 * The authenticated sender of a request to the console, or an RSocket client that has logged in. Its principal is the
 * object that holds its permissions and quotas. They come from its account, or else its roles, or else `mayChange`, and
 * an API token can narrow them. The principal is looked up on each use, so a role change takes effect immediately.
 */
export class Caller {
  readonly name: string;
  readonly account: string | undefined;
  /** Derived from the name of the account, so it never changes. */
  readonly tenant: string | undefined;
  readonly token: UsedToken | undefined;
  readonly endMs: number | undefined;
  readonly #access: Access;
  readonly #mayChange: boolean;
  readonly #roles: readonly string[] | undefined;
  readonly #findPrincipal: () => Principal;
  /**
   * Cache of the token's narrowed principal (second element), with the creator's principal from which it was derived
   * (first element).
   */
  #narrowed: readonly [maker: Principal, own: Principal] | undefined;

  /** With `roles`, the user has only the permissions of those roles. */
  constructor({ name, account, mayChange }: ConsoleUser, access: Access, { token, roles, endMs }: LoginInfo = {}) {
    this.#access = access;
    this.token = token;
    this.endMs = endMs;
    this.#roles = roles;
    this.name = name;
    this.account = account;
    this.tenant = account === undefined ? undefined : readLoginName(account).tenant;
    this.#mayChange = mayChange === true;
    const create = (): Principal =>
      roles === undefined
        ? new Principal({ name, grants: this.#mayChange ? fullGrants : readerGrants })
        : access.principalOfRoles(name, roles);
    // A principal is revoked when its roles change, and is then created again.
    let current = create();
    const findPrincipalWithoutAccount = (): Principal => (current.revoked.cancelled ? (current = create()) : current);
    this.#findPrincipal = account === undefined ? findPrincipalWithoutAccount : followAccount(access, account);
  }

  /** The caller's identity for the audit log. */
  get author(): { readonly user: string; readonly account: string } {
    return { user: this.name, account: this.account ?? '' };
  }

  get principal(): Principal {
    const [creator, { token }] = [this.#findPrincipal(), this];
    if (token === undefined) return creator;
    if (this.#narrowed?.[0] !== creator) this.#narrowed = [creator, narrowPrincipal(creator, token)];
    return this.#narrowed[1];
  }

  /** The devices to which the area `devices` is limited; `undefined` for all. */
  get deviceScope(): readonly string[] | undefined {
    return this.principal.scope.devices?.selectors;
  }

  /** True if the account has no permissions until its password is changed. */
  get mustChangePassword(): boolean {
    return this.account !== undefined && this.#access.mustChangePassword?.(this.account) === true;
  }

  /** True for an account or a user of an identity provider. Other names may be shared by many people. */
  get isPersonal(): boolean {
    return this.account !== undefined || this.#roles !== undefined;
  }

  /**
   * Whether the caller has a permission for `name`, which is a topic without wildcards, a service, a stream, or an area
   * of the console such as `devices`.
   */
  allows(permission: Permission, name: string): boolean {
    return this.principal.allows(permission, name);
  }

  /** Throws `unauthorized` unless the caller has the permission. */
  require(permission: Permission, name: string): void {
    this.principal.require(permission, name);
  }

  /**
   * Calls `check` after each change of the caller's account, and when its token is revoked. The login MUST then be
   * verified again, because the password may have changed.
   */
  onRevoked(check: () => void): Unlisten {
    let unlisten: Unlisten;
    const listen = (): void => {
      unlisten = this.#findPrincipal().revoked.listen(() => {
        listen();
        check();
      });
    };
    listen();
    const unlistenToken = this.token?.revoked.listen(check);
    return () => {
      unlisten();
      unlistenToken?.();
    };
  }

  /** Calls `handle` when the login expires. */
  onExpired(clock: Clock, handle: () => void): Unlisten {
    const { endMs } = this;
    if (endMs === undefined) return () => undefined;
    // Timers use the monotonic clock. Set the timer again if it fires early by the wall clock, because the login would
    // still be valid.
    const wait = (): void => alarm.set(clock.now() + endMs - majorityMs(clock));
    const alarm = new Alarm(clock, () => (majorityMs(clock) >= endMs ? handle() : wait()));
    wait();
    return () => alarm.stop();
  }

  /** True if a new check of the login found the same user with the same source of permissions. */
  isSame(other: Caller | undefined): boolean {
    return (
      other?.name === this.name &&
      other.account === this.account &&
      other.#mayChange === this.#mayChange &&
      other.#roles?.join() === this.#roles?.join()
    );
  }

  /** The areas of the console, such as `devices`, for which the caller has this permission. */
  areas(permission: 'view' | 'manage'): readonly AdminArea[] {
    return adminAreas.filter((area) => this.allows(permission, area));
  }
}

/**
 * Returns a lookup of the account's current principal. An account that gets a topic prefix may no longer use the
 * console, so it loses all permissions immediately, even before its connections are checked again.
 */
function followAccount(access: Access, account: string): () => Principal {
  let cached: { readonly accountPrincipal: Principal; readonly effectivePrincipal: Principal } | undefined;
  return () => {
    // A tenant uses its own names for topics and devices, which differ from the cluster-wide ones. `translates-tenants`
    // declares that this entry point converts them, and so may serve the accounts of tenants.
    const accountPrincipal = access.principalOf(account, 'translates-tenants');
    if (cached?.accountPrincipal === accountPrincipal) return cached.effectivePrincipal;
    const { name, revoked } = accountPrincipal;
    cached = {
      accountPrincipal,
      effectivePrincipal: mayUseConsole(access, account)
        ? accountPrincipal
        : new Principal({ name, grants: {}, revoked }),
    };
    return cached.effectivePrincipal;
  };
}

/** The actions that a console user or token can be allowed. */
export const tokenActions = [
  'view',
  'manage',
  'publish',
  'subscribe',
  'request',
  'call',
  'follow',
  'append',
  'start',
  'work',
  'consume',
  'provide',
  'join',
] as const;

/** Creates the principal of a token, which may do only what both its own permissions and its creator's allow. */
function narrowPrincipal(creator: Principal, token: UsedToken): Principal {
  const intersect = <A extends Action>(action: A): ((subject: Subjects[A]) => boolean) | undefined => {
    const tokenAllows: ((subject: Subjects[A]) => boolean) | undefined = (token.grants ?? fullGrants)[action];
    if (tokenAllows === undefined || !creator.hasAny(action)) return undefined;
    return (subject) => !token.hasExpired() && tokenAllows(subject) && creator.allows(action, subject);
  };
  const grants = {
    ...Object.fromEntries(tokenActions.map((action) => [action, intersect(action)])),
    receive: intersect('receive'),
  };
  const { name, scope } = creator;
  // Within a tenant, `part` holds the quotas of the individual account, and the token shares those.
  const { quotas } = creator.part ?? creator;
  const tokenInfo = { id: token.id, creator, hasExpired: () => token.hasExpired() };
  return new Principal({ name, scope, quotas, grants, revoked: token.revoked, token: tokenInfo });
}
