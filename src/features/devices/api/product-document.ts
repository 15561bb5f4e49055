import { ClusterError, readField } from '../../../base/errors.ts';
import type { Sliced } from '../../../base/time/slices.ts';
import type { ResourceDocument } from '../../../host/resource-kind.ts';
import { readProductInSlices } from '../models/read-product.ts';
import { locateError } from '../products/yaml-documents.ts';
import type { ProductModel } from './product.ts';

/**
 * Parses the YAML document that defines a product, which is a kind of device. Throws if it is invalid. This is a
 * generator, so that the caller can spread a large model over several turns of the event loop.
 */
export function* readProductDocument({
  name,
  fields,
  texts: fieldsAsWritten,
  source: yamlText,
  tenant,
  isDraft,
}: ResourceDocument): Sliced<ProductModel> {
  let model: ProductModel;
  try {
    model = yield* readProductInSlices(
      { ...fields, kind: 'product', name },
      name,
      fieldsAsWritten,
      // Secrets in the document may refer to variables. A tenant must not read those of the node, so it gets an empty
      // set in place of the default.
      tenant === undefined ? undefined : {},
    );
  } catch (error) {
    // Add the line and column of each problem.
    throw locateError(yamlText, [], error);
  }
  // `provisioning.key` enables the provisioning protocol of the ThingsBoard platform. Its request has only that key and
  // names no tenant, so a tenant cannot use it. Only a document that is being submitted (`isDraft`) is rejected. A
  // product that is already stored still starts, because its other fields work.
  if (tenant !== undefined && isDraft === true && readField(fields['provisioning'], 'key') !== undefined) {
    throw new ClusterError(
      'invalid-options',
      'provisioning.key: the devices of a tenant cannot use the provisioning of ThingsBoard; remove the field',
    );
  }
  // The field `login` enables the login scheme of the JetLinks platform. It finds a device by its id alone, across the
  // products of all tenants, so a tenant cannot use it.
  if (tenant === undefined || model.login === undefined) return model;
  throw new ClusterError('invalid-options', 'login: the product of a tenant cannot have it');
}
