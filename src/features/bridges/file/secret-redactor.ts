import { BoundedMap } from '../../../base/collections/bounded-map.js';
import { errorText, readField, withoutCode } from '../../../base/errors.js';

/** Returns what reads a variable or a file of the node. Throws if the bridge may not read it. */
export type SecretSource = (kind: 'env' | 'file', name: string) => () => Promise<string>;

const secretsMax = 256;

/** Knows the secrets that a bridge has used, because errors of servers and clients may quote them. */
export class SecretRedactor {
  readonly source: SecretSource;
  readonly #known = new BoundedMap<string, true>(secretsMax);

  constructor(source: SecretSource) {
    this.source = source;
  }

  /** The value of `${name}`. Shells and CI systems write a variable that is not set as an empty one. */
  async readPlaceholder(name: string): Promise<string> {
    const value = await this.source('env', name)();
    if (value === '') throw new Error(`the variable ${name} is empty on this node`);
    return value;
  }

  keep(secret: string): string {
    if (secret !== '') this.#known.set(secret, true);
    return secret;
  }

  /** A short text for an error, without secrets. */
  describe(error: unknown): string {
    // If all addresses of a host fail, the error of Node has only a code.
    let text = withoutCode(errorText(error)) || String(readField(error, 'code'));
    for (const [secret] of this.#known) {
      text = text.replaceAll(secret, '***').replaceAll(encodeURIComponent(secret), '***');
    }
    return text.slice(0, 500);
  }
}
