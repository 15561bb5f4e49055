/**
 * Extension points through which features report what they store for tenants, the customers who share a cluster. The
 * same search serves to remove a tenant's data and to report its usage. An item is one stored thing, such as a device
 * or a registry key.
 */
import type { Tenant } from '../cluster/access/tenant.ts';
import type { ExtensionPoint } from './feature.ts';

/**
 * Removes one item of a tenant. It may be called repeatedly, concurrently on several nodes, and for an item that is
 * already gone. If it rejects, a later search finds the item again.
 */
export type RemoveItem = () => unknown;

/**
 * Collects the items that a feature holds for tenants. `what` is a human-readable plural, such as `devices`. Items of
 * other tenants and of the operator are ignored.
 */
export interface TenantSearch {
  /** The tenants whose items are searched for. */
  readonly tenants: ReadonlySet<string>;
  /** True if the search includes this tenant's items, so that a `TenantPart` can skip the others. */
  includes(tenant: string | undefined): boolean;
  /** Reports an item that no other node reports, such as local data. Its `bytes` count toward the tenant's storage. */
  reportLocal(what: string, tenant: string | undefined, remove: RemoveItem, bytes?: number): void;
  /** Reports an item that several nodes report, such as a registry key. Only one of them may pass its `bytes`. */
  reportShared(what: string, tenant: string | undefined, remove: RemoveItem, bytes?: number): void;
  /**
   * Marks the search as incomplete, with the reason why items may have been missed. The removal of a tenant does not
   * finish before a complete search.
   */
  markIncomplete(why: string): void;
}

/**
 * Reports everything that a feature stores for tenants on this node, including in its data directory. It changes
 * nothing. A rejection marks the search as incomplete.
 */
export type TenantPart = (search: TenantSearch) => Promise<void>;

/**
 * Each feature that stores data for tenants contributes its `tenant-part.ts`. See
 * docs/decisions/0111-the-end-of-a-tenant.md.
 */
export const tenantParts: ExtensionPoint<TenantPart> = { name: 'data of tenants' };

/** The item type (`what`) that a usage report counts as the devices of a tenant. */
export const devicesItemType = 'devices';

/** A quota of a tenant, and its current use. */
export interface QuotaUse {
  /** The quota's field in the tenant document, such as `connectionsMax`. */
  readonly quota: string;
  readonly unit: 'count' | 'bytes';
  readonly limit: number;
  /** Undefined for a limit that applies to each item separately, or whose use is not tracked. */
  readonly used?: number;
  /** The node with the highest use, if the quota applies per node. */
  readonly node?: string;
}

/**
 * A feature with a cluster-wide tenant quota contributes its `tenant-quota.ts`. The function resolves with `undefined`
 * if the tenant has no such quota.
 */
export const tenantQuotas: ExtensionPoint<(tenant: Tenant) => Promise<QuotaUse | undefined>> = {
  name: 'quotas of tenants',
};
