import { hasFields } from '../../../base/value-paths.js';
import { dataDepthMax } from '../../../base/data.js';

type Shows = (text: string) => boolean;

/** A shorter secret can be a part of a text by chance, so only an equal text shows it. */
const distinctLength = 12;

/** See `LoginPass.showsSecret`. */
export function createSecretCheck(secret: string): Shows {
  return secret.length < distinctLength ? (text) => text === secret && text !== '' : (text) => text.includes(secret);
}

/** Whether a value has a text that shows the secret. It runs for each message of a device that has logged in. */
export function hasSecret(value: unknown, shows: Shows, depth = 0): boolean {
  if (typeof value === 'string') return shows(value);
  if (typeof value !== 'object' || value === null || depth > dataDepthMax || ArrayBuffer.isView(value)) return false;
  for (const name in value) if (hasSecret(Reflect.get(value, name), shows, depth + 1)) return true;
  return false;
}

/** A copy without the fields that show the secret. */
export function withoutSecretFields(fields: object, shows: Shows): Readonly<Record<string, unknown>> {
  const kept = Object.entries(fields).filter(([, value]) => typeof value !== 'string' || !shows(value));
  return Object.fromEntries(kept.map(([name, value]) => [name, withoutSecret(value, shows)]));
}

/** The same for any value. In a list, `null` takes the place of the text. */
export function withoutSecret(value: unknown, shows: Shows): unknown {
  if (!hasSecret(value, shows)) return value;
  if (Array.isArray(value)) return value.map((item) => withoutSecret(item, shows));
  return hasFields(value) ? withoutSecretFields(value, shows) : null;
}
