import type { ProductModel } from '../api/product.ts';
import type { ResourceSource } from '../../../state/resources/api.ts';
import type { HostNode } from '../../../host/host-node.ts';

/**
 * Loads products from files or directories into one node, without a registry. Load the same ones on every node. Rejects
 * with `invalid-options`, naming the file and line, and then adds no product.
 *
 * @example
 * await loadProducts(node, ['boiler.yaml', 'thermostat.dtdl.json']);
 */
export async function loadProducts(
  node: HostNode,
  sources: readonly (string | ResourceSource)[],
): Promise<readonly ProductModel[]> {
  const { addProducts, readProductFiles } = await import('./product-files.ts');
  const warn = (warning: string): void =>
    node.parts.logger.warn('a product file has a doubtful text', { doubt: warning });
  const models = await readProductFiles(sources, warn, undefined, process.env);
  addProducts(node, models);
  return models;
}
