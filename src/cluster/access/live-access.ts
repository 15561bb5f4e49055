import { Listeners, type Unlisten } from '../../core/listeners.js';
import type { Access, FixedAccess, Rights } from './api.js';

/** The accounts of the options, and those that come and go while the node runs. */
export class LiveAccess implements Access {
  /** The accounts of the options. */
  readonly fixed: FixedAccess;
  readonly #names: Set<string>;
  readonly #added = new Map<string, FixedAccess>();
  readonly #listeners = new Listeners<string>();

  constructor(fixed: FixedAccess) {
    this.fixed = fixed;
    this.#names = new Set(fixed.accounts);
  }

  get accounts(): ReadonlySet<string> {
    return this.#names;
  }

  /** Adds or replaces an account. `source` answers for it. */
  set(account: string, source: FixedAccess): void {
    this.#added.set(account, source);
    this.#names.add(account);
    this.#listeners.tell(account);
  }

  delete(account: string): void {
    if (!this.#added.delete(account)) return;
    this.#names.delete(account);
    this.#listeners.tell(account);
  }

  keyOf(account: string): Uint8Array | undefined {
    return this.#sourceOf(account).keyOf(account);
  }

  rightsOf(account: string): Rights {
    return this.#sourceOf(account).rightsOf(account);
  }

  prefixOf(account: string): string | undefined {
    return this.#sourceOf(account).prefixOf?.(account);
  }

  allows(account: string, right: keyof Rights, name: string): boolean {
    return this.#sourceOf(account).allows(account, right, name);
  }

  listen(listener: (account: string) => void): Unlisten {
    return this.#listeners.add(listener);
  }

  #sourceOf(account: string): FixedAccess {
    return this.#added.get(account) ?? this.fixed;
  }
}
