import { readField } from '../../../base/errors.ts';
import { optionError } from '../../../base/option-checks.ts';
import { perNode } from '../../../host/host-of.ts';
import type { ProductModel } from '../api/product.ts';
import type { ProductDescription } from '../api/product-contract.ts';
import type { ResourceSource } from '../../../state/resources/api.ts';
import type { HostNode } from '../../../host/host-node.ts';

/**
 * Loads products from files, directories or contracts into one node, without a registry. Load the same ones on every node. Rejects
 * with `invalid-options`, naming the file and line, and then adds no product.
 *
 * @example
 * await loadProducts(node, ['boiler.yaml', 'thermostat.dtdl.json']);
 */
export async function loadProducts(
  node: HostNode,
  sources: readonly (string | ResourceSource)[],
): Promise<readonly ProductModel[]> {
  const { addContract, addProducts, readProductFiles } = await import('./product-files.ts');
  const warn = (warning: string): void =>
    node.parts.logger.warn('a product file has a doubtful text', { doubt: warning });
  const models = await readProductFiles(sources, warn, undefined, process.env);
  const contracts = sources.filter(isContract);
  for (const model of models) {
    const contract = contracts.find(({ name }) => name === model.name);
    if (contract === undefined) addProducts(node, [model]);
    else addContract(node, model, contract.schemas);
  }
  return models;
}

const loadsOf = perNode('loads of product contracts', () => new WeakMap<ProductDescription, Promise<unknown>>());

/** Returns a value if it is a contract, and otherwise throws `invalid-options`. */
export function checkContract(value: unknown): ProductDescription {
  if (isContract(value)) return value;
  throw optionError('the product', 'give what defineProduct returns', value);
}

/** Loads a contract into a node at its first use there. */
export function loadContract(node: HostNode, contract: ProductDescription): Promise<unknown> {
  return loadsOf(node).getOrInsertComputed(contract, () => loadProducts(node, [contract]));
}

function isContract(source: unknown): source is ProductDescription {
  return readField(source, 'schemas') !== undefined;
}
