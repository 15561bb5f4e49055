import { readProduct } from '../models/read-product.js';
import type { ProductModel } from '../api/product.js';
import type { ResourceDocument, ResourceKind } from '../../../host/resource-kind.js';
import type { ClusterNode } from '../../../node/cluster-node.js';
import { addProducts } from './product-files.js';
import { readPlaced } from './yaml-documents.js';

/** The kind `product`. It starts before listeners, and is replaced in one step, so that no message passes unchecked. */
export function createProductKind(node: ClusterNode): ResourceKind {
  return {
    stage: 'settings',
    check: (document) => void read(document),
    start: (first) => {
      let remove = addProducts(node, [read(first)]);
      return {
        update: (document) => {
          const model = read(document);
          remove();
          remove = addProducts(node, [model]);
        },
        // Listeners that are no resources may stop later.
        stop: (reason) => (reason === 'node-stops' ? undefined : remove()),
      };
    },
  };
}

function read({ name, fields, texts, source }: ResourceDocument): ProductModel {
  return readPlaced(source, [], () => readProduct({ ...fields, kind: 'product', name }, name, texts));
}
