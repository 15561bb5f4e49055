/**
 * Rotation replaces a secret with a new one. The old secret stays valid for an overlap, one day by default, so that
 * devices have time to switch.
 */
import { ClusterError } from '../../../base/errors.ts';
import type { HostNode } from '../../../host/host-node.ts';
import {
  type DeviceRotationOptions,
  deviceRotationOptions,
  type RotatedSecret,
  type RotationOptions,
  rotationOptions,
} from '../api/rotations.ts';
import { toName } from '../directory/device-name.ts';
import type { SecretChanges } from '../directory/secrets/secret-changes.ts';

const defaultOverlapMs = 86_400_000;
/** Maximum length of a secret. A directory entry must hold several old secrets within 16 KiB. */
const secretLengthMax = 1024;

/**
 * Rotates one secret of a device, by default its `password`. Returns the new secret, and the time at which the old one
 * expires.
 */
export async function rotateDevice(
  changes: SecretChanges,
  device: unknown,
  options: DeviceRotationOptions = {},
): Promise<RotatedSecret> {
  const parsed = deviceRotationOptions.read('devices.rotate', options);
  const { name = 'password', secret = changes.generateSecret(), overlapMs = defaultOverlapMs } = parsed;
  if (name.includes('\0')) {
    throw new ClusterError('invalid-options', 'option name: give it without the character U+0000');
  }
  checkSecretLength(secret);
  return { secret, oldUntilMs: await changes.rotate(toName(device), name, secret, overlapMs) };
}

/** Rotates the provisioning secret of a product, which new devices present to get secrets of their own. */
export async function rotateProduct(
  node: HostNode,
  changes: SecretChanges,
  product: string,
  options: RotationOptions = {},
): Promise<RotatedSecret> {
  const parsed = rotationOptions.read('devices.rotateProduct', options);
  const { secret = changes.generateSecret(), overlapMs = defaultOverlapMs } = parsed;
  checkSecretLength(secret);
  const oldUntilMs = Math.floor(node.parts.clock.wallMs()) + overlapMs;
  await (await import('./product-rotation.ts')).writeProductSecret(node, product, { secret, oldUntilMs });
  return { secret, oldUntilMs };
}

function checkSecretLength(secret: string): void {
  if (secret.length > secretLengthMax) {
    throw new ClusterError('invalid-options', `option secret: give at most ${secretLengthMax} characters`);
  }
}
