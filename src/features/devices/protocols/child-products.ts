import type { Decoded, DeviceClient, DeviceRef } from '../api/device.js';
import { ClientMemory } from './client-memory.js';

/** The products of children whose topics have only an id. A connection asks the directory once for each child that has not named its product. */
export class ChildProducts {
  /** A number: the directory did not know the child at this time. */
  readonly #products = new ClientMemory<string | number>();
  readonly #clock: { wallMs(): number };

  constructor(clock: { wallMs(): number }) {
    this.#clock = clock;
  }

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
    const known = new Map(ids.map((id) => [id, this.#find(client, parent, id)]));
    const findProduct = (id: string): string | undefined => known.get(id) || undefined;
    const children = ids.filter((id) => known.get(id) === undefined);
    if (children.length === 0) return read(findProduct);
    return {
      kind: 'more',
      needs: { device: parent, children },
      read: (facts) => {
        for (const id of children) {
          // Requests have no order, so another one may have named the product meanwhile.
          const product = this.#find(client, parent, id) || facts?.products?.get(id);
          known.set(id, product);
          this.#products.set(client, toKey(parent, id), product ?? this.#clock.wallMs());
        }
        return read(findProduct);
      },
    };
  }

  /** An empty text: the directory does not know the child. */
  #find(client: DeviceClient, parent: DeviceRef, id: string): string | undefined {
    const found = this.#products.find(client, toKey(parent, id));
    if (typeof found !== 'number') return found;
    return Math.abs(this.#clock.wallMs() - found) < unknownMs ? '' : undefined;
  }
}

/** A gateway stays connected for months, and an entry for its child may be added at any time. */
const unknownMs = 60_000;

/** One client of another broker carries many parents, and their children may have the same ids. */
function toKey({ product, id }: DeviceRef, child: string): string {
  return `${product}/${id}\n${child}`;
}
