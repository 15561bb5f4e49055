import { errorText, withoutCode } from '../../../base/errors.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { type RemoveItem, tenantParts, type TenantSearch } from '../../../host/tenant-part.ts';

/** The number of items of one type (`what`) that a node has found for one tenant. */
export interface FoundCount {
  readonly tenant: string;
  readonly what: string;
  readonly count: number;
  /** Total size of the items whose data is stored on this node. */
  readonly bytes: number;
  /** True if other nodes count the same items, so that their counts must not be summed. */
  readonly isShared: boolean;
}

/**
 * The result of searching one node for the data of some tenants. `doubts` lists the reasons why it may be incomplete.
 */
export interface NodeSearchResult {
  readonly counts: readonly FoundCount[];
  readonly doubts: readonly string[];
}

/** An item of a tenant's data, with the function that removes it. */
export interface FoundItem {
  readonly what: string;
  readonly remove: RemoveItem;
}

/** Maximum number of removable items that one search returns. The next search finds the rest. */
const itemsMax = 50_000;

/**
 * Searches every feature of this node for the data of the given tenants, such as their devices and streams, without
 * changing anything. `scalebus tenant info` shows the `counts`, and the removal of a tenant deletes the `items`.
 */
export async function searchNode(
  host: FeatureHost,
  names: readonly string[],
): Promise<NodeSearchResult & { readonly items: readonly FoundItem[] }> {
  const tenants = new Set(names);
  const counts = new Map<string, FoundCount>();
  const items: FoundItem[] = [];
  const doubts: string[] = [];
  const createCollector =
    (isShared: boolean): TenantSearch['reportLocal'] =>
    (what, tenant, remove, size = 0) => {
      if (tenant === undefined || !tenants.has(tenant)) return;
      const key = `${tenant} ${what}`;
      const { count = 0, bytes = 0 } = counts.get(key) ?? {};
      counts.set(key, { tenant, what, isShared, count: count + 1, bytes: bytes + size });
      if (items.length < itemsMax) items.push({ what, remove });
    };
  const search: TenantSearch = {
    tenants,
    includes: (tenant) => tenant !== undefined && tenants.has(tenant),
    // A feature calls `own` for an item that only this node counts, and `reportShared` for one that others count too.
    reportLocal: createCollector(false),
    reportShared: createCollector(true),
    markIncomplete: (why) => void doubts.push(why),
  };
  // Each feature that stores tenant data contributes one search function.
  const featureSearches = await host.loadExtensions(tenantParts);
  await Promise.all(
    featureSearches.map((searchFeature) =>
      searchFeature(search).catch((error: unknown) => search.markIncomplete(withoutCode(errorText(error)))),
    ),
  );
  return { counts: [...counts.values()], doubts, items };
}
