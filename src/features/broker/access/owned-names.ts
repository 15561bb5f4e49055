import { findTenant, readLoginName, toOwnName } from '../../../base/tenant-names.ts';

/**
 * Implements the broker options `clientIds` and `sharedGroups`, which assign client ids and the groups of shared
 * subscriptions to users. Each maps users to name patterns, such as
 * `{ boilers: ['boiler-*'] }`.
 *
 * A name that matches a user's pattern is reserved for the users with such a pattern. Other names are free, unless the
 * key `*` restricts them to its patterns. Each tenant has its own namespace, so a reservation excludes only users of
 * the same tenant.
 */
export class OwnedNames {
  readonly #byUser: ReadonlyMap<string, readonly string[]>;
  readonly #unreservedPatterns: readonly string[] | undefined;
  readonly #isTenant: (name: string) => boolean;

  constructor(
    { '*': others, ...byUser }: Readonly<Record<string, readonly string[]>> = {},
    isTenant: (name: string) => boolean = () => false,
  ) {
    this.#isTenant = isTenant;
    this.#byUser = new Map(Object.entries(byUser));
    this.#unreservedPatterns = others;
  }

  allows(user: string | undefined, name: string): boolean {
    if (user !== undefined && matchesSome(this.#byUser.get(user), user, name)) return true;
    for (const [owner, patterns] of this.#byUser) {
      if (matchesSome(patterns, owner, name) && this.#tenantOf(owner) === this.#tenantOf(user)) return false;
    }
    return this.#unreservedPatterns === undefined || matchesSome(this.#unreservedPatterns, user, name);
  }

  /** Whether a pattern for this user, or for all users, matches the name. */
  lists(user: string | undefined, name: string): boolean {
    return matchesSome(this.#byUser.get(user ?? ''), user, name) || matchesSome(this.#unreservedPatterns, user, name);
  }

  #tenantOf(user = ''): string | undefined {
    const tenant = findTenant(user) ?? readLoginName(user).tenant;
    return tenant !== undefined && this.#isTenant(tenant) ? tenant : undefined;
  }
}

const placeholder = `\${username}`;

function matchesSome(patterns: readonly string[] | undefined, user: string | undefined, name: string): boolean {
  return (patterns ?? []).some((pattern) => {
    if (pattern.includes(placeholder) && (user ?? '') === '') return false;
    // Substitute the user after splitting, so that a `*` in the user name is not a wildcard.
    const matches = (spelling: string): boolean =>
      matchesWildcardParts(
        pattern.split('*').map((part) => part.split(placeholder).join(spelling)),
        name,
      );
    // A tenant's device also matches by its name without the tenant.
    return matches(user ?? '') || matches(toOwnName(user ?? ''));
  });
}

/** Matches a name against a wildcard pattern that was split at its stars. */
export function matchesWildcardParts([first = '', ...middle]: readonly string[], name: string): boolean {
  const last = middle.pop();
  if (last === undefined) return name === first;
  // The position up to which the name is matched, or -1 after a mismatch.
  let at = name.startsWith(first) ? first.length : -1;
  for (const part of middle) {
    const found = at < 0 ? -1 : name.indexOf(part, at);
    at = found < 0 ? -1 : found + part.length;
  }
  return at >= 0 && name.slice(at).endsWith(last);
}
