/**
 * The built-in resource kinds for access control. A resource is a YAML document that nodes run, and its kind is the
 * code that checks and starts it. Running an `account`, a `role` or a `tenant` means entering it into `access`, the
 * node's live table of credentials and permissions.
 */
import { createHash } from 'node:crypto';
import type { LiveAccess } from '../../cluster/access/live-access.ts';
import { ClusterError } from '../../base/errors.ts';
import type { FixedAccess } from '../../cluster/access/api.ts';
import type { DocumentKind, ResourceDocument, ResourceKind } from '../../host/resource-kind.ts';
import { type GivenAccount, resolveAccess, type Role, roleFields } from '../../cluster/access/options.ts';
import { isReceivedLate, type LateChange } from '../../cluster/access/revocations.ts';
import type { FeatureHost, KindContext } from '../../host/feature.ts';
import { streams } from '../streams/feature.ts';
import type { Variables } from '../../config/field.ts';
import { readDocument } from '../../config/read.ts';
import { simplify } from '../../config/similar-names.ts';
import { isPasswordHash } from '../../cluster/access/passwords.ts';
import { findLiteral } from './hash-passwords.ts';
import { accountResource, configResource } from './options.ts';
import { usesVariables } from './stored-resource.ts';
import { findConfigError } from './resource-checker.ts';
import { AccountAccess } from '../../cluster/access/account-access.ts';
import { type Tenant, tenantFields } from '../../cluster/access/tenant.ts';
import { createYield } from '../../base/time/turns.ts';
import { optionError } from '../../base/option-checks.ts';
import {
  findTenant,
  readLoginName,
  tenantName,
  toClusterName,
  toLoginName,
  toOwnName,
} from '../../base/tenant-names.ts';
import { limitsToLoss } from '../../host/lowered-limits.ts';
import { sizeToText } from '../../config/units.ts';

type ResourceAccount = GivenAccount & { readonly mustChangePassword?: boolean | undefined };

/** The hash function with which `resolveAccess` derives keys. */
const keySources = { hash: (bytes: Uint8Array): Uint8Array => createHash('sha256').update(bytes).digest() };

/**
 * Creates the kinds `account` and `role`, which have the fields of the options `accounts` and `roles`, and the kind
 * `tenant`.
 */
export function createKinds(
  host: FeatureHost<{ readonly access: LiveAccess }>,
  { findCommitMs }: KindContext,
): Record<string, ResourceKind> {
  const { access } = host.options;
  /**
   * Returns the time of the last commit if this node received it late, for example after a partition. Deleting an
   * account or a tenant ends its stored MQTT sessions. If this node learns of the deletion late, there may already be
   * logins from after it, and `access` needs the time to tell the two apart.
   *
   * `isCheckedHere` says that this node verifies such logins itself, so all that it has admitted used the old
   * credentials.
   */
  const findLateChange = (): LateChange | undefined => {
    const atMs = findCommitMs();
    return atMs !== undefined && isReceivedLate(atMs, host.parts.clock.wallMs())
      ? { atMs, isCheckedHere: true }
      : undefined;
  };
  const roles = new Map<string, Role>();
  const accounts = new Map<string, ResourceAccount>();
  const setAccount = (document: ResourceDocument): void => {
    const [user, given] = [loginOf(document), readAccount(document, process.env)];
    access.set(user, toAccess(user, given, roles));
    accounts.set(user, given);
  };
  const setRole = async (name: string, permissions: Role | undefined): Promise<void> => {
    if (permissions === undefined) roles.delete(name);
    else roles.set(name, permissions);
    // `access.setRole` makes a role available by name throughout the node. A tenant's role must stay out of there,
    // because outside its tenant its permissions would apply to the whole cluster.
    if (findTenant(name) === undefined) access.setRole(name, permissions);
    const pause = createYield(host.parts.clock);
    for (const [user, given] of accounts) {
      if (given.roles?.includes(name) !== true) continue;
      access.set(user, toAccess(user, given, roles));
      await pause();
    }
  };
  const account: ResourceKind = {
    stage: 'settings',
    check: (document) => {
      if (access.fixed.accounts.has(document.name)) {
        throw new ClusterError(
          'invalid-options',
          `name: the options of the node have the account ${document.name} too`,
        );
      }
      checkAccount(document);
      checkHashed(document);
    },
    needs: (document) => (readAccount(document).roles ?? []).map((name) => `role/${name}`),
    start: async (document) => {
      // Start the streams first. An edge (a remote site that syncs with this cluster) may connect with this account
      // immediately, and needs them.
      await host.use(streams);
      setAccount(document);
      return {
        update: setAccount,
        stop: (reason) => {
          accounts.delete(loginOf(document));
          if (reason !== 'node-stops') access.delete(loginOf(document), findLateChange());
        },
      };
    },
  };
  const role: ResourceKind = {
    stage: 'settings',
    check: checkRole,
    start: async (initial) => {
      const update = (document: ResourceDocument): Promise<void> =>
        setRole(initial.name, readDocument(roleFields, document));
      await update(initial);
      return {
        update,
        // When the node stops, leave the role in place. Removing it would count as revoking its permissions, which ends
        // the stored MQTT sessions of the accounts that have it.
        stop: (reason) => (reason === 'node-stops' ? undefined : setRole(initial.name, undefined)),
      };
    },
  };
  return { account, role, tenant: createTenantKind(access, findLateChange) };
}

function createTenantKind(access: LiveAccess, findLateChange: () => LateChange | undefined): ResourceKind {
  return {
    stage: 'settings',
    check: (document) => void readTenant(document),
    findLoss: ({ isCreated, before, after }) => {
      if (isCreated || before === undefined || after === undefined) return undefined;
      // Lowering `streamBytesMax` discards the oldest records of the tenant's streams. The last argument describes that
      // loss to the user.
      return limitsToLoss(
        { bytes: readTenant(before).streamBytesMax },
        { bytes: readTenant(after).streamBytesMax },
        {
          bytes: (limit) => `all but the newest ${sizeToText(limit)} of each stream`,
        },
      );
    },
    start: (initial) => {
      const update = (document: ResourceDocument): void => access.setTenant(initial.name, readTenant(document));
      update(initial);
      return {
        update,
        stop: (reason) =>
          reason === 'node-stops' ? undefined : access.setTenant(initial.name, undefined, findLateChange()),
      };
    },
  };
}

function readTenant(document: ResourceDocument): Tenant {
  const { name, phase } = document;
  if (!tenantName.pattern.test(name)) throw optionError('name', `give ${tenantName.expected}`, name);
  return { ...readDocument(tenantFields, document), name, ...(phase && { phase }) };
}

function loginOf({ tenant, name }: ResourceDocument): string {
  return toLoginName(tenant, toOwnName(name));
}

/** Validates an account without resolving its variables, which the checking node may not have. */
function checkAccount(document: ResourceDocument): void {
  const account = readAccount(document);
  if (account.key === undefined && account.password === undefined) {
    throw new ClusterError('invalid-options', 'an account needs the field "password" or "key"');
  }
  if (document.name.includes('@')) {
    throw optionError('name', 'give a name without @; the field tenant names a tenant', toOwnName(document.name));
  }
  // Called only for its errors, such as an invalid pattern in a permission.
  toAccess(loginOf(document), account, new Map());
}

/**
 * Rejects a plain-text password, which must never be stored. Normally the node that receives an `apply` has replaced it
 * with a hash before this check. But it skips a file in which it cannot recognize the account.
 */
function checkHashed({ texts: rawStrings }: ResourceDocument): void {
  const [, text] = Object.entries(rawStrings).find(([name]) => simplify(name) === 'password') ?? [];
  const password = typeof text === 'string' ? findLiteral(text) : undefined;
  if (password === undefined || isPasswordHash(password)) return;
  throw new ClusterError(
    'invalid-options',
    'password: it would be stored as plain text; write kind and password as plain YAML, or give a hash',
  );
}

function checkRole(document: ResourceDocument): void {
  // Validate the role through a dummy account, because patterns are checked only when an account has them.
  toAccess('trial', { ...readDocument(roleFields, document), key: new Uint8Array(32) }, new Map());
}

/**
 * Reads the fields of an account, and converts the names of its roles to cluster-wide names. `${ACCOUNT_...}` in a
 * secret is resolved from `variables`, if given. A tenant's account never sees the variables of the node.
 */
function readAccount(document: ResourceDocument, variables?: Variables): ResourceAccount {
  const { fields, texts: rawStrings, files, tenant } = document;
  if (tenant !== undefined && usesVariables('account/', rawStrings)) {
    throw new ClusterError('invalid-options', 'a tenant cannot read the variables of a node: give the secret itself');
  }
  // With `key: !file NAME`, the raw string is the file's name, and the field is its contents. Trim those, because white
  // space such as a final line break is not part of the key.
  const trimmed = files.has(String(rawStrings['key'])) ? { ...fields, key: String(fields['key']).trim() } : fields;
  const options = { variablePrefix: 'ACCOUNT_', variables: variables && tenant !== undefined ? {} : variables };
  const account = readDocument(accountResource, { ...document, fields: trimmed }, options);
  const foreign = account.roles?.find((role) => findTenant(role) !== undefined);
  if (foreign !== undefined) throw optionError('roles', 'give no role of another tenant', foreign);
  return { ...account, ...(account.roles && { roles: account.roles.map((role) => toClusterName(tenant, role)) }) };
}

/**
 * Resolves the credentials and permissions of an account. A role that does not select this node grants nothing here.
 */
function toAccess(
  user: string,
  { mustChangePassword, ...account }: ResourceAccount,
  roles: ReadonlyMap<string, Role>,
): FixedAccess {
  const accountRoles = Object.fromEntries((account.roles ?? []).map((role) => [role, roles.get(role) ?? {}]));
  const { account: name } = readLoginName(user);
  const access = resolveAccess({ [name]: account }, accountRoles, keySources);
  const { password, prefix } = account;
  return new AccountAccess(
    new Map([[user, { key: access.keyOf(name), password, mustChangePassword, prefix, rights: access.rightsOf(name) }]]),
  );
}

function checkConfig({ fields }: ResourceDocument): void {
  const problem = findConfigError(fields);
  if (problem !== undefined) throw new ClusterError('invalid-options', problem);
}

/** The fields and checks of the kinds `account`, `role`, `tenant` and `config`, for use without a running node. */
export const documentKinds: Record<string, DocumentKind> = {
  account: { fields: accountResource, check: checkAccount },
  role: { fields: roleFields, check: checkRole },
  tenant: { fields: tenantFields, check: (document) => void readTenant(document) },
  config: { fields: configResource, check: checkConfig },
};
