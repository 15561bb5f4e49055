import { call } from '../../../cluster/rpc/contract.ts';
import type { AuditEntry } from '../../../host/audit-store.ts';
import type { MissingNode } from '../../../host/operations/call-nodes.ts';
import type { Rows } from '../../../host/operations/paging.ts';
import type { QuotaUse } from '../../../host/tenant-part.ts';
import { defineWire, idempotent } from '../../../host/operations/wire.ts';
import type { ResourceCommit } from '../api.ts';
import { resourceService as service } from '../api/resource-changes.ts';
import type { NodeSearchResult } from './search-node.ts';
import type { UsageRow } from './usage-days.ts';

/**
 * A tenant and its state. `deleted`: it has no document, but data or a deletion marker remains. `absent`: nothing of it
 * exists.
 */
export interface TenantRow {
  readonly name: string;
  readonly state: 'active' | 'suspended' | 'removing' | 'deleted' | 'absent';
}

/** A summary of everything that a tenant owns. */
export interface TenantReport extends TenantRow {
  /** The number of items of each type, such as `devices`. */
  readonly has: Readonly<Record<string, number>>;
  /** Reasons why the counts may be incomplete, such as an offline node. A removal waits until there are none. */
  readonly obstacles: readonly string[];
}

/** A request to search a node for the data of some tenants. */
export interface TenantQuery {
  readonly tenants: readonly string[];
  /**
   * Revision of the commit that started their removal. A node that has not applied it yet reports its result as
   * uncertain (`doubts`).
   */
  readonly revision?: number | undefined;
}

type Named = { readonly name: string };

/** A request about one tenant. A tenant's own login may omit the name. */
export type TenantRequest = { readonly name?: string | undefined };

/** A request for the usage between two days, inclusive, such as `2026-01-31`. */
export type UsageRequest = TenantRequest & { readonly from?: string | undefined; readonly to?: string | undefined };

/** A request for the newest audit entries that contain the string `search`. */
export type AuditRequest = TenantRequest & {
  readonly search?: string | undefined;
  readonly limit?: number | undefined;
};

/** The usage of tenants, day by day. */
export interface UsageReport {
  readonly from: string;
  readonly to: string;
  readonly rows: readonly UsageRow[];
  /** Nodes that did not respond. The rows do not include their counts. */
  readonly missing: readonly MissingNode[];
  /** Nodes that are declared lost. Their counts are permanently gone. */
  readonly lost: readonly string[];
}

/** Rows that a drained node hands over. `id` stays the same if the call is repeated. */
export interface UsageTransfer {
  readonly id: string;
  readonly rows: readonly UsageRow[];
}

/** The quotas of a tenant, and its use of them. */
export interface QuotaReport {
  readonly rows: readonly QuotaUse[];
  readonly missing: readonly MissingNode[];
}

/** Audit entries, the newest first. */
export interface AuditReport extends Rows<AuditEntry> {
  readonly missing: readonly MissingNode[];
}

/**
 * The RPC methods behind the `scalebus tenant` commands. A *wire* is the typed descriptor of one method. `search` and
 * the methods that end in `Here` cover only the node that is called, and the others the whole cluster.
 */
export const tenantWires = {
  list: defineWire(service, 'tenants', call<undefined, readonly TenantRow[]>(idempotent)),
  info: defineWire(service, 'tenantInfo', call<Named, TenantReport>(idempotent)),
  suspend: defineWire(service, 'suspendTenant', call<Named, ResourceCommit>()),
  resume: defineWire(service, 'resumeTenant', call<Named, ResourceCommit>()),
  restore: defineWire(service, 'restoreTenant', call<Named, TenantReport>()),
  remove: defineWire(service, 'removeTenant', call<Named & { readonly yes?: boolean }, TenantReport>()),
  search: defineWire(service, 'searchTenants', call<TenantQuery, NodeSearchResult>(idempotent)),
  usage: defineWire(service, 'tenantUsage', call<UsageRequest, UsageReport>(idempotent)),
  quotas: defineWire(service, 'tenantQuotas', call<TenantRequest, QuotaReport>(idempotent)),
  audit: defineWire(service, 'tenantAudit', call<AuditRequest, AuditReport>(idempotent)),
  usageHere: defineWire(service, 'usageHere', call<UsageRequest, readonly UsageRow[]>(idempotent)),
  takeUsage: defineWire(service, 'takeUsage', call<UsageTransfer>(idempotent)),
  quotasHere: defineWire(service, 'quotasHere', call<Named, Readonly<Record<string, number>>>(idempotent)),
  auditHere: defineWire(
    service,
    'auditHere',
    call<Named & { readonly search: string; readonly limit: number }, readonly AuditEntry[]>(idempotent),
  ),
};
