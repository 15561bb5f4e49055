import { BoundedMap } from '../../../base/collections/bounded-map.js';
import { keyToPath } from '../../../base/value-paths.js';
import { type DeclaredProperty, findDeclaredProperty } from '../../devices/api/declared-property.js';
import type { ProductModel } from '../../devices/api/product.js';
import { readingLimits } from '../intake/reading-limits.js';

/** Maximum number of names that are cached for each product. */
const cachedNamesMax = 20_000;
const warningsMax = 20;

/** Looks up the property names of an imported file in the products. */
export class DeclaredNames {
  readonly #products: ReadonlyMap<
    string,
    { readonly model: ProductModel; readonly cache: BoundedMap<string, DeclaredProperty | 'undeclared'> }
  >;
  /** Undeclared names with a dot between digits, such as `pm2.5`, which are more likely one name than a path. */
  readonly #ambiguousNames = new Set<string>();

  constructor(products: readonly ProductModel[]) {
    this.#products = new Map(products.map((model) => [model.name, { model, cache: new BoundedMap(cachedNamesMax) }]));
  }

  find(productName: string | undefined, name: string): DeclaredProperty | undefined {
    // A longer name cannot be stored, which is reported with its row.
    if (name.length > readingLimits.pathLengthMax) return undefined;
    const product = this.#products.get(productName ?? '');
    let found = product?.cache.get(name);
    if (product !== undefined && found === undefined) {
      found = findDeclaredProperty(product.model, name) ?? 'undeclared';
      product.cache.set(name, found);
    }
    if (typeof found === 'object') return found;
    if (this.#ambiguousNames.size < warningsMax && /\d\.\d/.test(name)) this.#ambiguousNames.add(name);
    return undefined;
  }

  *describe(): Generator<string> {
    for (const name of this.#ambiguousNames) {
      yield `warning: the dot in ${name} separates an object from its field; if devices report it as one name, declare it in the product, or write ${keyToPath(name)}`;
    }
  }
}
