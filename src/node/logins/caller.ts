import { type Access, type AdminArea, adminAreas, type FixedAccess } from '../../cluster/access/api.js';
import { type Action, always, type Grants, type Subjects } from '../../cluster/access/grants.js';
import { Principal, type Right } from '../../cluster/access/principal.js';
import type { RevokedSignal } from '../../cluster/access/revocations.js';
import type { Unlisten } from '../../base/listeners.js';
import { readLoginName } from '../../base/tenant-names.js';
import type { Clock } from '../../base/clock.js';
import { Alarm } from '../../base/time/alarm.js';
import { majorityMs } from '../../base/time/cautious-time.js';

/** Who uses the console, as a login function says. */
export interface ConsoleUser {
  readonly name: string;
  /** May do everything. Without it and without `account`, the user sees everything and changes nothing. @defaultValue false */
  readonly mayChange?: boolean;
  /** The user has the permissions of this account of the cluster, and `mayChange` has no effect. @defaultValue none */
  readonly account?: string;
}

/** The rights of an account with a prefix name other topics than they would here, so the console refuses it, however it has logged in. */
export function mayUseConsole(access: FixedAccess | undefined, account: string | undefined): boolean {
  return account === undefined || access?.prefixOf?.(account) === undefined;
}

const readerGrants: Grants = { view: always, subscribe: always, receive: always, follow: always };
const changerGrants: Grants = {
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
  /** `undefined`: it has all rights of its maker. */
  readonly grants: Grants | undefined;
  /** The id of the token that has made it. */
  readonly parent: string | undefined;
  readonly revoked: RevokedSignal;
  hasExpired(): boolean;
  /** Says whether it was revoked, or its maker has another password. */
  hasEnded(): boolean;
}

/** What a login knows beyond its user. */
export interface LoginFacts {
  readonly token?: UsedToken;
  readonly roles?: readonly string[];
  /** When the login expires, by the wall clock. */
  readonly endMs?: number;
}

/** The sender of a request. It asks the accounts for its principal each time, so a changed role counts at once. */
export class Caller {
  readonly name: string;
  readonly account: string | undefined;
  /** It follows from the name of the account, so it never changes. */
  readonly tenant: string | undefined;
  readonly token: UsedToken | undefined;
  readonly endMs: number | undefined;
  readonly #access: Access;
  readonly #mayChange: boolean;
  readonly #roles: readonly string[] | undefined;
  readonly #findPrincipal: () => Principal;
  #narrowed: readonly [maker: Principal, own: Principal] | undefined;

  /** With `roles`, the user has only their rights. */
  constructor({ name, account, mayChange }: ConsoleUser, access: Access, { token, roles, endMs }: LoginFacts = {}) {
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
        ? new Principal({ name, grants: this.#mayChange ? changerGrants : readerGrants })
        : access.principalOfRoles(name, roles);
    let own = create();
    const findOwn = (): Principal => (own.revoked.cancelled ? (own = create()) : own);
    this.#findPrincipal = account === undefined ? findOwn : followAccount(access, account);
  }

  /** Who it is, for the audit log. */
  get author(): { readonly user: string; readonly account: string } {
    return { user: this.name, account: this.account ?? '' };
  }

  get principal(): Principal {
    const [maker, { token }] = [this.#findPrincipal(), this];
    if (token === undefined) return maker;
    if (this.#narrowed?.[0] !== maker) this.#narrowed = [maker, narrowPrincipal(maker, token)];
    return this.#narrowed[1];
  }

  /** The devices to which the area `devices` is limited; `undefined` for all. */
  get deviceScope(): readonly string[] | undefined {
    return this.principal.scope.devices?.selectors;
  }

  /** Says whether its account has no rights until it has replaced its password. */
  get mustChangePassword(): boolean {
    return this.account !== undefined && this.#access.mustChangePassword?.(this.account) === true;
  }

  /** Says whether it is an account or a user of a provider. Other names may stand for many people. */
  get isPersonal(): boolean {
    return this.account !== undefined || this.#roles !== undefined;
  }

  /** `name` is a topic without wildcards, a service, a stream or an area. */
  allows(right: Right, name: string): boolean {
    return this.principal.allows(right, name);
  }

  /** Throws `unauthorized` unless the caller has the right. */
  require(right: Right, name: string): void {
    this.principal.require(right, name);
  }

  /** Calls `check` after each change of its account. The login MUST then be checked again, because the password may be another one. */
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
    // Timers follow another clock, and a check that comes a moment early would find the login valid.
    const wait = (): void => alarm.set(clock.now() + endMs - majorityMs(clock));
    const alarm = new Alarm(clock, () => (majorityMs(clock) >= endMs ? handle() : wait()));
    wait();
    return () => alarm.stop();
  }

  /** Says whether a new check of the login has found the same user with the same source of rights. */
  isSame(other: Caller | undefined): boolean {
    return (
      other?.name === this.name &&
      other.account === this.account &&
      other.#mayChange === this.#mayChange &&
      other.#roles?.join() === this.#roles?.join()
    );
  }

  areas(right: 'view' | 'manage'): readonly AdminArea[] {
    return adminAreas.filter((area) => this.allows(right, area));
  }
}

/** An account that gets a prefix has no right from then on, also before its connections are checked again. */
function followAccount(access: Access, account: string): () => Principal {
  let last: { readonly found: Principal; readonly own: Principal } | undefined;
  return () => {
    const found = access.principalOf(account, 'translates-tenants');
    if (last?.found === found) return last.own;
    const { name, revoked } = found;
    last = { found, own: mayUseConsole(access, account) ? found : new Principal({ name, grants: {}, revoked }) };
    return last.own;
  };
}

/** The actions of a console. */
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

/** A token may do only what its own rights and its maker both allow. */
function narrowPrincipal(maker: Principal, token: UsedToken): Principal {
  const both = <A extends Action>(action: A): ((subject: Subjects[A]) => boolean) | undefined => {
    const own: ((subject: Subjects[A]) => boolean) | undefined = (token.grants ?? changerGrants)[action];
    if (own === undefined || !maker.hasAny(action)) return undefined;
    return (subject) => !token.hasExpired() && own(subject) && maker.allows(action, subject);
  };
  const grants = {
    ...Object.fromEntries(tokenActions.map((action) => [action, both(action)])),
    receive: both('receive'),
  };
  const { name, scope } = maker;
  const { quotas } = maker.part ?? maker;
  const facts = { id: token.id, maker, hasExpired: () => token.hasExpired() };
  return new Principal({ name, scope, quotas, grants, revoked: token.revoked, token: facts });
}
