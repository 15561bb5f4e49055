import { findTopicFault, matchesSegments, normalizeTopic, parsePattern, topicToSegments } from '../../core/topic.js';
import type { FixedAccess, Rights } from './api.js';

/** An account with everything that it may do. */
export interface KnownAccount {
  readonly key: Uint8Array;
  readonly rights: Rights;
  readonly prefix?: string | undefined;
}

/** No right at all. */
export const noRights: Rights = {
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

const topicRights: ReadonlySet<keyof Rights> = new Set<keyof Rights>(['publish', 'subscribe', 'request', 'answer']);

/** Answers from a fixed list of accounts. Throws `invalid-topic` for a malformed pattern. */
export class AccountAccess implements FixedAccess {
  readonly accounts: ReadonlySet<string>;
  readonly #accounts: ReadonlyMap<string, KnownAccount>;
  /** The patterns of the rights, as lists of segments. */
  readonly #patterns = new Map<string, readonly (readonly string[])[]>();

  constructor(accounts: ReadonlyMap<string, KnownAccount>) {
    this.#accounts = accounts;
    this.accounts = new Set(accounts.keys());
    for (const { rights } of accounts.values()) {
      for (const right of topicRights) for (const pattern of rights[right]) this.#add(pattern);
    }
  }

  keyOf(account: string): Uint8Array | undefined {
    return this.#accounts.get(account)?.key;
  }

  rightsOf(account: string): Rights {
    return this.#accounts.get(account)?.rights ?? noRights;
  }

  prefixOf(account: string): string | undefined {
    return this.#accounts.get(account)?.prefix;
  }

  allows(account: string, right: keyof Rights, name: string): boolean {
    const allowed = this.rightsOf(account)[right];
    if (!topicRights.has(right)) return allowed.includes(name) || allowed.includes('*');
    if (findTopicFault(name) !== undefined) return false;
    const segments = topicToSegments(normalizeTopic(name));
    return allowed.some((pattern) => {
      return this.#patterns.get(pattern)?.some((one) => matchesSegments(one, segments)) === true;
    });
  }

  #add(pattern: string): void {
    if (this.#patterns.has(pattern)) return;
    this.#patterns.set(
      pattern,
      parsePattern(pattern).map(({ segments }) => segments),
    );
  }
}
