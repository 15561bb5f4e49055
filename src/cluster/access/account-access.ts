import { measurePattern } from '../../base/topic.ts';
import type { FixedAccess, Rights } from './api.ts';

/** The credentials of an account, and its permissions merged with those of its roles. */
export interface KnownAccount {
  readonly key?: Uint8Array | undefined;
  readonly password?: string | undefined;
  readonly mustChangePassword?: boolean | undefined;
  readonly rights: Rights;
  /** The prefix that this cluster adds to the topics of the account, if it is an edge (a node at another site). */
  readonly prefix?: string | undefined;
}

export const noPermissions: Rights = {
  publish: [],
  subscribe: [],
  request: [],
  answer: [],
  call: [],
  serve: [],
  follow: [],
  devices: [],
  view: [],
  manage: [],
};

const topicPermissions = ['publish', 'subscribe', 'request', 'answer'] as const;

/**
 * The credentials and permissions of accounts that do not change: those in a node's options, or one version of an
 * account resource. `LiveAccess` combines several of these into the current accounts of a node. The constructor throws
 * `invalid-topic` for a malformed pattern.
 */
export class AccountAccess implements FixedAccess {
  readonly accounts: ReadonlySet<string>;
  readonly #accounts: ReadonlyMap<string, KnownAccount>;
  readonly #roles: ReadonlyMap<string, Rights>;

  constructor(accounts: ReadonlyMap<string, KnownAccount>, roles: ReadonlyMap<string, Rights> = new Map()) {
    this.#roles = roles;
    this.#accounts = accounts;
    this.accounts = new Set(accounts.keys());
    // `measurePattern` is called only to validate each pattern.
    for (const { rights } of accounts.values()) {
      for (const permission of topicPermissions) for (const pattern of rights[permission]) measurePattern(pattern);
    }
  }

  keyOf(account: string): Uint8Array | undefined {
    return this.#accounts.get(account)?.key;
  }

  passwordOf(account: string): string | undefined {
    return this.#accounts.get(account)?.password;
  }

  mustChangePassword(account: string): boolean {
    return this.#accounts.get(account)?.mustChangePassword === true;
  }

  rightsOf(account: string): Rights {
    return this.#accounts.get(account)?.rights ?? noPermissions;
  }

  rightsOfRole(role: string): Rights | undefined {
    return this.#roles.get(role);
  }

  prefixOf(account: string): string | undefined {
    return this.#accounts.get(account)?.prefix;
  }
}
