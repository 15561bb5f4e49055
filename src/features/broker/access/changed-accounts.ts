import type { Access } from '../../../cluster/access/api.ts';
import type { SessionRights } from '../../../cluster/access/revocations.ts';
import type { Clock } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { hashText } from '../../../base/hash.ts';

/** An account whose persistent sessions must be checked, with a hash of its current permissions. */
export type ChangedAccount = readonly [user: string, permissionsHash: number];

const accountsMax = 10_000;
const retentionMs = 600_000;

/**
 * Tracks the accounts that have recently lost a permission. Their persistent MQTT sessions must be checked against the
 * new permissions. A newly started broker has not seen those changes, but may take over the sessions before another
 * broker has checked them, so it gets this list from the other brokers.
 */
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

  /** Whether this node has itself seen a recent change of the account. */
  has(user: string): boolean {
    return this.#clock.now() - (this.#changedAt.get(user) ?? -Infinity) < retentionMs;
  }

  list(): readonly ChangedAccount[] {
    return [...this.#changedAt].filter(([user]) => this.has(user)).map(([user]) => [user, this.#hashOf(user)]);
  }

  /**
   * Takes an entry from the `list` of another broker, and returns the account's permissions on this node. Returns
   * `undefined` if their hash differs from the one in the entry. This node's permissions may then be outdated, and no
   * session must be ended because of them.
   */
  findPermissions([user, permissionsHash]: ChangedAccount): SessionRights | undefined {
    const isSameVersion = this.#access.accounts.has(user) && this.#hashOf(user) === permissionsHash;
    // `translates-tenants` states that the caller maps a tenant's names itself, so accounts of tenants are accepted.
    return isSameVersion ? this.#access.principalOf(user, 'translates-tenants') : undefined;
  }

  #hashOf(user: string): number {
    const access = this.#access;
    return hashText(JSON.stringify([access.rightsOf(user), access.prefixOf?.(user), access.findTenantOf(user)?.name]));
  }
}
