import type { Decoded, DeviceClient, DeviceRef } from '../api/device.js';
import { ClientMemory } from './client-memory.js';

/** The products of children whose topics have only an id. A connection asks the directory once for each child that has not named its product. */
export class ChildProducts {
  /** An empty text: the directory does not know the child. */
  readonly #products = new ClientMemory<string>();

  /** The parent has named the product. */
  set(client: DeviceClient, parent: DeviceRef, child: DeviceRef): void {
    this.#products.set(client, toKey(parent, child.id), child.product);
  }

  /** Calls `read` when the products of these children are known, as far as the directory has them. */
  resolve(
    client: DeviceClient,
    parent: DeviceRef,
    ids: readonly string[],
    read: (findProduct: (id: string) => string | undefined) => Decoded,
  ): Decoded {
    const known = new Map(ids.map((id) => [id, this.#products.find(client, toKey(parent, id))]));
    const findProduct = (id: string): string | undefined => known.get(id) || undefined;
    const children = ids.filter((id) => known.get(id) === undefined);
    if (children.length === 0) return read(findProduct);
    return {
      kind: 'more',
      needs: { device: parent, children },
      read: (facts) => {
        for (const id of children) {
          // Requests have no order, so another one may have named the product meanwhile.
          const product = this.#products.find(client, toKey(parent, id)) ?? facts?.products?.get(id) ?? '';
          known.set(id, product);
          this.set(client, parent, { product, id });
        }
        return read(findProduct);
      },
    };
  }
}

/** One client of another broker carries many parents, and their children may have the same ids. */
function toKey({ product, id }: DeviceRef, child: string): string {
  return `${product}/${id}\n${child}`;
}
