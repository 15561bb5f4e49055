import type { BusEvent, BusSubscription } from '../../../cluster/bus/api.ts';
import { outsideCalls } from '../../../cluster/rpc/call-scope.ts';
import { findTenant } from '../../../base/tenant-names.ts';
import { shareOfHeap } from '../../../base/heap-table.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { hostOf, perNode } from '../../../host/host-of.ts';
import { readHeapLimit } from '../../../io/nodejs/read-heap.ts';
import { findStateName, readCompleteInfo, toLastValue } from '../../devices/api/device-attributes.ts';
import { nameToRef } from '../../devices/api/device-names.ts';
import { loadDevices } from '../../devices/api/directory.ts';
import { productsOf } from '../../devices/api/node-products.ts';
import { DeviceCache, type AttributesLease } from '../attributes/device-cache.ts';
import type { TenantQuota } from '../quota/tenant-quota.ts';

/** Returns the device attribute caches of a node. They are created for the first rule that reads device attributes. */
export const nodeAttributesOf = perNode('facts of devices', (node) => new NodeAttributes(node));

/**
 * Connects the caches of device attributes (labels, settings, desired and latest values) with the device directory, and
 * passes its change events to them. There is one `DeviceCache` for the operator's rules and one per tenant, so that
 * none can evict the devices of another. Each rule opens a lease, and a cache is closed with its last lease.
 */
class NodeAttributes {
  readonly #node: HostNode;
  readonly #caches = new Map<string | undefined, { readonly cache: DeviceCache; leaseCount: number }>();
  #subscription: { readonly states: BusSubscription; stop(): void } | undefined;

  constructor(node: HostNode) {
    this.#node = node;
  }

  open(tenant: string | undefined, quota: TenantQuota | undefined): AttributesLease {
    const { states } = (this.#subscription ??= this.#subscribe());
    const entry = this.#caches.get(tenant) ?? { cache: this.#createCache(quota), leaseCount: 0 };
    this.#caches.set(tenant, entry);
    entry.leaseCount += 1;
    return {
      cache: entry.cache,
      ready: () =>
        states.ready({ scope: 'cluster' }).catch((error: unknown) => {
          this.#node.parts.logger.debug('not all nodes know yet that rules follow the directory', { error });
        }),
      close: () => {
        entry.leaseCount -= 1;
        if (entry.leaseCount === 0) this.#close(tenant);
      },
    };
  }

  #close(tenant: string | undefined): void {
    this.#caches.get(tenant)?.cache.close();
    this.#caches.delete(tenant);
    if (this.#caches.size > 0) return;
    this.#subscription?.stop();
    this.#subscription = undefined;
  }

  #createCache(quota: TenantQuota | undefined): DeviceCache {
    const node = this.#node;
    const bytesMax = shareOfHeap('deviceFacts', hostOf(node).environment.readHeap?.().limitBytes ?? readHeapLimit());
    return new DeviceCache({
      clock: node.parts.clock,
      logger: node.parts.logger,
      account: quota?.events,
      findBytesMax: () => (quota === undefined ? bytesMax : quota.events.bytesMax / 2),
      readDevice: async (name) => ({
        ...(await outsideCalls(() => readCompleteInfo(node, name))),
        model: productsOf(node).find(nameToRef(name).product)?.model,
      }),
      readValues: async (name) => {
        const read = await outsideCalls(async () => (await loadDevices(node)).readOrdered(name));
        const orders = new Map(read.orders);
        return Object.entries(read.properties).map(([key, value]) =>
          toLastValue(key, value, false, { timeMs: read.timesMs[key] ?? 0, order: orders.get(key) }),
        );
      },
    });
  }

  /**
   * Subscribes to device changes. A membership change marks all caches as stale, because a node can die between a
   * change and its announcement.
   */
  #subscribe(): { readonly states: BusSubscription; stop(): void } {
    const { bus, members$ } = this.#node;
    const markStale = (): void => {
      for (const { cache } of this.#caches.values()) cache.markStale();
    };
    const options = { id: 'devices of rules', onGap: markStale, onDropped: markStale };
    const states = bus.subscribe('/device-state/*/*', (event) => this.#onState(event), options);
    // The types of settings come from the product, so a product change makes the caches stale.
    const unlisten = productsOf(this.#node).added.add(markStale);
    let members = '';
    const membersSubscription = members$.subscribe(() => {
      // The epoch changes when a node restarts.
      const currentMembers = this.#node.members().map(({ name, epoch }) => `${name} ${epoch}`);
      if (members !== currentMembers.join()) markStale();
      members = currentMembers.join();
    });
    return {
      states,
      stop: () => {
        states.stop();
        unlisten();
        membersSubscription.unsubscribe();
      },
    };
  }

  #onState(event: BusEvent): void {
    const name = findStateName(event);
    if (name === undefined) return;
    const tenant = findTenant(name);
    this.#caches.get(undefined)?.cache.onState(name, event.value);
    if (tenant !== undefined) this.#caches.get(tenant)?.cache.onState(name, event.value);
  }
}
