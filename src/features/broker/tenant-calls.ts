/**
 * Confines the broker's administrative operations to the caller's tenant, a customer who must see nothing of the
 * others. In the cluster, the client ids and topics of a tenant include its name. Each `TenantCall` adds that name to
 * the input of an operation, removes it from the output, and drops the items of other tenants.
 */
import { findOwnName, mqttRootOf, stripTenantPrefixes } from '../../base/tenant-names.ts';
import { readName, type TenantCall, unchanged } from '../../host/operations/tenant-call.ts';
import type { ShownClient, ShownRetained } from './admin-rows.ts';

/**
 * The input of a paged list: a client id for the list of sessions, where an empty one selects all, or a topic filter
 * for the list of retained messages. Later pages are requested with `[text, after]`, where `text` is that same id or
 * filter, and `after` is the last client id or topic of the previous page.
 */
export type ListQuery = string | readonly [text: string, after: string];

/** Scopes the list of sessions to a tenant. */
export const clientsOfTenant: TenantCall<ListQuery, ShownClient> = {
  // `readName` validates a name and adds the tenant's prefix. The list is sorted by id, so prefixing even an empty
  // `after` makes it begin at the tenant's first client.
  input: (query, tenant) => {
    const [clientId = '', after = ''] = [query].flat();
    return [clientId === '' ? '' : readName(tenant, clientId), readName(tenant, after)];
  },
  output: (client, tenant) => {
    const clientId = findOwnName(tenant, client.clientId);
    if (clientId === undefined) return undefined;
    const subscriptions = client.subscriptions.map((filter) => stripTenantPrefixes(tenant, filter));
    const reports = client.reports?.map((report) => ({
      ...report,
      why: stripTenantPrefixes(tenant, report.why),
      ...(report.topic !== undefined && { topic: stripTenantPrefixes(tenant, report.topic) }),
    }));
    return { ...client, clientId, subscriptions, ...(reports && { reports }) };
  },
};

/** Scopes `kick` and `endSession` to a tenant. */
export const kickOfTenant: TenantCall<string, boolean> = {
  input: (clientId, tenant) => readName(tenant, clientId),
  output: unchanged,
};

/** Scopes the list of retained messages to a tenant. */
export const retainedOfTenant: TenantCall<ListQuery, ShownRetained> = {
  input: (query, tenant) => mapQueryTopics(query, (topic) => mqttRootOf(tenant) + topic),
  output: (message, tenant) => {
    const root = mqttRootOf(tenant);
    return message.topic.startsWith(root) ? { ...message, topic: message.topic.slice(root.length) } : undefined;
  },
};

/** Scopes `removeRetained` to a tenant. */
export const removeRetainedOfTenant: TenantCall<string, number> = {
  input: (filter, tenant) => mqttRootOf(tenant) + filter,
  output: unchanged,
};

function mapQueryTopics(query: ListQuery, toCluster: (text: string) => string): ListQuery {
  if (typeof query === 'string') return toCluster(query);
  const [text, after] = query;
  return after === '' ? toCluster(text) : [toCluster(text), toCluster(after)];
}
