import { ClusterError } from '../../core/errors.js';
import { type AdminArea, adminAreas, type FixedAccess, type Rights } from '../../cluster/access/api.js';

/** Who uses the console, as a login function says. */
export interface ConsoleUser {
  readonly name: string;
  /** May do everything. Without it and without `account`, the user sees everything and changes nothing. @defaultValue false */
  readonly mayChange?: boolean;
  /** The user has the rights of this account of the cluster, and `mayChange` has no effect. @defaultValue none */
  readonly account?: string;
}

const readRights: ReadonlySet<keyof Rights> = new Set<keyof Rights>(['view', 'subscribe', 'follow']);

/** The sender of a request with its rights. It asks the accounts each time, so a changed role counts at once. */
export class Caller {
  readonly name: string;
  readonly account: string | undefined;
  readonly #mayChange: boolean;
  readonly #access: FixedAccess;

  constructor(user: ConsoleUser, access: FixedAccess) {
    this.name = user.name;
    this.account = user.account;
    this.#mayChange = user.mayChange === true;
    this.#access = access;
  }

  /** The devices to which the area `devices` is limited; `undefined` for all. */
  get deviceScope(): readonly string[] | undefined {
    const devices = this.account === undefined ? [] : this.#access.rightsOf(this.account).devices;
    return devices.length === 0 ? undefined : devices;
  }

  /** `name` is a topic without wildcards, a service, a stream or an area. */
  allows(right: keyof Rights, name: string): boolean {
    // Only the audit log publishes there.
    if (right === 'publish' && /^\/*audit\/+console(\/|$)/.test(name)) return false;
    // The built-in services check no rights, so they would open everything.
    if (right === 'call' && name.startsWith('scalebus.')) return false;
    const { account } = this;
    if (account === undefined) return this.#mayChange || readRights.has(right);
    if (right === 'view' && this.#access.allows(account, 'manage', name)) return true;
    return this.#access.allows(account, right, name);
  }

  /** Throws `unauthorized` unless the caller has the right. */
  require(right: keyof Rights, name: string): void {
    if (this.allows(right, name)) return;
    const text = `${this.name} lacks the right ${right} for ${JSON.stringify(name.slice(0, 200))}`;
    throw new ClusterError('unauthorized', text, { ran: false });
  }

  /** Says whether the caller has a right for anything. */
  hasAny(right: keyof Rights): boolean {
    return this.account === undefined ? this.allows(right, '*') : this.#access.rightsOf(this.account)[right].length > 0;
  }

  /** Says whether a new check of the login has found the same user with the same source of rights. */
  isSame(other: Caller | undefined): boolean {
    return other?.name === this.name && other.account === this.account && other.#mayChange === this.#mayChange;
  }

  areas(right: 'view' | 'manage'): readonly AdminArea[] {
    return adminAreas.filter((area) => this.allows(right, area));
  }
}
