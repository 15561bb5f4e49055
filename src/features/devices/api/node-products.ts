import { Listeners, type Unlisten } from '../../../base/listeners.ts';
import type { Product, ProductSchemas } from './product.ts';
import { perNode } from '../../../host/host-of.ts';

/** The product table of a node. It is empty until a resource or a file adds a product, and loads no other modules. */
export const productsOf = perNode('products', () => new Products());

/**
 * The products that a node knows, from resources, files and contracts. A product is a kind of device, such as `boiler`, with
 * the model against which its messages and commands are validated.
 */
export class Products {
  /** Notified after a product was added. */
  readonly added: Listeners<void> = new Listeners();
  /** All versions of each product by name, newest first. */
  readonly #versions = new Map<string, readonly Product[]>();
  /** The product of each contract that the node has used. A resource or file of the same name takes precedence. */
  readonly #ofContracts = new Map<string, Product>();
  /** The schemas of those contracts. They also apply to a product that takes precedence. */
  readonly schemas: Map<string, ProductSchemas> = new Map();
  #changes = 0;

  /** Counter that increases whenever a product is added or removed. */
  get changes(): number {
    return this.#changes;
  }

  /** Costs one map lookup. A product may be replaced at any time, so do not cache the result. */
  find(name: string): Product | undefined {
    return this.#versions.get(name)?.[0] ?? this.#ofContracts.get(name);
  }

  all(): readonly Product[] {
    return [...new Set([...this.#versions.keys(), ...this.#ofContracts.keys()])].flatMap(
      (name) => this.find(name) ?? [],
    );
  }

  /** Adds the product of a contract, in place of that of an earlier contract with the same name. */
  addContract(product: Product, schemas: ProductSchemas): void {
    this.#ofContracts.set(product.model.name, product);
    this.schemas.set(product.model.name, schemas);
    this.#changes += 1;
    this.added.tell();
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
