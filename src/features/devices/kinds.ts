/**
 * The resource kinds `product` and `listener`. A resource is a document in the registry that the nodes run, and its
 * kind says how to check, start and stop it. A product describes a kind of device, and a listener is an endpoint for
 * the connections of devices.
 */
import { fields as group } from '../../config/kinds.ts';
import { readProductDocument } from './api/product-document.ts';
import type { ProductModel } from './api/product.ts';
import type { DocumentKind, ResourceDocument, ResourceKind } from '../../host/resource-kind.ts';
import type { HostNode } from '../../host/host-node.ts';
import { productFields } from './products/product-fields.ts';
import { readProvisioning } from './provisioning/read-provisioning.ts';
import { addProducts } from './products/product-files.ts';
import type { FeatureHost } from '../../host/feature.ts';
import type { ListenerResources } from './api/document-protocol.ts';
import { listenerResource } from './listeners/options.ts';
import { finishNow, finishWithPauses } from '../../base/time/slices.ts';
import { createYield } from '../../base/time/turns.ts';
import { DocumentCursor } from '../../config/document-cursor.ts';

/** The fields of a product resource. Its name is the name of the resource, so that field is omitted. */
const { name: _name, ...productResourceFields } = productFields.shape;
/** Source length up to which a product is parsed synchronously. Longer ones are parsed with pauses. */
const shortLengthMax = 8192;

/** The fields and checks of the device resources that work without a node. */
export const documentKinds: Readonly<Record<string, DocumentKind>> = {
  product: { fields: group(productResourceFields), check: (document) => void finishNow(readProductDocument(document)) },
  listener: {
    fields: listenerResource,
    check: async (document) => (await import('./listeners/listener-resource.ts')).checkListenerOffline(document),
  },
};

/** The kinds of resources of devices. The fields of a `listener` are the options of `startListener`. */
export function createKinds(
  host: FeatureHost<{ readonly resources: ListenerResources }>,
): Record<string, ResourceKind> {
  const { resources } = host.options;
  const listener: ResourceKind = {
    stage: 'listener',
    check: async (document) =>
      (await import('./listeners/listener-resource.ts')).checkListener(host, resources, document),
    start: async (document) =>
      (await import('./listeners/listener-resource.ts')).runListener(host, resources, document),
  };
  return { product: createProductKind(host), listener };
}

/** The kind `product`. It starts before listeners, and is replaced in one step, so that no message passes unchecked. */
function createProductKind(node: HostNode): ResourceKind {
  // Models that `check` has parsed, so that `start` and `update` need not parse them again.
  const parsedModels = new WeakMap<ResourceDocument, ProductModel>();
  const modelOf = (document: ResourceDocument): ProductModel => {
    const model = parsedModels.get(document) ?? finishNow(readProductDocument(document));
    // Validate the provisioning secrets, which may refer to environment variables. That happens here rather than in
    // `check`, because the node that checks a document may not have the variables. A tenant gets no access to them.
    const provisioning = new DocumentCursor(document.fields, [], document.texts).atAnySpelling('provisioning');
    readProvisioning(provisioning, model, document.tenant === undefined ? process.env : {});
    return model;
  };
  return {
    stage: 'settings',
    check: (document) => {
      const cacheModel = (model: ProductModel): void => void parsedModels.set(document, model);
      if (document.source.length <= shortLengthMax) return cacheModel(finishNow(readProductDocument(document)));
      return finishWithPauses(readProductDocument(document), createYield(node.parts.clock)).then(cacheModel);
    },
    start: (first) => {
      let remove = addProducts(node, [modelOf(first)]);
      return {
        update: (document) => {
          const model = modelOf(document);
          remove();
          remove = addProducts(node, [model]);
        },
        // When the node stops, the product stays, because listeners that are not resources may stop later.
        stop: (reason) => (reason === 'node-stops' ? undefined : remove()),
      };
    },
  };
}
