import { findDeclaredProperty } from '../../devices/api/declared-property.ts';
import type { ProductModel } from '../../devices/api/product.ts';
import { readingLimits } from '../intake/reading-limits.ts';
import { productOf, type StorePart } from './choose-devices.ts';

/** Maximum number of lookups of a name in a product, which run without a pause. Further products add no paths. */
const lookupsMax = 2000;

/**
 * Lets a query select a property by its declared name. If a product of the selected devices declares `pm2.5`, this adds
 * `pm2\.5`, the path under which its reports are stored. The given path stays, because it may have readings too.
 */
export function addDeclaredPaths(
  paths: readonly string[] | undefined,
  parts: readonly StorePart[],
  findModel: ((product: string) => ProductModel | undefined) | undefined,
): readonly string[] | undefined {
  const dotted = paths?.filter((path) => path.includes('.') && path.length <= readingLimits.pathLengthMax) ?? [];
  if (dotted.length === 0) return paths;
  const products = new Set(parts.flatMap(({ devices }) => devices.map(productOf)));
  const models = [...products].flatMap((product) => findModel?.(product) ?? []);
  const all = new Set(paths);
  for (const model of models.slice(0, lookupsMax / dotted.length)) {
    for (const path of dotted) all.add(findDeclaredProperty(model, path)?.path ?? path);
  }
  return [...all];
}
