import type { ServiceInstance } from '../../../cluster/rpc/api.js';
import { call } from '../../../cluster/rpc/contract.js';
import { ClusterError } from '../../../base/errors.js';
import type { AuditEntry } from '../../../host/audit-store.js';
import { byMethod, findLacking } from '../../../host/capabilities.js';
import type { MissingNode } from '../../../host/operations/ask-nodes.js';
import type { Rows } from '../../../host/operations/paging.js';
import type { QuotaUse } from '../../../host/tenant-part.js';
import { defineWire, idempotent } from '../../../host/operations/wire.js';
import type { ResourceCommit } from '../api.js';
import { resourceService as service } from '../api/resource-changes.js';
import type { NodeFindings } from './search-node.js';
import type { UsageRow } from './usage-days.js';

/** A tenant and its state. `deleted`: it has no document, but data or the marker of its deletion. `absent`: it has none of these. */
export interface TenantRow {
  readonly name: string;
  readonly state: 'active' | 'suspended' | 'removing' | 'deleted' | 'absent';
}

/** All that a tenant has. */
export interface TenantReport extends TenantRow {
  /** The number of its things of each sort, such as `devices`. */
  readonly has: Readonly<Record<string, number>>;
  /** Why it may have more, such as a node that is away. A removal waits for these. */
  readonly obstacles: readonly string[];
}

/** Asks a node what it has of some tenants. */
export interface TenantQuery {
  readonly tenants: readonly string[];
  /** That of the commit which began their removal. A node that has not applied it has a doubt. */
  readonly revision?: number | undefined;
}

type Named = { readonly name: string };

/** The login of a tenant need not give its name. */
export type TenantWish = { readonly name?: string | undefined };

/** The first and the last day, such as `2026-01-31`. */
export type UsageWish = TenantWish & { readonly from?: string | undefined; readonly to?: string | undefined };

/** Asks for the newest entries that contain a text. */
export type AuditWish = TenantWish & { readonly search?: string | undefined; readonly limit?: number | undefined };

/** The usage of tenants, day by day. */
export interface UsageReport {
  readonly from: string;
  readonly to: string;
  readonly rows: readonly UsageRow[];
  /** The rows lack what these nodes have counted. */
  readonly missing: readonly MissingNode[];
  /** Nodes that are declared lost. What they had counted is gone for good. */
  readonly lost: readonly string[];
}

/** The limits of a tenant. */
export interface QuotaReport {
  readonly rows: readonly QuotaUse[];
  readonly missing: readonly MissingNode[];
}

/** Audit entries, the newest first. */
export interface AuditReport extends Rows<AuditEntry> {
  readonly missing: readonly MissingNode[];
}

/** The methods about the life of a tenant. */
export const tenantWires = {
  list: { ...defineWire(service, 'tenants', call<undefined, readonly TenantRow[]>(idempotent)), findAble },
  info: { ...defineWire(service, 'tenantInfo', call<Named, TenantReport>(idempotent)), findAble },
  suspend: { ...defineWire(service, 'suspendTenant', call<Named, ResourceCommit>()), findAble },
  resume: { ...defineWire(service, 'resumeTenant', call<Named, ResourceCommit>()), findAble },
  restore: { ...defineWire(service, 'restoreTenant', call<Named, TenantReport>()), findAble },
  remove: {
    ...defineWire(service, 'removeTenant', call<Named & { readonly yes?: boolean }, TenantReport>()),
    findAble,
  },
  search: defineWire(service, 'searchTenants', call<TenantQuery, NodeFindings>(idempotent)),
  usage: { ...defineWire(service, 'tenantUsage', call<UsageWish, UsageReport>(idempotent)), findAble },
  quotas: { ...defineWire(service, 'tenantQuotas', call<TenantWish, QuotaReport>(idempotent)), findAble },
  audit: { ...defineWire(service, 'tenantAudit', call<AuditWish, AuditReport>(idempotent)), findAble },
  usageHere: defineWire(service, 'usageHere', call<UsageWish, readonly UsageRow[]>(idempotent)),
  quotasHere: defineWire(service, 'quotasHere', call<Named, Readonly<Record<string, number>>>(idempotent)),
  auditHere: defineWire(
    service,
    'auditHere',
    call<Named & { readonly search: string; readonly limit: number }, readonly AuditEntry[]>(idempotent),
  ),
};

/** The nodes that would let a suspended tenant in, and would keep the data of a removed one. */
export function findOlderNodes(instances: readonly ServiceInstance[]): readonly string[] {
  return findLacking(instances, byMethod(tenantWires.search.name));
}

async function findAble(
  _input: unknown,
  instances: () => Promise<readonly ServiceInstance[]>,
): Promise<readonly string[] | undefined> {
  const all = await instances();
  const older = findOlderNodes(all);
  if (older.length === 0) return undefined;
  if (older.length < all.length) return all.flatMap(({ node }) => (older.includes(node) ? [] : node));
  throw new ClusterError('incompatible', 'no node has this command yet: upgrade the nodes first', { ran: false });
}
