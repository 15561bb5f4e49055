import { roleFields } from '../../cluster/access/options.ts';
import type { Resolved } from '../../config/field.ts';
import { count, fields, having, text } from '../../config/kinds.ts';
import { read } from '../../config/read.ts';
import { tokensPath } from '../../state/resources/api/tokens-path.ts';

const { view, manage, publish, subscribe, request, call, follow, append, start, work, consume, provide, join } =
  roleFields.shape;

/** The permissions to which a token can be limited. */
export const tokenPermissions = fields({
  view,
  manage,
  publish,
  subscribe,
  request,
  call,
  follow,
  append,
  start,
  work,
  consume,
  provide,
  join,
});

const time = having(count({ min: 0 }), { required: true });
const storedFields = fields({
  user: text({ required: true }),
  label: text({ required: true }),
  rights: tokenPermissions,
  /** The id of the token with which this one was created. */
  parent: text(),
  /**
   * A fingerprint of the creator's password, by which a token is found to be obsolete after a password change. Set only
   * if the creator's account is a resource.
   */
  mark: text(),
  createdMs: time,
  expiresMs: time,
  /** A keyed hash of the token and of the fields that grant permissions, in Base64. */
  hash: text({ required: true, pattern: /^[A-Za-z\d+/]{43}=$/ }),
});

/** An API token as the registry stores it. The secret itself is never stored. */
export type StoredToken = Resolved<typeof storedFields>;

/** Extracts the token id from a registry path. */
export function pathToId(path: string): string {
  return path.slice(tokensPath.length + 1);
}

/** The registry value of a token, parsed on first use. */
export class LazyToken {
  readonly text: string;
  #parsed: { readonly token: StoredToken | undefined } | undefined;

  constructor(value: string) {
    this.text = value;
  }

  get token(): StoredToken | undefined {
    return (this.#parsed ??= { token: findStoredToken(this.text) }).token;
  }
}

/**
 * Parses a stored token. Returns `undefined` for a value that this release does not understand, and such a token admits
 * nobody.
 */
export function findStoredToken(value: string): StoredToken | undefined {
  try {
    return read(storedFields, JSON.parse(value));
  } catch {
    // A later release may have added a restriction that this one cannot enforce.
    return undefined;
  }
}
