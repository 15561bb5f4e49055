import { parseYaml } from '../../../config/yaml.ts';
import { readField } from '../../../base/errors.ts';
import { finishNow } from '../../../base/time/slices.ts';
import type { GuestCommandRuntime } from '../../../host/commands/command.ts';
import type { ResourceInfo } from '../../../state/resources/api.ts';
import { get } from '../../../state/resources/api/resource-changes.ts';
import { readProductInSlices } from '../models/read-product.ts';
import { productsWire } from '../operations.ts';
import type { ProductModel } from './product.ts';

/**
 * Lists the products that a CLI command may see. If no node serves devices yet, they are read from the product
 * resources and have only `properties` and `ifInvalid`.
 */
export async function listProducts(runtime: GuestCommandRuntime): Promise<readonly ProductModel[]> {
  if ((await runtime.nodesOf(productsWire.service)).length > 0) return runtime.call(productsWire, undefined);
  // `get` is the RPC method that lists resources.
  if ((await runtime.nodesOf(get.service)).length === 0) return [];
  return (await runtime.call(get, { filter: 'product' })).map(resourceToProduct);
}

/**
 * Parses only `properties` and `ifInvalid` of a product. A listed document lacks its files and secrets, so it cannot be parsed as a
 * whole.
 */
function resourceToProduct({ id, text }: ResourceInfo): ProductModel {
  const [document] = parseYaml(text);
  // The files are not available, so each `!file` reference resolves to its own name.
  const values = document?.values((file) => file);
  // The parser of products needs the document in two forms: `value` as YAML interprets it (`007` is 7), and `typed`
  // with each scalar as the user typed it (`'007'`). Reduce both to those fields.
  const [value, typed] = [values?.value, values?.asWritten].map((all) => ({
    kind: 'product',
    properties: readField(all, 'properties'),
    ifInvalid: readField(all, 'ifInvalid'),
  }));
  // The id of a resource is `kind/name`.
  return finishNow(readProductInSlices(value, id.slice(id.indexOf('/') + 1), typed));
}
