import { findTenant, readLoginName, toOwnName } from '../../../base/tenant-names.js';

/**
 * Says who may use a client id, or the name of a shared subscription. A name that matches a pattern of some users belongs to those users. Other
 * names are free, unless the key `*` has patterns for them. Each tenant has names of its own, so an owner keeps only users of its own tenant away.
 */
export class OwnedNames {
  readonly #byUser: ReadonlyMap<string, readonly string[]>;
  readonly #others: readonly string[] | undefined;
  readonly #isTenant: (name: string) => boolean;

  constructor(
    { '*': others, ...byUser }: Readonly<Record<string, readonly string[]>> = {},
    isTenant: (name: string) => boolean = () => false,
  ) {
    this.#isTenant = isTenant;
    this.#byUser = new Map(Object.entries(byUser));
    this.#others = others;
  }

  allows(user: string | undefined, name: string): boolean {
    if (user !== undefined && matchesSome(this.#byUser.get(user), user, name)) return true;
    for (const [owner, patterns] of this.#byUser) {
      if (matchesSome(patterns, owner, name) && this.#tenantOf(owner) === this.#tenantOf(user)) return false;
    }
    return this.#others === undefined || matchesSome(this.#others, user, name);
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
    // The user is put in last, so that a star in it is no wildcard.
    const matches = (spelling: string): boolean =>
      matchesPieces(
        pattern.split('*').map((piece) => piece.split(placeholder).join(spelling)),
        name,
      );
    // The device of a tenant has a short name too.
    return matches(user ?? '') || matches(toOwnName(user ?? ''));
  });
}

/** Any text may stand between two pieces. */
export function matchesPieces([first = '', ...rest]: readonly string[], name: string): boolean {
  const last = rest.pop();
  if (last === undefined) return name === first;
  let at = name.startsWith(first) ? first.length : -1;
  for (const piece of rest) {
    const found = at < 0 ? -1 : name.indexOf(piece, at);
    at = found < 0 ? -1 : found + piece.length;
  }
  return at >= 0 && name.slice(at).endsWith(last);
}
