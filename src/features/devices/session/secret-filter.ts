/**
 * Some devices repeat their password or token in their reports. The gateway removes such values before publishing, so
 * that a reader of the events or the history cannot log in as the device.
 */
import { hasFields } from '../../../base/value-paths.ts';
import { dataDepthMax } from '../../../base/data.ts';

type SecretCheck = (text: string) => boolean;

/**
 * Min length of a secret that is searched as a substring. A shorter one could occur by chance, so it must match the
 * whole string.
 */
const substringLengthMin = 12;

/** Returns a check for whether a string reveals the secret. */
export function createSecretCheck(secret: string): SecretCheck {
  return secret.length < substringLengthMin
    ? (text) => text === secret && text !== ''
    : (text) => text.includes(secret);
}

/**
 * Whether any string in a value reveals the secret. This is a hot path: it runs for each message of a device that has
 * logged in.
 */
export function hasSecret(value: unknown, revealsSecret: SecretCheck, depth = 0): boolean {
  if (typeof value === 'string') return revealsSecret(value);
  if (typeof value !== 'object' || value === null || depth > dataDepthMax || ArrayBuffer.isView(value)) return false;
  for (const name in value) if (hasSecret(Reflect.get(value, name), revealsSecret, depth + 1)) return true;
  return false;
}

/** Returns a copy without the fields that reveal the secret. */
export function withoutSecretFields(fields: object, revealsSecret: SecretCheck): Readonly<Record<string, unknown>> {
  const remaining = Object.entries(fields).filter(([, value]) => typeof value !== 'string' || !revealsSecret(value));
  return Object.fromEntries(remaining.map(([name, value]) => [name, withoutSecret(value, revealsSecret)]));
}

/** Removes the secret from any value. In a list, the string is replaced by `null`. */
export function withoutSecret(value: unknown, revealsSecret: SecretCheck): unknown {
  if (!hasSecret(value, revealsSecret)) return value;
  if (Array.isArray(value)) return value.map((item) => withoutSecret(item, revealsSecret));
  return hasFields(value) ? withoutSecretFields(value, revealsSecret) : null;
}
