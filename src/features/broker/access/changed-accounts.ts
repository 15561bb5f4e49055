import type { Access } from '../../../cluster/access/api.js';
import type { SessionRights } from '../../../cluster/access/revocations.js';
import type { Clock } from '../../../base/clock.js';
import { BoundedMap } from '../../../base/collections/bounded-map.js';
import { hashText } from '../../../base/hash.js';

/** An account whose stored sessions need a check, with a hash of its present rights. */
export type ChangedAccount = readonly [user: string, rightsHash: number];

const accountsMax = 10_000;
const keepMs = 600_000;

/** The accounts that have lately lost a right. A broker that starts sees no change, but it may get their sessions before another one has checked them. */
export class ChangedAccounts {
  readonly #access: Access;
  readonly #clock: Pick<Clock, 'now'>;
  readonly #changedAt = new BoundedMap<string, number>(accountsMax);

  constructor(access: Access, clock: Pick<Clock, 'now'>) {
    this.#access = access;
    this.#clock = clock;
  }

  add(user: string): void {
    this.#changedAt.set(user, this.#clock.now());
  }

  /** Says whether this node has seen a change of the account itself. */
  has(user: string): boolean {
    return this.#clock.now() - (this.#changedAt.get(user) ?? -Infinity) < keepMs;
  }

  list(): readonly ChangedAccount[] {
    return [...this.#changedAt].filter(([user]) => this.has(user)).map(([user]) => [user, this.#hashOf(user)]);
  }

  /** `undefined` if this node knows other rights. They may be outdated, and must not end a session. */
  findRights([user, rightsHash]: ChangedAccount): SessionRights | undefined {
    const isKnown = this.#access.accounts.has(user) && this.#hashOf(user) === rightsHash;
    return isKnown ? this.#access.principalOf(user, 'translates-tenants') : undefined;
  }

  #hashOf(user: string): number {
    const access = this.#access;
    return hashText(JSON.stringify([access.rightsOf(user), access.prefixOf?.(user), access.findTenantOf(user)?.name]));
  }
}
