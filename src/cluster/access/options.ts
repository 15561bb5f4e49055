/**
 * The options `accounts` and `roles` of a node: their fields, their validation, and the merging of an account's
 * permissions with those of its roles.
 *
 * An *edge* is a node or cluster in another place that connects to this cluster, its *hub*, with an account. A *worker*
 * is a program that takes work from a node over HTTP.
 */
import type { Given } from '../../config/field.ts';
import { boolean, converted, either, fields, having, list, map, secret, text } from '../../config/kinds.ts';
import { read } from '../../config/read.ts';
import { ClusterError } from '../../base/errors.ts';
import { isNodeName } from '../../base/ids.ts';
import { optionError } from '../../base/option-checks.ts';
import { AccountAccess, type KnownAccount } from './account-access.ts';
import { adminAreas, type FixedAccess, programPermissions, type Rights } from './api.ts';
import { keyField, type KeySources, resolveKey } from './node-key.ts';
import { mergeQuotas, quotaFields } from './quota-fields.ts';

const names = list(text({ min: 0 }), { expected: "an array of strings, such as ['*']" });
const areas = converted(names, (areaNames) => {
  const unknown = areaNames.find((name) => name !== '*' && !adminAreas.some((area) => area === name));
  if (unknown === undefined) return areaNames;
  throw new Error(`give * or some of ${adminAreas.join(', ')}, not '${unknown}'`);
});

/** The fields of a role. */
export const roleFields = fields({
  /** Topic patterns that the account may publish to. An edge forwards matching events to this cluster. */
  publish: names,
  /** Topic patterns that the account may subscribe to. An edge receives matching events from this cluster. */
  subscribe: names,
  /** Topic patterns that the account may send requests to. This cluster responds to matching requests from an edge. */
  request: names,
  /** Topic patterns on which an edge responds to requests from this cluster, such as commands to its devices. */
  answer: names,
  /** Services that the account may call, as a client or as an edge; `*` means every application service. */
  call: names,
  /** Services of an edge that this cluster can call; `*` means every application service. */
  serve: names,
  /** Streams that the account may read, or copy as an edge; `*` means every stream. */
  follow: names,
  /** Streams that the account may append to; `*` means every application stream. */
  append: names,
  /** Jobs whose runs the account may start, look up by id, and replace with `reuseId` once finished; `*` means every job. */
  start: names,
  /** Jobs that the account may run as a worker; `*` means every job. */
  work: names,
  /**
   * Streams that the account may consume as a worker, or single consumers such as `orders/billing`; `*` means every
   * application stream.
   */
  consume: names,
  /** Services that the account may provide as a worker; `*` means every application service. */
  provide: names,
  /** Bus groups that the account may join as a worker; `*` means every application group. */
  join: names,
  /**
   * Restricts the account to these devices, with their topics and alarms: `*`, `boiler/*`, `boiler/b1`, or a label such
   * as `site=north`.
   * @defaultValue no limit
   */
  devices: names,
  /** Console areas that the account may view, such as `devices`; `*` means every area. */
  view: areas,
  /** Console areas that the account may view and change; `*` means every area. */
  manage: areas,
  /**
   * Whether the account may act as an edge.
   * @defaultValue true, unless it has only `view`, `manage`, `append`, `start`, `work`, `consume`, `provide` or `join`
   * permissions
   */
  edge: boolean(),
  /**
   * Devices on whose behalf the account may act over MQTT, in the syntax of `devices`.
   * @defaultValue those whose topics it may publish on
   */
  speak: names,
  /** Resource limits for the account on each node. Its own values override those of its roles. */
  quotas: quotaFields,
});

/** The length of the shortest password of an account. */
export const passwordLengthMin = 8;

/** The fields of an account. */
export const accountFields = fields({
  ...roleFields.shape,
  /** A string of at least 16 characters, or 32 bytes. An edge needs it. */
  key: keyField,
  /**
   * The password for the console and MQTT, instead of the key or in addition to it: at least 8 characters, or an scrypt
   * hash.
   */
  password: secret({ min: passwordLengthMin }),
  /** Names of roles. */
  roles: having(names, { expected: "an array of strings, such as ['hall']" }),
  /**
   * A prefix for the topics of an edge's events, records and commands, such as `/hall1`. Permissions refer to topics
   * without the prefix.
   */
  prefix: text({ pattern: /^(\/[\w.-]{1,63}){1,4}$/, expected: 'one to four segments, such as /hall1' }),
});

/** The options `accounts` and `roles` of a node. */
export const accessFields = fields({
  /**
   * The accounts of edges and console users. Each has a key and, optionally, permissions. An edge without permissions
   * only sends what the streams of this cluster collect. The name `hub` is reserved.
   */
  accounts: map(either([keyField, accountFields], { expected: 'a key, or an object of key and permissions' }), {
    expected: "an object of names and keys, such as { edge1: 'a long secret text' }",
    flag: '--account <NAME=KEY>',
    variable: 'SCALEBUS_ACCOUNTS',
    about: 'account of an edge that may send records to this cluster',
  }),
  /** Named sets of permissions that several accounts can share. */
  roles: map(roleFields, { expected: "an object of roles, such as { hall: { publish: ['/device/**'] } }" }),
});

/** A set of permissions. An edge without any permission only sends the streams that this cluster collects. */
export interface Role extends Given<typeof roleFields> {}

/** An account as parsed, before the check that it has a key or a password. */
export interface GivenAccount extends Given<typeof accountFields> {}

/** One account with a key. It has its own permissions and those of its roles. */
export interface Account extends GivenAccount {
  /** A string of at least 16 characters, or 32 bytes. */
  readonly key: string | Uint8Array;
}

/** An account for the console and MQTT that has a password, and needs no key. */
export interface PasswordAccount extends GivenAccount {
  /** At least 8 characters, or their scrypt hash. */
  readonly password: string;
}

/** The accounts of this cluster: the name of each with its key, or with its key or password and its permissions. */
export type Accounts = Readonly<Record<string, string | Uint8Array | Account | PasswordAccount>>;

/** Sets of permissions, by role name. */
export type Roles = Readonly<Record<string, Role>>;

/** Validates the options `accounts` and `roles`, and resolves the credentials and permissions of each account. */
export function resolveAccess(
  accounts: Readonly<Record<string, string | Uint8Array | GivenAccount>> = {},
  roles: Roles = {},
  sources: KeySources,
): FixedAccess {
  const checked = read(accessFields, { accounts, roles }, { ownerName: 'createNode' });
  const resolvedAccounts = new Map<string, KnownAccount>();
  for (const [name, configured] of Object.entries(checked.accounts ?? {})) {
    if (!isNodeName(name)) throw optionError('accounts', 'give names of nodes as names', name);
    if (name === hubName) throw optionError('accounts', hubAdvice, name);
    const account: GivenAccount =
      typeof configured !== 'object' || configured instanceof Uint8Array ? { key: configured } : configured;
    const permissions = mergePermissions([account, ...findRoles(`accounts.${name}`, account, checked.roles ?? {})]);
    const { key, password, prefix } = account;
    if (key === undefined && password === undefined) {
      throw new ClusterError('invalid-options', `option accounts.${name}: give a key or a password`);
    }
    resolvedAccounts.set(name, {
      key: key === undefined ? key : resolveKey(key, sources),
      password,
      rights: permissions,
      prefix,
    });
  }
  const roleEntries = Object.entries(checked.roles ?? {}).map(
    ([name, role]) => [name, mergePermissions([role])] as const,
  );
  return new AccountAccess(resolvedAccounts, new Map(roleEntries));
}

/** The reserved name by which stream sources refer to the hub of an edge. */
export const hubName = 'hub';

/** Error text for an account that uses the reserved `hubName`. */
export const hubAdvice = 'give another name: hub means the hub of an edge';

function findRoles(option: string, { roles: roleNames = [] }: GivenAccount, roles: Roles): readonly Role[] {
  return roleNames.map((name) => {
    const role = Object.hasOwn(roles, name) ? roles[name] : undefined;
    if (role !== undefined) return role;
    throw optionError(
      `${option}.roles`,
      `give names of roles: ${Object.keys(roles).join(', ') || 'none is defined'}`,
      name,
    );
  });
}

/** Returns the union of the permissions of these roles. For `edge` and each quota, the first defined value wins. */
export function mergePermissions(roles: readonly Role[]): Rights {
  const unionOf = (permission: Exclude<keyof Rights, 'edge' | 'quotas'>): readonly string[] => [
    ...new Set(roles.flatMap((one) => one[permission] ?? [])),
  ];
  const programEntries = programPermissions
    .map((permission) => [permission, unionOf(permission)] as const)
    .filter(([, values]) => values.length > 0);
  const quotas = mergeQuotas(roles.map((one) => one.quotas && read(quotaFields, one.quotas, { ownerName: 'quotas' })));
  return {
    publish: unionOf('publish'),
    subscribe: unionOf('subscribe'),
    request: unionOf('request'),
    answer: unionOf('answer'),
    call: unionOf('call'),
    serve: unionOf('serve'),
    follow: unionOf('follow'),
    ...Object.fromEntries(programEntries),
    devices: unionOf('devices'),
    view: unionOf('view'),
    manage: unionOf('manage'),
    // The account comes first in the list, so its own value overrides that of a role.
    edge: roles.find(({ edge }) => edge !== undefined)?.edge,
    speak: roles.some(({ speak }) => speak !== undefined) ? unionOf('speak') : undefined,
    ...(quotas && { quotas }),
  };
}
