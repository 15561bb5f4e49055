import type { ProductModel } from '../../devices/api/product.ts';
import { unitToText } from '../../devices/api/unit-text.ts';
import type { FileColumn } from './file-columns.ts';
import { pairToFlag } from './file-options.ts';
import { toKey } from './time-columns.ts';

/**
 * Helps to catch misnamed columns in `scalebus readings import`. Returns a warning for each column, such as
 * `CO2 (ppm)`, that resembles the name or title of a property that the product declares and the file does not have.
 */
export function describeSimilarProperties(columns: readonly FileColumn[], product: ProductModel): readonly string[] {
  const { properties = {} } = product;
  const titles = new Set(columns.filter(({ role }) => role === 'reading').map(({ title }) => title));
  const missing = new Map(
    Object.entries(properties)
      .filter(([name]) => !titles.has(name))
      .flatMap(([name, { title = name }]) => [[toKey(title), name] as const, [toKey(name), name] as const]),
  );
  return [...titles].flatMap((title) => {
    // Splits a title such as `CO2 (ppm)` into its label and its unit.
    const [label = '', unit] = title.split(/[([]([^()[\]]+)[)\]]$/);
    const name = missing.get(toKey(title)) ?? missing.get(toKey(label));
    if (name === undefined || Object.hasOwn(properties, title)) return [];
    const declared = unitToText(properties[name]?.unit ?? unit ?? '');
    const unitAdvice =
      unit === undefined || unitToText(unit) === declared ? '' : `make sure that its values are in ${declared}, and `;
    return `warning: the product ${product.name} does not declare ${title}; to store it as ${name}, ${unitAdvice}give ${pairToFlag('rename', title, name)}`;
  });
}
