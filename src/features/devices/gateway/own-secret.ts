import { hasFields } from '../../../base/value-paths.js';
import { dataDepthMax } from '../../../base/data.js';

type Shows = (text: string) => boolean;

/**
 * Min length of a secret that is searched as a substring. A shorter one could occur by chance, so it must match the
 * whole string.
 */
const distinctLength = 12;

/** Returns a check for whether a string reveals the secret. See `LoginPass.showsSecret`. */
export function createSecretCheck(secret: string): Shows {
  return secret.length < distinctLength ? (text) => text === secret && text !== '' : (text) => text.includes(secret);
}

/**
 * Whether any string in a value reveals the secret. This is a hot path: it runs for each message of a device that has
 * logged in.
 */
export function hasSecret(value: unknown, shows: Shows, depth = 0): boolean {
  if (typeof value === 'string') return shows(value);
  if (typeof value !== 'object' || value === null || depth > dataDepthMax || ArrayBuffer.isView(value)) return false;
  for (const name in value) if (hasSecret(Reflect.get(value, name), shows, depth + 1)) return true;
  return false;
}

/** Returns a copy without the fields that reveal the secret. */
export function withoutSecretFields(fields: object, shows: Shows): Readonly<Record<string, unknown>> {
  const kept = Object.entries(fields).filter(([, value]) => typeof value !== 'string' || !shows(value));
  return Object.fromEntries(kept.map(([name, value]) => [name, withoutSecret(value, shows)]));
}

/** Removes the secret from any value. In a list, the string is replaced by `null`. */
export function withoutSecret(value: unknown, shows: Shows): unknown {
  if (!hasSecret(value, shows)) return value;
  if (Array.isArray(value)) return value.map((item) => withoutSecret(item, shows));
  return hasFields(value) ? withoutSecretFields(value, shows) : null;
}
