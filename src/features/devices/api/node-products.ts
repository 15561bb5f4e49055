import { Listeners, type Unlisten } from '../../../base/listeners.ts';
import type { Product } from './product.ts';
import { perNode } from '../../../host/host-of.ts';

/** The product table of a node. It is empty until a resource or a file adds a product, and loads no other modules. */
export const productsOf = perNode('products', () => new Products());

/**
 * The products that a node knows, from resources and from files. A product is a kind of device, such as `boiler`, with
 * the model against which its messages and commands are validated.
 */
export class Products {
  /** Notified after a product was added. */
  readonly added: Listeners<void> = new Listeners();
  /** All versions of each product by name, newest first. */
  readonly #versions = new Map<string, readonly Product[]>();
  #changes = 0;

  /** Counter that increases whenever a product is added or removed. */
  get changes(): number {
    return this.#changes;
  }

  /** Costs one map lookup. A product may be replaced at any time, so do not cache the result. */
  find(name: string): Product | undefined {
    return this.#versions.get(name)?.[0];
  }

  all(): readonly Product[] {
    return [...this.#versions.values()].flatMap((versions) => versions.slice(0, 1));
  }

  /** Adds a product. It shadows an earlier one of the same name until the returned function removes it. */
  add(product: Product): Unlisten {
    const { name } = product.model;
    this.#versions.set(name, [product, ...(this.#versions.get(name) ?? [])]);
    this.#changes += 1;
    this.added.tell();
    return () => {
      this.#changes += 1;
      const remainingVersions = this.#versions.get(name)?.filter((other) => other !== product) ?? [];
      if (remainingVersions.length === 0) this.#versions.delete(name);
      else this.#versions.set(name, remainingVersions);
    };
  }
}
