import { errorText, withoutCode } from '../../../base/errors.js';
import type { FeatureHost } from '../../../host/feature.js';
import { type RemoveThing, tenantParts, type TenantSearch } from '../../../host/tenant-part.js';

/** The things of one sort that a node has found of a tenant. */
export interface FoundCount {
  readonly tenant: string;
  readonly what: string;
  readonly count: number;
  /** Of the things whose data this node has. */
  readonly bytes: number;
  /** Other nodes count the same things. */
  readonly isShared: boolean;
}

/** What a node has of some tenants, and why it may have more. */
export interface NodeFindings {
  readonly counts: readonly FoundCount[];
  readonly doubts: readonly string[];
}

/** A thing that can be removed. */
export interface FoundThing {
  readonly what: string;
  readonly remove: RemoveThing;
}

/** A later search finds the rest. */
const thingsMax = 50_000;

/** Asks each feature of this node. It changes nothing. */
export async function searchNode(
  host: FeatureHost,
  names: readonly string[],
): Promise<NodeFindings & { readonly things: readonly FoundThing[] }> {
  const tenants = new Set(names);
  const counts = new Map<string, FoundCount>();
  const things: FoundThing[] = [];
  const doubts: string[] = [];
  const adder =
    (isShared: boolean): TenantSearch['own'] =>
    (what, tenant, remove, size = 0) => {
      if (tenant === undefined || !tenants.has(tenant)) return;
      const key = `${tenant} ${what}`;
      const { count = 0, bytes = 0 } = counts.get(key) ?? {};
      counts.set(key, { tenant, what, isShared, count: count + 1, bytes: bytes + size });
      if (things.length < thingsMax) things.push({ what, remove });
    };
  const search: TenantSearch = {
    tenants,
    wants: (tenant) => tenant !== undefined && tenants.has(tenant),
    own: adder(false),
    shared: adder(true),
    doubt: (why) => void doubts.push(why),
  };
  const parts = await host.loadExtensions(tenantParts);
  await Promise.all(
    parts.map((part) => part(search).catch((error: unknown) => search.doubt(withoutCode(errorText(error))))),
  );
  return { counts: [...counts.values()], doubts, things };
}
