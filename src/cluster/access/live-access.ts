import { Listeners, type Unlisten } from '../../base/listeners.ts';
import { hasAllPermissions, permissionsToGrants } from './account-grants.ts';
import type { Access, FixedAccess, Rights } from './api.ts';
import { DeviceLabels } from './device-labels.ts';
import { mergePermissions, type Role } from './options.ts';
import { Principal } from './principal.ts';
import { type LateChange, type Revocation, Revocations, type RevokedSignal } from './revocations.ts';
import { createDeviceSet, type Labels, type Scope } from './scope.ts';
import type { Tenant } from './tenant.ts';
import { ClusterTopics } from './topic-owners.ts';
import { findTenant, readLoginName, toClusterName } from '../../base/tenant-names.ts';

/**
 * The default of `hasHistory`. If the cluster stores a history of readings, the topics below `/history` belong to
 * devices, and an account may see only those of its own devices. Until the history feature has replaced this function,
 * assume the stricter case.
 */
const mayHaveHistory = (): boolean => true;

/**
 * The current accounts, roles and tenants of a node. It combines the accounts from the node's options with those that
 * are added, changed and removed at run time.
 *
 * Entry points such as the console and the MQTT broker get a *principal* from it for each login: an immutable object
 * that decides what the caller may do. A change *revokes* the principals that it affects, which then allow nothing, and
 * their connections are closed.
 */
export class LiveAccess implements Access {
  /** The accounts from the node's options. */
  readonly fixed: FixedAccess;
  readonly revocations: Revocations = new Revocations();
  readonly labels: DeviceLabels = new DeviceLabels();
  readonly topics: ClusterTopics = new ClusterTopics();
  hasHistory = mayHaveHistory;
  readonly #accountNames: Set<string>;
  /**
   * Topic prefixes of the accounts of edges, which are nodes at other sites. A prefix stays after its account is
   * deleted, because that edge's events may still be in flight.
   */
  readonly #edgePrefixes = new Set<string>();
  readonly #runtimeAccounts = new Map<string, FixedAccess>();
  /** Cached principals by account name. A change to the account removes its entry. */
  readonly #principals = new Map<string, Principal>();
  readonly #roles = new Map<string, Role>();
  readonly #roleChanges = new Revocations();
  readonly #tenants = new Map<string, Tenant>();
  readonly #tenantChanges = new Revocations();
  readonly #listeners = new Listeners<string>();

  constructor(fixed: FixedAccess) {
    this.fixed = fixed;
    this.#accountNames = new Set(fixed.accounts);
    for (const account of this.#accountNames) this.#addPrefix(account);
  }

  get accounts(): ReadonlySet<string> {
    return this.#accountNames;
  }

  /** @internal */
  get edgePrefixes(): ReadonlySet<string> {
    return this.#edgePrefixes;
  }

  /** Adds or replaces an account. `source` provides its credentials and permissions. */
  set(account: string, source: FixedAccess): void {
    const revocation = findRevocation(account, this.#sourceOf(account), source, () =>
      this.principalOf(account, 'translates-tenants'),
    );
    this.#runtimeAccounts.set(account, source);
    this.#accountNames.add(account);
    this.#addPrefix(account);
    if (revocation !== undefined) this.#onChange(account, revocation);
  }

  /**
   * Removes an account that was added at run time. `late` is set if this node learns of the deletion some time after it
   * was made.
   */
  delete(account: string, late?: LateChange): void {
    if (!this.#runtimeAccounts.delete(account)) return;
    this.#accountNames.delete(account);
    this.#onChange(account, { why: 'its account was deleted', keepsSessions: false, late });
  }

  /** Adds, replaces or removes a role, for `principalOfRoles`. */
  setRole(name: string, role: Role | undefined): void {
    if (role === undefined) this.#roles.delete(name);
    else this.#roles.set(name, role);
    this.#roleChanges.revoke(anyRole, { why: 'a role has changed', keepsSessions: true });
  }

  /** Adds, replaces or removes a tenant. Revokes its logins, because they hold a snapshot of its quotas. */
  setTenant(name: string, tenant: Tenant | undefined, late?: LateChange): void {
    if (tenant === undefined) this.#tenants.delete(name);
    else this.#tenants.set(name, tenant);
    const why = tenant?.phase === 'suspended' ? 'its tenant is suspended' : 'its tenant has changed';
    const revocation = { why, keepsSessions: tenant !== undefined, late };
    for (const account of this.#accountNames) {
      if (readLoginName(account).tenant === name) this.#onChange(account, revocation);
    }
    this.#tenantChanges.revoke(name, revocation);
  }

  findTenant(name: string): Tenant | undefined {
    return this.#tenants.get(name);
  }

  findTenantOf(user: string): Tenant | undefined {
    if (this.#tenants.size === 0) return undefined;
    const name = this.#accountNames.has(user) ? readLoginName(user).tenant : findTenant(user);
    return name === undefined ? undefined : this.#tenants.get(name);
  }

  whenTenants(handle: () => void): Unlisten {
    if (this.#tenants.size > 0) handle();
    return this.#tenantChanges.listen(handle);
  }

  signalOfTenant(name: string): RevokedSignal {
    return this.#tenantChanges.signalOf(name);
  }

  principalOfRoles(name: string, roles: readonly string[]): Principal {
    const permissions = mergePermissions(
      roles.flatMap((role) => this.fixed.rightsOfRole?.(role) ?? this.#roles.get(role) ?? []),
    );
    return this.#toPrincipal(name, permissions, {}, this.#roleChanges.signalOf(anyRole));
  }

  keyOf(account: string): Uint8Array | undefined {
    return this.#sourceOf(account).keyOf(account);
  }

  passwordOf(account: string): string | undefined {
    return this.#sourceOf(account).passwordOf?.(account);
  }

  mustChangePassword(account: string): boolean {
    return this.#sourceOf(account).mustChangePassword?.(account) === true;
  }

  rightsOf(account: string): Rights {
    return this.#sourceOf(account).rightsOf(account);
  }

  prefixOf(account: string): string | undefined {
    return this.#sourceOf(account).prefixOf?.(account);
  }

  principalOf(account: string, entryPoint?: 'translates-tenants'): Principal {
    const principal = this.#principals.get(account) ?? this.#createPrincipal(account);
    // A tenant's permissions use its own names, without the tenant's prefix. An entry point that does not add that
    // prefix would apply them to the names of the whole cluster, so there the account gets no grants.
    if (principal.scope.tenant === undefined || entryPoint !== undefined) return principal;
    return new Principal({ name: account, grants: {}, revoked: principal.revoked });
  }

  listen(listener: (account: string) => void): Unlisten {
    return this.#listeners.add(listener);
  }

  #createPrincipal(name: string): Principal {
    const revoked = this.revocations.signalOf(name);
    const tenant = this.findTenantOf(name);
    const isTenantMissing = tenant === undefined && readLoginName(name).tenant !== undefined;
    if (!this.#accountNames.has(name) || isTenantMissing) return new Principal({ name, grants: {}, revoked });
    // A tenant has a `phase` only while it is not active, for example when it is suspended.
    if (this.mustChangePassword(name) || tenant?.phase !== undefined) {
      return new Principal({ name, grants: {}, scope: { tenant }, revoked });
    }
    const principal = this.#toPrincipal(name, this.rightsOf(name), { tenant, prefix: this.prefixOf(name) }, revoked);
    this.#principals.set(name, principal);
    return principal;
  }

  #toPrincipal(name: string, permissions: Rights, { tenant, prefix }: Scope, revoked: RevokedSignal): Principal {
    const labelsOf = (device: string): Labels => this.labels.get(toClusterName(tenant?.name, device)) ?? noLabels;
    const devices = permissions.devices.length === 0 ? undefined : createDeviceSet(permissions.devices, labelsOf);
    const tenantTopics = tenant?.deviceProtocols === true ? this.topics.ofTenants : undefined;
    // A tenant has its own topic namespace, in which edge prefixes have no meaning.
    const [edgePrefixes, topics] = tenant === undefined ? [this.#edgePrefixes, this.topics] : [undefined, tenantTopics];
    const scope = { tenant, prefix, devices, edgePrefixes, topics, hasHistory: (): boolean => this.hasHistory() };
    return new Principal({
      name,
      grants: permissionsToGrants(permissions, labelsOf),
      scope,
      quotas: permissions.quotas,
      revoked,
    });
  }

  #addPrefix(account: string): void {
    const prefix = this.prefixOf(account);
    if (prefix !== undefined && readLoginName(account).tenant === undefined) this.#edgePrefixes.add(prefix);
  }

  #onChange(account: string, revocation: Revocation): void {
    this.#principals.delete(account);
    this.revocations.revoke(account, revocation);
    this.#listeners.tell(account);
  }

  #sourceOf(account: string): FixedAccess {
    return this.#runtimeAccounts.get(account) ?? this.fixed;
  }
}

/** The one name under which `#roleChanges` signals a change to any role. */
const anyRole = '*';
const noLabels: Labels = {};

/**
 * Returns the revocation for a change to an account, or `undefined` if nothing has changed. It always keeps the
 * account's stored MQTT sessions. A node may learn of a new key long after clients have begun to use it, and would
 * otherwise delete sessions that are in legitimate use.
 */
function findRevocation(
  account: string,
  before: FixedAccess,
  after: FixedAccess,
  findPrincipal: () => Principal,
): Revocation | undefined {
  const why = 'its account has changed';
  if (!before.accounts.has(account)) return { why, keepsSessions: true };
  const credentialsToText = (source: FixedAccess): string =>
    `${source.keyOf(account)?.join()} ${source.passwordOf?.(account)} ${source.prefixOf?.(account)} ${source.mustChangePassword?.(account)}`;
  const [earlier, later] = [before.rightsOf(account), after.rightsOf(account)];
  // If the credentials have changed or a permission was removed, drop the account's delayed MQTT will messages, which
  // someone who has lost access may have set. The broker also checks the stored sessions against the new permissions.
  if (credentialsToText(before) !== credentialsToText(after) || !hasAllPermissions(later, earlier)) {
    return { why, keepsSessions: true, endsWills: true, findRights: findPrincipal };
  }
  const hasSameQuotas = JSON.stringify(earlier.quotas) === JSON.stringify(later.quotas);
  return hasSameQuotas && hasAllPermissions(earlier, later) ? undefined : { why, keepsSessions: true };
}
