/**
 * Translates between the names that a tenant sees and their cluster-wide forms. A tenant is a customer who shares the
 * cluster and sees nothing of the others. For the tenant `acme`, the name `boiler` becomes `tenant--acme.boiler`, the
 * bus topic `/a` becomes `/$tenant/acme/a`, and the MQTT topic `a` becomes `$tenant/acme/a`.
 *
 * The core treats the cluster-wide forms like any other name, and each entry point translates once. See
 * docs/decisions/0055-tenants.md.
 */

/**
 * Syntax of a tenant's name. It has no dot, `@` or `--`, so the qualified names in this file can be parsed
 * unambiguously.
 */
export const tenantName = {
  pattern: /^(?=.{1,24}$)[a-z\d]+(?:-[a-z\d]+)*$/,
  expected: 'up to 24 small letters and digits, with single dashes between them',
};

const tenantPrefix = 'tenant--';

/**
 * Returns the cluster-wide name of a client id, product, device, rule, stream or resource. Without a tenant, the name
 * is unchanged.
 */
export function toClusterName(tenant: string | undefined, name: string): string {
  return tenant === undefined ? name : `${tenantPrefix}${tenant}.${name}`;
}

/** Returns the tenant of a cluster-wide name, or `undefined` if it has none. */
export function findTenant(name: string): string | undefined {
  if (!name.startsWith(tenantPrefix)) return undefined;
  const tenant = name.slice(tenantPrefix.length, name.indexOf('.') + 1).slice(0, -1);
  return tenantName.pattern.test(tenant) ? tenant : undefined;
}

/** Removes the tenant prefix from a cluster-wide name, which gives the name that the tenant sees. */
export function toOwnName(name: string): string {
  return findTenant(name) === undefined ? name : name.slice(name.indexOf('.') + 1);
}

/** Like `toOwnName`, but `undefined` unless the name belongs to this tenant. */
export function findOwnName(tenant: string, name: string): string | undefined {
  return findTenant(name) === tenant ? toOwnName(name) : undefined;
}

/** Returns the prefix of all bus topics of a tenant. Empty without a tenant. */
export function busRootOf(tenant: string | undefined): string {
  return tenant === undefined ? '' : `/$tenant/${tenant}`;
}

/** The tenant of a topic on the bus; `undefined` if it belongs to none. */
export function findBusTenant(topic: string): string | undefined {
  if (!topic.startsWith('/$tenant/')) return undefined;
  const end = topic.indexOf('/', '/$tenant/'.length);
  return topic.slice('/$tenant/'.length, end < 0 ? undefined : end);
}

/** Prefix of the MQTT topics of all tenants. A wildcard does not match its leading `$`. */
export const mqttTenantsRoot = '$tenant/';

/** Returns the prefix of a tenant's MQTT topics in the broker. Empty without a tenant. */
export function mqttRootOf(tenant: string | undefined): string {
  return tenant === undefined ? '' : `${mqttTenantsRoot}${tenant}/`;
}

/** Whether an MQTT topic or filter is below `mqttTenantsRoot`. This is called for every message. */
export function isTenantMqttTopic(topic: string): boolean {
  return topic.charCodeAt(0) === 0x24 && topic.startsWith(mqttTenantsRoot);
}

/** The tenant of a topic in the broker; `undefined` if it belongs to none. */
export function findMqttTenant(topic: string): string | undefined {
  return isTenantMqttTopic(topic) ? topic.split('/', 2)[1] : undefined;
}

/**
 * Returns the user name with which an account logs in, such as `anna@acme`. Only the accounts of tenants have an `@`.
 */
export function toLoginName(tenant: string | undefined, account: string): string {
  return tenant === undefined ? account : `${account}@${tenant}`;
}

/** The inverse of `toLoginName`. */
export function readLoginName(login: string): { readonly tenant: string | undefined; readonly account: string } {
  const at = login.lastIndexOf('@');
  return at < 0 ? { tenant: undefined, account: login } : { tenant: login.slice(at + 1), account: login.slice(0, at) };
}

/** Removes a tenant's prefixes from all names and topics in a message for that tenant, such as an error. */
export function stripTenantPrefixes(tenant: string, text: string): string {
  return text
    .replaceAll(toClusterName(tenant, ''), '')
    .replaceAll(`${busRootOf(tenant)}/`, '/')
    .replaceAll(mqttRootOf(tenant), '');
}
