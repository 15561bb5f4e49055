import { ClusterError, readField } from '../../../base/errors.js';
import type { Sliced } from '../../../base/time/slices.js';
import type { ResourceDocument } from '../../../host/resource-kind.js';
import { readProductInSlices } from '../models/read-product.js';
import { placeError } from '../products/yaml-documents.js';
import type { ProductModel } from './product.js';

/** Throws if the document of a product is wrong. */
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
      tenant === undefined ? undefined : {},
    );
  } catch (error) {
    throw placeError(source, [], error);
  }
  // A request with a key names no tenant. A stored product still starts, because its other fields work.
  if (tenant !== undefined && isDraft === true && readField(fields['provisioning'], 'key') !== undefined) {
    throw new ClusterError(
      'invalid-options',
      'provisioning.key: the devices of a tenant cannot use the provisioning of ThingsBoard; remove the field',
    );
  }
  // That login finds a device by its id alone, among the products of all tenants.
  if (tenant === undefined || model.login === undefined) return model;
  throw new ClusterError('invalid-options', 'login: the product of a tenant cannot have it');
}
