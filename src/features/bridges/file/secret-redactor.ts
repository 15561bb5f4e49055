import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { errorText, readField, withoutCode } from '../../../base/errors.ts';

/**
 * Returns a function that reads an environment variable or a file of the node. Throws if the bridge may not read it.
 */
export type SecretSource = (kind: 'env' | 'file', name: string) => () => Promise<string>;

const secretsMax = 256;

/**
 * Records the secrets that a bridge has used, and redacts them from errors, because servers and client libraries may
 * quote them.
 */
export class SecretRedactor {
  readonly source: SecretSource;
  readonly #secrets = new BoundedMap<string, true>(secretsMax);

  constructor(source: SecretSource) {
    this.source = source;
  }

  /**
   * Resolves `${name}`. An empty value is an error, because shells and CI systems pass an unset variable as an empty
   * one.
   */
  async readPlaceholder(name: string): Promise<string> {
    const value = await this.source('env', name)();
    if (value === '') throw new Error(`the variable ${name} is empty on this node`);
    return value;
  }

  /** Registers a secret for redaction, and returns it. */
  register(secret: string): string {
    if (secret !== '') this.#secrets.set(secret, true);
    return secret;
  }

  /** Returns a short error message with the secrets redacted. */
  describe(error: unknown): string {
    // If all addresses of a host fail, the Node.js error has a code but no message.
    let text = withoutCode(errorText(error)) || String(readField(error, 'code'));
    for (const [secret] of this.#secrets) {
      text = text.replaceAll(secret, '***').replaceAll(encodeURIComponent(secret), '***');
    }
    return text.slice(0, 500);
  }
}
