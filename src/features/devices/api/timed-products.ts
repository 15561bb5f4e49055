/**
 * Lets every node know the products whose reports carry their own timestamp because a profile, which is a device
 * protocol written in YAML, parses it. The checks of rules need this, and the profile may run on another node.
 */
import { call, defineService } from '../../../cluster/rpc/contract.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { hostOf, perNode } from '../../../host/host-of.ts';

/**
 * The service that advertises such a product. Each instance has one product in its tags, so every node knows them
 * without a call.
 */
const contract = defineService('scalebus.timed-products', {
  version: '1.0.0',
  methods: { read: call<undefined, string>({ idempotent: true }) },
});

const advertisedProductsOf = perNode('products with the time of a profile', () => new Set<string>());

/** Advertises the `timedProducts` of a protocol to all nodes, until this node stops. */
export function offerTimedProducts(node: HostNode, products: readonly string[] = []): void {
  for (const product of products) {
    const offered = advertisedProductsOf(node);
    if (offered.has(product)) continue;
    offered.add(product);
    node.rpc.register(contract, { read: () => product }, { id: `product-${offered.size}`, tags: { product } });
  }
}

/**
 * Lists the products whose timestamps come from a profile on any node. `*` stands for all products. A tenant gets an
 * empty list unless its setting `deviceProtocols` allows its devices to use profiles.
 */
export function listTimedByProfiles(node: HostNode, tenant: string | undefined): readonly string[] {
  if (tenant !== undefined && node.parts.access.findTenant(tenant)?.deviceProtocols !== true) return [];
  return hostOf(node)
    .clusterParts.rpc.instances(contract)
    .flatMap(({ tags }) => tags['product'] ?? []);
}
