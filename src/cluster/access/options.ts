import { AccountAccess, type KnownAccount, noRights } from './account-access.js';
import { isNodeName } from '../../core/ids.js';
import { checkObject, checkOptionNames, optionError } from '../../core/option-checks.js';
import { adminAreas, type FixedAccess, type Rights } from './api.js';
import { resolveKey } from './node-key.js';
import { checkTexts } from '../../config/option-kinds.js';

/** SHA-256, for a key that is a text. */
interface KeySources {
  readonly hash: (bytes: Uint8Array) => Uint8Array;
}

/** The accounts of this cluster: the name of each with its key, or with its key and its rights. */
export type Accounts = Readonly<Record<string, string | Uint8Array | Account>>;

/** Rights by the name of the role that has them. */
export type Roles = Readonly<Record<string, Role>>;

/** What an account may do. Without any right, an edge only sends streams that are collected here. */
export interface Role {
  /** Topics of events that an edge publishes here too. @defaultValue none */
  readonly publish?: readonly string[];
  /** Topics of events of this cluster that an edge gets. @defaultValue none */
  readonly subscribe?: readonly string[];
  /** Topics of requests of this cluster that are answered at an edge, such as commands to its devices. @defaultValue none */
  readonly answer?: readonly string[];
  /** Topics of requests of an edge that are answered here. @defaultValue none */
  readonly request?: readonly string[];
  /** Services of this cluster that an edge may call, by name; `*` means every service of a program. @defaultValue none */
  readonly call?: readonly string[];
  /** Services of an edge that can be called here, by name; `*` means every service of a program. @defaultValue none */
  readonly serve?: readonly string[];
  /** Streams of this cluster that an edge may copy to its own, by name; `*` means every stream. @defaultValue none */
  readonly follow?: readonly string[];
  /** Limits the devices of the console: `*`, `boiler/*`, `boiler/b1`, or a label such as `site=north`. @defaultValue no limit */
  readonly devices?: readonly string[];
  /** Areas of the console that it may look at, such as `devices`; `*` means every area. @defaultValue none */
  readonly view?: readonly string[];
  /** Areas of the console that it may look at and change; `*` means every area. @defaultValue none */
  readonly manage?: readonly string[];
}

/** One account. It has its own rights and those of its roles. */
export interface Account extends Role {
  /** A text of at least 16 characters, or 32 bytes. */
  readonly key: string | Uint8Array;
  /** Names of roles. @defaultValue none */
  readonly roles?: readonly string[];
  /** Put before the topics of an edge's events, records and commands, such as `/hall1`. Rights name topics without it. @defaultValue none */
  readonly prefix?: string;
}

const rightNames = Object.keys(noRights).filter((name): name is keyof Rights => name in noRights);
const roleNames: ReadonlySet<string> = new Set(rightNames);
const accountNames: ReadonlySet<string> = new Set([...rightNames, 'key', 'roles', 'prefix']);

/** Checks the options `accounts` and `roles`, and says what each account may do. */
export function resolveAccess(accounts: Accounts = {}, roles: Roles = {}, sources: KeySources): FixedAccess {
  checkObject('accounts', "give an object of names and keys, such as { edge1: 'a long secret text' }", accounts);
  checkObject('roles', "give an object of names and rights, such as { hall: { publish: ['/device/**'] } }", roles);
  for (const [name, role] of Object.entries(roles)) checkRights(`roles.${name}`, role, roleNames);
  const known = new Map<string, KnownAccount>();
  for (const [name, given] of Object.entries(accounts)) {
    if (!isNodeName(name)) throw optionError('accounts', 'give names of nodes as names', name);
    checkNotHub('accounts', name);
    const option = `accounts.${name}`;
    const account = typeof given !== 'object' || given instanceof Uint8Array ? { key: given } : given;
    checkRights(option, account, accountNames);
    const rights = mergeRights([account, ...findRoles(option, account, roles)]);
    known.set(name, { key: resolveKey(account.key, sources, option), rights, prefix: findPrefix(option, account) });
  }
  return new AccountAccess(known);
}

/** Sources of streams call the hub of an edge `hub`. */
export function checkNotHub(option: string, name: string): void {
  if (name === 'hub') throw optionError(option, 'give another name: hub means the hub of an edge', name);
}

function checkRights(option: string, given: Role, names: ReadonlySet<string>): void {
  checkObject(option, "give an object of rights, such as { publish: ['/device/**'] }", given);
  checkOptionNames(given, names, option);
  for (const right of rightNames) if (given[right] !== undefined) checkTexts(`${option}.${right}`, '*', given[right]);
  for (const right of ['view', 'manage'] as const) {
    const unknown = given[right]?.find((name) => name !== '*' && !adminAreas.some((area) => area === name));
    if (unknown !== undefined) {
      throw optionError(`${option}.${right}`, `give * or some of ${adminAreas.join(', ')}`, unknown);
    }
  }
}

function findPrefix(option: string, { prefix }: Account): string | undefined {
  if (prefix === undefined || (typeof prefix === 'string' && /^(\/[\w.-]{1,63}){1,4}$/.test(prefix))) return prefix;
  throw optionError(`${option}.prefix`, 'give one to four segments, such as /hall1', prefix);
}

function findRoles(option: string, { roles: names = [] }: Account, roles: Roles): readonly Role[] {
  checkTexts(`${option}.roles`, 'hall', names);
  return names.map((name) => {
    const role = Object.hasOwn(roles, name) ? roles[name] : undefined;
    if (role !== undefined) return role;
    throw optionError(
      `${option}.roles`,
      `give names of roles: ${Object.keys(roles).join(', ') || 'none is defined'}`,
      name,
    );
  });
}

function mergeRights(given: readonly Role[]): Rights {
  const all = (right: keyof Rights): readonly string[] => [...new Set(given.flatMap((one) => one[right] ?? []))];
  return {
    publish: all('publish'),
    subscribe: all('subscribe'),
    request: all('request'),
    answer: all('answer'),
    call: all('call'),
    serve: all('serve'),
    follow: all('follow'),
    devices: all('devices'),
    view: all('view'),
    manage: all('manage'),
  };
}
