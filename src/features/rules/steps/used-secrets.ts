import type { RuleServices } from '../api/rule-services.js';

/** The secrets of one request. Servers repeat a wrong path or token in their answer, which goes to the log and the console. */
export class UsedSecrets {
  readonly #services: RuleServices;
  readonly #parts: string[] = [];

  constructor(services: RuleServices) {
    this.#services = services;
  }

  async readSecret(source: 'env' | 'file', name: string): Promise<string> {
    const secret = await this.#services.readSecret(source, name);
    this.#parts.push(secret, ...(secret.match(/[\w-]{6,}/g) ?? []));
    return secret;
  }

  /** Replaces each secret, and each longer word of one. */
  hide(text: string): string {
    return this.#parts.reduce((rest, part) => rest.replaceAll(part, '***'), text);
  }
}
