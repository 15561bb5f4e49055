import type { Duration } from '../../../config/units.js';
import type { DeviceRef } from './device.js';

/** Replaces secrets without locking out the devices that still have the old ones. Both reject with `incompatible` beside a node of an earlier release. */
export interface SecretRotations {
  /** Gives a device a new secret. The old one counts for the overlap, and then its connections end. Rejects with `not-found` if it has none. */
  rotate(device: string | DeviceRef, options?: DeviceRotationOptions): Promise<RotatedSecret>;
  /** The same for the secret in `provisioning` of a product that is a resource. It changes that resource. */
  rotateProduct(product: string, options?: RotationOptions): Promise<RotatedSecret>;
}

/** How a secret is rotated. */
export interface RotationOptions {
  /** The new secret. @defaultValue a random one */
  readonly secret?: string | undefined;
  /** How long the old secret counts, up to 365 days. @defaultValue 1d */
  readonly overlap?: Duration | undefined;
  /** `overlap` in milliseconds. */
  readonly overlapMs?: number | undefined;
}

/** How a secret of a device is rotated. */
export interface DeviceRotationOptions extends RotationOptions {
  /** Which of its secrets. @defaultValue 'password' */
  readonly name?: string | undefined;
}

/** The result of a rotation. */
export interface RotatedSecret {
  /** The new secret. It cannot be read again. */
  readonly secret: string;
  /** When the old one ends, in milliseconds since 1970. */
  readonly oldUntilMs: number;
}
