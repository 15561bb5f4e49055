import { basename } from 'node:path';
import type { Variables } from '../../../config/field.ts';
import { findYamlLimits } from '../../../config/yaml-limits.ts';
import { withYaml } from '../../../config/yaml.ts';
import type { Clock } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import { finishWithPauses, type Sliced } from '../../../base/time/slices.ts';
import { createYield } from '../../../base/time/turns.ts';
import { CheckedProduct } from '../models/checked-product.ts';
import { readProductInSlices } from '../models/read-product.ts';
import type { ProductModel, ProductSchemas } from '../api/product.ts';
import type { ResourceSource } from '../../../state/resources/api.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { readResourceFiles } from '../../../state/resources/api/resource-files.ts';
import { productsOf } from '../api/node-products.ts';
import { readDocumentsInSlices, type Warn } from './yaml-documents.ts';

/**
 * Reads products, the descriptions of kinds of devices, from files. A product without a name is named after its file,
 * up to the first dot. `pause` is awaited between slices of the work, and `variables` are those that secrets may refer
 * to. Rejects with `invalid-options`.
 */
export async function readProductFiles(
  sources: readonly (string | ResourceSource)[],
  warn?: Warn,
  pause?: () => Promise<void>,
  variables?: Variables,
): Promise<readonly ProductModel[]> {
  const fileOf = new Map<string, string>();
  const models: ProductModel[] = [];
  for (const source of await readResourceFiles(sources, undefined)) {
    // `typed` is the same document with each scalar as it was written (`007`, not 7).
    const read = function* (document: unknown, typed: unknown): Sliced<ProductModel> {
      const model = yield* readProductInSlices(document, basename(source.file).replace(/\..*/, ''), typed, variables);
      const other = fileOf.get(model.name);
      if (other !== undefined) throw new ClusterError('invalid-options', `product ${model.name} is also in ${other}`);
      fileOf.set(model.name, source.file);
      return model;
    };
    for (const model of await finishWithPauses(readDocumentsInSlices(source, read, warn), pause)) models.push(model);
  }
  return models;
}

/**
 * Like `readProductFiles`, for a document that a client has sent. It is parsed in slices, so that it does not block the
 * node. Also rejects with `too-large` and `overloaded`.
 */
export function readSentProducts(clock: Clock, source: ResourceSource): Promise<readonly ProductModel[]> {
  const options = { file: source.file, merge: true, limits: findYamlLimits(0) };
  return withYaml(clock, source.text, () => readProductFiles([source], undefined, createYield(clock)), options);
}

/** Adds products to a node. The returned function removes them. */
export function addProducts(node: HostNode, models: readonly ProductModel[]): Unlisten {
  const removers = models.map((model) => productsOf(node).add(createProduct(node, model)));
  return () => removers.forEach((remove) => remove());
}

/** Adds a product that was read from a contract to a node, together with the schemas of that contract. */
export function addContract(node: HostNode, model: ProductModel, schemas: ProductSchemas): void {
  productsOf(node).addContract(createProduct(node, model), schemas);
}

function createProduct(node: HostNode, model: ProductModel): CheckedProduct {
  const { metrics, logger } = node.parts;
  return new CheckedProduct(model, { metrics, logger, schemas: productsOf(node).schemas });
}
