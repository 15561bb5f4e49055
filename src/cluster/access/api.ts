import type { Unlisten } from '../../base/listeners.js';
import type { DeviceLabels } from './device-labels.js';
import type { Principal } from './principal.js';
import type { Revocations, RevokedSignal } from './revocations.js';
import type { Quotas } from './machine/quotas.js';
import type { Tenant } from './tenant.js';
import type { ClusterTopics } from './topic-owners.js';

/** What an account may do. Topics are patterns; services and streams are names, and `*` stands for every one. */
export interface Rights {
  /** Topics on which it may publish events. */
  readonly publish: readonly string[];
  /** Topics of which it may get events. */
  readonly subscribe: readonly string[];
  /** Topics on which it may send requests. */
  readonly request: readonly string[];
  /** Topics on which it may answer requests. */
  readonly answer: readonly string[];
  /** Services that it may call. */
  readonly call: readonly string[];
  /** Services that it may offer to others. */
  readonly serve: readonly string[];
  /** Streams that it may read. */
  readonly follow: readonly string[];
  /** Streams that it may append to. */
  readonly append?: readonly string[];
  /** Jobs whose runs it may start and look up. */
  readonly start?: readonly string[];
  /** Jobs whose runs it may take as a worker. */
  readonly work?: readonly string[];
  /** Streams that it may consume as a worker, or single consumers as `stream/consumer`. */
  readonly consume?: readonly string[];
  /** Services that it may serve as a worker. */
  readonly provide?: readonly string[];
  /** Groups of the bus that it may join as a worker. */
  readonly join?: readonly string[];
  /** If not empty, the only devices that it has, with their topics and alarms: `*`, `product/*`, `product/id` or `label=value`. */
  readonly devices: readonly string[];
  /** Areas of the console that it may look at. */
  readonly view: readonly string[];
  /** Areas of the console in which it may also change things. */
  readonly manage: readonly string[];
  /** Whether it may act as an edge. If it does not say, its other rights decide. */
  readonly edge?: boolean | undefined;
  /** The devices that it may speak for. If it does not say, its topics decide. */
  readonly speak?: readonly string[] | undefined;
  /** How much it may use. */
  readonly quotas?: Quotas | undefined;
}

/** The rights of programs that use the HTTP API. An account has only those that are not empty. */
export const programRights = ['append', 'start', 'work', 'consume', 'provide', 'join'] as const;

/** An account with one of these rights is meant for a console. */
export const consoleRights = ['view', 'manage', ...programRights] as const;

/** The rights that every account has as a list. */
export type ListedRight = Exclude<keyof Rights, 'edge' | 'speak' | 'quotas' | (typeof programRights)[number]>;

/** Says who may do what. Everything that lets in others than members asks it. */
export interface Access extends FixedAccess {
  /** By the name of the account. */
  readonly revocations: Revocations;
  /** The labels of the devices that accounts select by a label, by `product/id`. The devices feature fills it. */
  readonly labels: DeviceLabels;
  /** @internal Which devices the MQTT topics of protocols belong to. The devices feature fills it. */
  readonly topics: ClusterTopics;
  /** Says whether the cluster has a history. The history feature sets it when the node has joined; until then it is true. */
  hasHistory: () => boolean;
  /** An account as it is now. Each change revokes it. An unknown account may do nothing, and neither may that of a tenant, unless the way in translates. */
  principalOf(account: string, wayIn?: 'translates-tenants'): Principal;
  /**
   * Says whether the rights of an account name one topic, service, stream, device or area. It knows nothing of tenants, scopes or the names of
   * the system.
   * @deprecated Use `principalOf(account).allows(right, name)`.
   */
  allows(account: string, right: ListedRight, name: string): boolean;
  /** A tenant as it is now. */
  findTenant(name: string): Tenant | undefined;
  /** The tenant of a verified user: of an account, or of a device. */
  findTenantOf(user: string): Tenant | undefined;
  /** Calls `handle` at once if there is a tenant, and after each change of one. Until then no subscription needs the topics of tenants. */
  whenTenants(handle: () => void): Unlisten;
  /** Ends with the next change of a tenant. */
  signalOfTenant(name: string): RevokedSignal;
  /** Somebody without an account who has these roles as they are now. Each change of a role revokes it. An unknown role gives no right. */
  principalOfRoles(name: string, roles: readonly string[]): Principal;
  /** Reports each account that is added, changed or removed. */
  listen(listener: (account: string) => void): Unlisten;
}

/** The answers about a set of accounts. */
export interface FixedAccess {
  /** The names of all accounts. */
  readonly accounts: ReadonlySet<string>;
  /** The secret that an account proves; `undefined` for an unknown account, and for one that has only a password. */
  keyOf(account: string): Uint8Array | undefined;
  /** Optional. The password of an account, or its hash, for `Passwords.check`. */
  passwordOf?(account: string): string | undefined;
  /** Optional. Says whether the account may do nothing until it has replaced its password. */
  mustChangePassword?(account: string): boolean;
  /** All rights of an account, those of its roles included. An unknown account has none. */
  rightsOf(account: string): Rights;
  /** Optional. What this cluster puts before the topics of an edge, such as `/hall1`; `undefined` if they keep their names. */
  prefixOf?(account: string): string | undefined;
  /** Optional. The rights of a role; `undefined` for an unknown one. */
  rightsOfRole?(role: string): Rights | undefined;
}

/** What the rights `view` and `manage` can name. */
export const adminAreas = [
  'cluster',
  'metrics',
  'devices',
  'alarms',
  'rules',
  'clients',
  'streams',
  'bridges',
  'objects',
  'registry',
  'resources',
  'audit',
  'files',
] as const;

/** One of `adminAreas`. */
export type AdminArea = (typeof adminAreas)[number];
