import { ClusterError, readField } from '../../../base/errors.js';
import type { Sliced } from '../../../base/time/slices.js';
import type { ResourceDocument } from '../../../host/resource-kind.js';
import { readProductInSlices } from '../models/read-product.js';
import { locateError } from '../products/yaml-documents.js';
import type { ProductModel } from './product.js';

/** Parses the resource document of a product. Throws if it is invalid. */
export function* readProductDocument({
  name,
  fields,
  texts,
  source,
  tenant,
  isDraft,
}: ResourceDocument): Sliced<ProductModel> {
  let model: ProductModel;
  try {
    model = yield* readProductInSlices(
      { ...fields, kind: 'product', name },
      name,
      texts,
      // The variables that secrets may refer to. The product of a tenant gets none.
      tenant === undefined ? undefined : {},
    );
  } catch (error) {
    throw locateError(source, [], error);
  }
  // A ThingsBoard provisioning request has only a key and names no tenant, so a tenant cannot use it. Only a document
  // that is being submitted (`isDraft`) is rejected. A product that is already stored still starts, because its other
  // fields work.
  if (tenant !== undefined && isDraft === true && readField(fields['provisioning'], 'key') !== undefined) {
    throw new ClusterError(
      'invalid-options',
      'provisioning.key: the devices of a tenant cannot use the provisioning of ThingsBoard; remove the field',
    );
  }
  // The `login` scheme (JetLinks) finds a device by its id alone, across the products of all tenants, so a tenant
  // cannot use it.
  if (tenant === undefined || model.login === undefined) return model;
  throw new ClusterError('invalid-options', 'login: the product of a tenant cannot have it');
}
