import { type Access, type AdminArea, adminAreas } from '../../cluster/access/api.js';
import { always, type Grants } from '../../cluster/access/grants.js';
import { Principal, type Right } from '../../cluster/access/principal.js';
import type { Unlisten } from '../../core/listeners.js';

/** Who uses the console, as a login function says. */
export interface ConsoleUser {
  readonly name: string;
  /** May do everything. Without it and without `account`, the user sees everything and changes nothing. @defaultValue false */
  readonly mayChange?: boolean;
  /** The user has the rights of this account of the cluster, and `mayChange` has no effect. @defaultValue none */
  readonly account?: string;
}

const readerGrants: Grants = { view: always, subscribe: always, receive: always, follow: always };
const changerGrants: Grants = { ...readerGrants, manage: always, publish: always, request: always, call: always };

/** The sender of a request. It asks the accounts for its principal each time, so a changed role counts at once. */
export class Caller {
  readonly name: string;
  readonly account: string | undefined;
  readonly #mayChange: boolean;
  readonly #findPrincipal: () => Principal;

  constructor({ name, account, mayChange }: ConsoleUser, access: Access) {
    this.name = name;
    this.account = account;
    this.#mayChange = mayChange === true;
    const own = new Principal({ name, grants: this.#mayChange ? changerGrants : readerGrants });
    this.#findPrincipal = account === undefined ? () => own : () => access.principalOf(account);
  }

  get principal(): Principal {
    return this.#findPrincipal();
  }

  /** The devices to which the area `devices` is limited; `undefined` for all. */
  get deviceScope(): readonly string[] | undefined {
    return this.principal.scope.devices?.selectors;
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
      unlisten = this.principal.revoked.listen(() => {
        listen();
        check();
      });
    };
    listen();
    return () => unlisten();
  }

  /** Says whether a new check of the login has found the same user with the same source of rights. */
  isSame(other: Caller | undefined): boolean {
    return other?.name === this.name && other.account === this.account && other.#mayChange === this.#mayChange;
  }

  areas(right: 'view' | 'manage'): readonly AdminArea[] {
    return adminAreas.filter((area) => this.allows(right, area));
  }
}
