import type { Variables } from '../../../config/field.ts';
import { toOwnName } from '../../../base/tenant-names.ts';
import { findIsoTimeMs } from '../../../base/time/epoch.ts';
import type { DocumentCursor } from '../../../config/document-cursor.ts';
import type { ProductModel, Provisioning } from '../api/product.ts';
import { provisioningFields } from './provisioning-fields.ts';

/**
 * Provisioning settings of each model. They are stored outside the model, because models are listed and printed, and
 * these contain secrets.
 */
const byModel = new WeakMap<ProductModel, Provisioning>();

/**
 * Reads the `provisioning` field of a product, which lets new devices exchange the product's secret for their own, and
 * stores the result for `findProvisioning`. The secrets may refer to environment variables. Without `variables`, only
 * the names of those are checked. Throws `invalid-options`.
 */
export function readProvisioning(field: DocumentCursor, model: ProductModel, variables: Variables | undefined): void {
  if (field.value === undefined) return;
  const { secret, devices, key, oldSecret, oldSecretUntil } = field.secrets(provisioningFields, {
    variables,
    variablePrefix: 'PRODUCT_',
  });
  // A product that accepts unknown or unverifiable devices would let them in without any secret of their own.
  if ((model.ifUnknown ?? 'refuse') !== 'refuse' || model.ifUnreachable === 'accept') {
    throw field.error(
      'the product admits devices with any password: give ifUnknown and ifUnreachable no value but refuse',
    );
  }
  const secrets = [{ text: secret, untilMs: Infinity }];
  if ((oldSecret ?? oldSecretUntil) !== undefined) {
    const untilMs = /(?:Z|[+-]\d\d:\d\d)$/.test(oldSecretUntil ?? '') ? findIsoTimeMs(oldSecretUntil ?? '') : undefined;
    if (oldSecret === undefined || untilMs === undefined) {
      throw field.error('give oldSecret together with oldSecretUntil, such as 2030-01-31T12:00:00Z');
    }
    secrets.push({ text: oldSecret, untilMs });
  }
  byModel.set(model, { secrets, devices, key: key ?? toOwnName(model.name) });
}

/** Returns the provisioning settings that `readProvisioning` read for a model. */
export function findProvisioning(model: ProductModel): Provisioning | undefined {
  return byModel.get(model);
}
