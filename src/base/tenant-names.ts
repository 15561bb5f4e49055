/**
 * The names that the things of a tenant have in the cluster. The core keeps them like any other name, and each way in translates them once.
 * See docs/decisions/0055-tenants.md.
 */

/** It has no dot, no `@` and no `--`, so every name below can be taken apart in one way only. */
export const tenantName = {
  pattern: /^(?=.{1,24}$)[a-z\d]+(?:-[a-z\d]+)*$/,
  expected: 'up to 24 small letters and digits, with single dashes between them',
};

const mark = 'tenant--';

/** The name in the cluster of a client id, product, device, rule, stream or resource. Without a tenant it stays as it is. */
export function toClusterName(tenant: string | undefined, name: string): string {
  return tenant === undefined ? name : `${mark}${tenant}.${name}`;
}

/** The tenant of a name in the cluster; `undefined` if it belongs to none. */
export function findTenant(name: string): string | undefined {
  if (!name.startsWith(mark)) return undefined;
  const tenant = name.slice(mark.length, name.indexOf('.') + 1).slice(0, -1);
  return tenantName.pattern.test(tenant) ? tenant : undefined;
}

/** A name of the cluster as its tenant knows it. */
export function toOwnName(name: string): string {
  return findTenant(name) === undefined ? name : name.slice(name.indexOf('.') + 1);
}

/** Like `toOwnName`, but `undefined` unless the name belongs to this tenant. */
export function findOwnName(tenant: string, name: string): string | undefined {
  return findTenant(name) === tenant ? toOwnName(name) : undefined;
}

/** What stands before all topics of a tenant on the bus. Empty without a tenant. */
export function busRootOf(tenant: string | undefined): string {
  return tenant === undefined ? '' : `/$tenant/${tenant}`;
}

/** The tenant of a topic on the bus; `undefined` if it belongs to none. */
export function findBusTenant(topic: string): string | undefined {
  if (!topic.startsWith('/$tenant/')) return undefined;
  const end = topic.indexOf('/', '/$tenant/'.length);
  return topic.slice('/$tenant/'.length, end < 0 ? undefined : end);
}

/** What stands before all MQTT topics of tenants. No wildcard matches its `$`. */
export const mqttTenantsRoot = '$tenant/';

/** What stands before the MQTT topics of a tenant in the broker. Empty without a tenant. */
export function mqttRootOf(tenant: string | undefined): string {
  return tenant === undefined ? '' : `${mqttTenantsRoot}${tenant}/`;
}

/** Says whether an MQTT topic or filter lies below `mqttTenantsRoot`. Every message asks. */
export function isTenantMqttTopic(topic: string): boolean {
  return topic.charCodeAt(0) === 0x24 && topic.startsWith(mqttTenantsRoot);
}

/** The tenant of a topic in the broker; `undefined` if it belongs to none. */
export function findMqttTenant(topic: string): string | undefined {
  return isTenantMqttTopic(topic) ? topic.split('/', 2)[1] : undefined;
}

/** The user name of an account, such as `anna@acme`. No other account has an `@`. */
export function toLoginName(tenant: string | undefined, account: string): string {
  return tenant === undefined ? account : `${account}@${tenant}`;
}

/** The opposite of `toLoginName`. */
export function readLoginName(login: string): { readonly tenant: string | undefined; readonly account: string } {
  const at = login.lastIndexOf('@');
  return at < 0 ? { tenant: undefined, account: login } : { tenant: login.slice(at + 1), account: login.slice(0, at) };
}

/** A text for a tenant, such as an error, with its own names and topics. */
export function toOwnText(tenant: string, text: string): string {
  return text
    .replaceAll(toClusterName(tenant, ''), '')
    .replaceAll(`${busRootOf(tenant)}/`, '/')
    .replaceAll(mqttRootOf(tenant), '');
}
