import type { Decoded, DeviceClient, DeviceRef } from '../api/device.ts';
import { ClientMemory } from './client-memory.ts';

/**
 * Resolves the products of child devices, for protocols such as ThingsBoard and JetLinks. A child's messages are
 * carried by a parent device, and often name only its id, but the cluster identifies a device as `product/id`. If the
 * parent has not named the product, each connection queries the device directory once and caches the result.
 */
export class ChildProducts {
  /**
   * The product of each child. A number is a negative entry: the time at which the directory did not know the child.
   */
  readonly #products = new ClientMemory<string | number>();
  readonly #clock: { wallMs(): number };

  constructor(clock: { wallMs(): number }) {
    this.#clock = clock;
  }

  /** Records a product that the parent has named. */
  set(client: DeviceClient, parent: DeviceRef, child: DeviceRef): void {
    this.#products.set(client, toKey(parent, child.id), child.product);
  }

  /**
   * Calls `read` once the products of these children are resolved, as far as the directory knows them. If a query is
   * needed, it returns a `more` item, for which the gateway runs the query and then continues the decoding.
   */
  resolve(
    client: DeviceClient,
    parent: DeviceRef,
    ids: readonly string[],
    read: (findProduct: (id: string) => string | undefined) => Decoded,
  ): Decoded {
    const productById = new Map(ids.map((id) => [id, this.#find(client, parent, id)]));
    const findProduct = (id: string): string | undefined => productById.get(id) || undefined;
    const unresolvedIds = ids.filter((id) => productById.get(id) === undefined);
    if (unresolvedIds.length === 0) return read(findProduct);
    return {
      kind: 'more',
      needs: { device: parent, children: unresolvedIds },
      read: (response) => {
        for (const id of unresolvedIds) {
          // Requests are unordered, so another one may have named the product meanwhile.
          const product = this.#find(client, parent, id) || response?.products?.get(id);
          productById.set(id, product);
          this.#products.set(client, toKey(parent, id), product ?? this.#clock.wallMs());
        }
        return read(findProduct);
      },
    };
  }

  /**
   * Returns the cached product, an empty string if the directory does not know the child, or `undefined` if it must be
   * queried.
   */
  #find(client: DeviceClient, parent: DeviceRef, id: string): string | undefined {
    const found = this.#products.find(client, toKey(parent, id));
    if (typeof found !== 'number') return found;
    return Math.abs(this.#clock.wallMs() - found) < negativeTtlMs ? '' : undefined;
  }
}

/**
 * Lifetime of a negative entry. A gateway stays connected for months, and its child may be added to the directory at
 * any time.
 */
const negativeTtlMs = 60_000;

/**
 * The key includes the parent, because the client of an external broker carries many parents, whose children may have
 * the same ids.
 */
function toKey({ product, id }: DeviceRef, child: string): string {
  return `${product}/${id}\n${child}`;
}
