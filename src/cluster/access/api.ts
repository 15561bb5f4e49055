/**
 * The types through which a node looks up accounts and their permissions. An *entry point* is a place where callers
 * from outside the cluster connect, such as the console, the MQTT broker or the link of an edge. After a login it
 * obtains a `Principal`, the object that decides what this caller may do.
 *
 * An *edge* is a node or cluster in another place that connects with an account. A *worker* is a program that takes job
 * runs, records, events or calls over HTTP. A *tenant* is a customer who shares the cluster and sees only its own
 * names.
 */
import type { Unlisten } from '../../base/listeners.ts';
import type { DeviceLabels } from './device-labels.ts';
import type { Principal } from './principal.ts';
import type { Revocations, RevokedSignal } from './revocations.ts';
import type { Quotas } from './machine/quotas.ts';
import type { Tenant } from './tenant.ts';
import type { ClusterTopics } from './topic-owners.ts';

/**
 * The permissions of an account. Topics are given as patterns. Services and streams are given by name, and `*` matches
 * every name.
 */
export interface Rights {
  /** Topics on which the account may publish events. */
  readonly publish: readonly string[];
  /** Topics whose events the account may receive. */
  readonly subscribe: readonly string[];
  /** Topics on which the account may send requests. */
  readonly request: readonly string[];
  /** Topics on which the account may respond to requests. */
  readonly answer: readonly string[];
  /** Services that the account may call. */
  readonly call: readonly string[];
  /** Services that the account may offer to others. */
  readonly serve: readonly string[];
  /** Streams that the account may read. */
  readonly follow: readonly string[];
  /** Streams that the account may append to. */
  readonly append?: readonly string[];
  /** Jobs whose runs the account may start and look up. */
  readonly start?: readonly string[];
  /** Jobs whose runs the account may take as a worker. */
  readonly work?: readonly string[];
  /** Streams that the account may consume as a worker, or single consumers as `stream/consumer`. */
  readonly consume?: readonly string[];
  /** Services that the account may serve as a worker. */
  readonly provide?: readonly string[];
  /** Bus groups that the account may join as a worker. */
  readonly join?: readonly string[];
  /**
   * If not empty, restricts the account to these devices, with their topics and alarms: `*`, `product/*`, `product/id`
   * or `label=value`.
   */
  readonly devices: readonly string[];
  /** Console areas that the account may view. */
  readonly view: readonly string[];
  /** Console areas that the account may view and change. */
  readonly manage: readonly string[];
  /** Whether the account may act as an edge. If undefined, this is derived from its other permissions. */
  readonly edge?: boolean | undefined;
  /** Devices on whose behalf the account may act. If undefined, its topic permissions decide. */
  readonly speak?: readonly string[] | undefined;
  /** Resource limits of the account on each node. */
  readonly quotas?: Quotas | undefined;
}

/** The permissions for programs that use the HTTP API. A `Rights` object omits those whose list is empty. */
export const programPermissions = ['append', 'start', 'work', 'consume', 'provide', 'join'] as const;

/** An account with one of these permissions is meant to use the console or its HTTP API. */
export const consolePermissions = ['view', 'manage', ...programPermissions] as const;

/** The authorization service of a node. Every entry point for callers that are not cluster members consults it. */
export interface Access extends FixedAccess {
  /**
   * The topic prefixes of all edges, such as `/hall1`.
   * @internal
   */
  readonly edgePrefixes: ReadonlySet<string>;
  /** Signals, by account name, that the principals of an account are no longer valid. */
  readonly revocations: Revocations;
  /**
   * Labels of the devices that accounts select by label, keyed by `product/id`. The devices feature fills this table.
   */
  readonly labels: DeviceLabels;
  /** @internal Maps the MQTT topics of device protocols to their devices. The devices feature fills this table. */
  readonly topics: ClusterTopics;
  /**
   * Checks whether the cluster stores a history of device readings. If it does, topics below `/history` belong to
   * devices. The history feature sets this function when the node has joined; until then it returns true.
   */
  hasHistory: () => boolean;
  /**
   * Returns a principal with the current permissions of an account. Any change to the account revokes that principal.
   * An unknown account gets no permissions. Neither does the account of a tenant, unless `entryPoint` declares that the
   * caller translates between the tenant's own names and the cluster-wide ones.
   */
  principalOf(account: string, entryPoint?: 'translates-tenants'): Principal;
  /** Returns the current definition of a tenant. */
  findTenant(name: string): Tenant | undefined;
  /** Returns the tenant of an authenticated user, which is an account or a device. */
  findTenantOf(user: string): Tenant | undefined;
  /**
   * Calls `handle` immediately if any tenant exists, and again after each change to a tenant. Until the first call, no
   * subscription needs to cover tenant topics.
   */
  whenTenants(handle: () => void): Unlisten;
  /** Returns a signal that fires at the next change to the tenant. */
  signalOfTenant(name: string): RevokedSignal;
  /**
   * Returns a principal for a user without an account, with the current permissions of these roles. A change to any
   * role revokes it. Unknown roles grant nothing.
   */
  principalOfRoles(name: string, roles: readonly string[]): Principal;
  /** Reports each account that is added, changed or removed. */
  listen(listener: (account: string) => void): Unlisten;
}

/** Read-only lookup of the credentials and permissions of a set of accounts. */
export interface FixedAccess {
  /** The names of all accounts. */
  readonly accounts: ReadonlySet<string>;
  /**
   * The key with which an account authenticates. `undefined` for an unknown account, and for one that has only a
   * password.
   */
  keyOf(account: string): Uint8Array | undefined;
  /** The password of an account, or its hash, for `Passwords.check`. */
  passwordOf?(account: string): string | undefined;
  /** Whether the account is blocked until it has changed its password. */
  mustChangePassword?(account: string): boolean;
  /** All permissions of an account, including those of its roles. An unknown account has none. */
  rightsOf(account: string): Rights;
  /**
   * The prefix that this cluster adds to the topics of an edge, such as `/hall1`. `undefined` if the topics keep their
   * names.
   */
  prefixOf?(account: string): string | undefined;
  /** The permissions of a role, or `undefined` for an unknown role. */
  rightsOfRole?(role: string): Rights | undefined;
}

/** The console areas that the permissions `view` and `manage` can name. */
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

export type AdminArea = (typeof adminAreas)[number];
