import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { keyToPath } from '../../../base/value-paths.ts';
import { type DeclaredProperty, findDeclaredProperty } from '../../devices/api/declared-property.ts';
import type { ProductModel } from '../../devices/api/product.ts';
import { readingLimits } from '../intake/reading-limits.ts';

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

  /**
   * Returns the path under which a field is stored below these prefixes, and its declaration, if it has one. A field
   * that the product declares without the prefixes is another property, but its dots keep their meaning.
   */
  resolve(
    productName: string | undefined,
    prefixes: readonly string[],
    field: string,
  ): { readonly path: string; readonly declared: DeclaredProperty | undefined } {
    const declared = this.#find(productName, withPrefixes(prefixes, field));
    if (declared !== undefined) return { path: declared.path, declared };
    const fieldPath = prefixes.length === 0 ? undefined : this.#find(productName, field)?.path;
    for (const prefix of prefixes) this.#noteIfAmbiguous(prefix);
    if (fieldPath === undefined) this.#noteIfAmbiguous(field);
    return { path: withPrefixes(prefixes, fieldPath ?? field), declared };
  }

  #find(productName: string | undefined, name: string): DeclaredProperty | undefined {
    // A longer name cannot be stored, which is reported with its row.
    if (name.length > readingLimits.pathLengthMax) return undefined;
    const product = this.#products.get(productName ?? '');
    let found = product?.cache.get(name);
    if (product !== undefined && found === undefined) {
      found = findDeclaredProperty(product.model, name) ?? 'undeclared';
      product.cache.set(name, found);
    }
    return typeof found === 'object' ? found : undefined;
  }

  #noteIfAmbiguous(name: string): void {
    if (this.#ambiguousNames.size >= warningsMax || name.length > readingLimits.pathLengthMax) return;
    if (/\d\.\d/.test(name)) this.#ambiguousNames.add(name);
  }

  *describe(): Generator<string> {
    for (const name of this.#ambiguousNames) {
      yield `warning: the dot in ${name} separates an object from its field; if devices report it as one name, declare it in the product, or write ${keyToPath(name)}`;
    }
  }
}

/** Joins the parts of a property's name. `value` only stands in for a name, as in many databases, so it is omitted. */
export function withPrefixes(prefixes: readonly string[], name: string): string {
  if (prefixes.length === 0) return name;
  return (name === 'value' ? prefixes : [...prefixes, name]).join('.');
}
