import type { Given } from '../../../config/field.ts';
import { duration, secret, text } from '../../../config/kinds.ts';
import { methodOptions } from '../../../config/method-options.ts';
import type { DeviceRef } from './device.ts';

/** Replaces secrets without locking out the devices that still have the old ones. */
export interface SecretRotations {
  /**
   * Gives a device a new secret. The old one stays valid for the overlap, and then its connections are closed. Rejects
   * with `not-found` if the device has no such secret.
   */
  rotate(device: string | DeviceRef, options?: DeviceRotationOptions): Promise<RotatedSecret>;
  /** Rotates the secret in `provisioning` of a product that is a resource, and updates that resource. */
  rotateProduct(product: string, options?: RotationOptions): Promise<RotatedSecret>;
}

export const rotationOptions = methodOptions({
  /** The new secret. @defaultValue a random one */
  secret: secret(),
  /** How long the old secret stays valid, up to 365 days. @defaultValue 1d */
  overlapMs: duration({ min: 0, max: '365d' }),
});

/** How a secret is rotated. */
export interface RotationOptions extends Given<typeof rotationOptions> {}

export const deviceRotationOptions = methodOptions({
  /** Name of the secret to rotate. @defaultValue 'password' */
  name: text(),
  ...rotationOptions.shape,
});

/** How a secret of a device is rotated. */
export interface DeviceRotationOptions extends Given<typeof deviceRotationOptions> {}

/** The result of a rotation. */
export interface RotatedSecret {
  /** The new secret. It cannot be read again. */
  readonly secret: string;
  /** When the old secret expires, in milliseconds since 1970. */
  readonly oldUntilMs: number;
}
