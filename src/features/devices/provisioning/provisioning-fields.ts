import { choice, fields, secret, text } from '../../../config/kinds.ts';

/** Minimum length of a product secret, which a whole fleet shares. */
export const productSecretLengthMin = 16;

/** How the devices of a product get their own secrets. */
export const provisioningFields = fields({
  /** The secret that a new device presents once. A variable must begin with `PRODUCT_`. */
  secret: secret({ min: productSecretLengthMin, required: true }),
  /** Which devices may present it: only those with an entry in the directory, or any. */
  devices: choice(['registered', 'any'], { defaultValue: 'registered' }),
  /** The `provisionDeviceKey` of devices of ThingsBoard. @defaultValue the name of the product */
  key: text(),
  /** The previous secret, which stays valid until `oldSecretUntil`. */
  oldSecret: secret({ min: productSecretLengthMin }),
  /** When `oldSecret` expires: a timestamp with a time zone, such as `2030-01-31T12:00:00Z`. */
  oldSecretUntil: text(),
});
