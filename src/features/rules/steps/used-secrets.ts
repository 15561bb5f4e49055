import type { RuleServices } from '../api/rule-services.ts';
import type { NamedSecret } from '../fields/read-secret.ts';

/**
 * Records the secrets that one request uses, in order to redact them. Servers often echo a wrong path or token in their
 * response, which ends up in the log and the console.
 */
export class UsedSecrets {
  readonly #services: RuleServices;
  /** The secrets, and the long words in them, because a server may echo only a part of a secret. */
  readonly #secrets: string[] = [];

  constructor(services: RuleServices) {
    this.#services = services;
  }

  /** Joins the segments of a template, and replaces each secret reference with its value. */
  async resolve(segments: readonly (string | NamedSecret)[]): Promise<string> {
    let text = '';
    for (const segment of segments) text += typeof segment === 'string' ? segment : await this.#read(segment);
    return text;
  }

  /** Records a secret that is written literally in the rule's document. */
  add(secret: string): void {
    if (secret.length > 1) this.#secrets.push(secret);
  }

  /** Records a secret and each of its words of six or more characters. Returns the secret. */
  addWithWords(secret: string): string {
    for (const part of [secret, ...(secret.match(/[\w-]{6,}/g) ?? [])]) this.add(part);
    return secret;
  }

  /** Replaces every recorded secret and word with `***`. */
  redact(text: string): string {
    return this.#secrets.reduce((redacted, part) => redacted.replaceAll(part, '***'), text);
  }

  async #read({ source, name, text }: NamedSecret): Promise<string> {
    const secret = text ?? (await this.#services.readSecret(source, name));
    this.#secrets.push(secret, ...(secret.match(/[\w-]{6,}/g) ?? []));
    return secret;
  }
}
