/**
 * Translates the requests and responses of the rule and alarm operations for tenants, the customers who share a
 * cluster. A tenant calls its rule `hot` (its *own* name), while the cluster stores it as `tenant--acme.hot` (the
 * *cluster* name). `readName` adds the prefix to the names in a request. The `findOwn` functions remove it from a
 * response, and return `undefined` for whatever belongs to somebody else.
 *
 * In paged lists, `after` and `next` are cursors that begin with a rule name, so they are translated too.
 */
import { findOwnName, toOwnName, stripTenantPrefixes } from '../../base/tenant-names.ts';
import { readName, type TenantCall } from '../../host/operations/tenant-call.ts';
import type { Alarm, AlarmPage, AlarmQuery, AlarmRequest } from './api/rule-state.ts';
import type { RuleInfo, RulePage, RuleRow } from './cluster/rule-results.ts';

/** Translates the rule name in a tenant's request to its cluster name. */
export function toClusterRule<Input extends { readonly name: string }>(input: Input, tenant: string): Input {
  return { ...input, name: readName(tenant, input.name) };
}

/** Translates the rule list for a tenant. Its rule names share a prefix, so they are contiguous in the sorted list. */
export const rulesOfTenant: TenantCall<{ readonly after?: string; readonly limit?: number }, RulePage> = {
  input: ({ after = '', ...rest }, tenant) => ({ ...rest, after: readName(tenant, after) }),
  output: ({ rules, next, missing }, tenant) => ({
    rules: rules.flatMap((row) => findOwnRule(row, tenant) ?? []),
    missing,
    ...findOwnNext(next, tenant),
  }),
};

/**
 * Translates the details of a rule to the tenant's names. Returns `undefined` if the rule does not belong to the
 * tenant.
 */
export function findOwnInfo(info: RuleInfo, tenant: string): RuleInfo | undefined {
  const { state } = info;
  return findOwnRule({ ...info, ...(state && { state: { ...state, rule: toOwnName(state.rule) } }) }, tenant);
}

/**
 * Translates a page of alarms for a tenant. The cluster's `total` includes other tenants, so it is replaced with the
 * length of this page. `listInScope` computes the tenant's real total.
 */
export const alarmsOfTenant: TenantCall<AlarmQuery, AlarmPage> = {
  input: ({ rule, after = '', limit }, tenant) => ({
    rule: rule === undefined ? rule : readName(tenant, rule),
    after: readName(tenant, after),
    limit,
  }),
  output: ({ alarms, next, ...rest }, tenant) => {
    const tenantAlarms = alarms.flatMap((alarm) => findOwnAlarm(alarm, tenant) ?? []);
    return { ...rest, alarms: tenantAlarms, total: tenantAlarms.length, ...findOwnNext(next, tenant) };
  },
};

/** Translates `acknowledge` and `clear` for a tenant. */
export const alarmOfTenant: TenantCall<AlarmRequest, Alarm> = {
  input: (request, tenant) => ({ ...request, rule: readName(tenant, request.rule) }),
  output: findOwnAlarm,
};

function findOwnAlarm(alarm: Alarm, tenant: string): Alarm | undefined {
  const rule = findOwnName(tenant, alarm.rule);
  return rule === undefined ? undefined : { ...alarm, rule };
}

function findOwnRule<Row extends RuleRow>(row: Row, tenant: string): Row | undefined {
  const name = findOwnName(tenant, row.name);
  if (name === undefined) return undefined;
  const { file, lastError, hint } = row;
  const failure = lastError && { lastError: { ...lastError, message: stripTenantPrefixes(tenant, lastError.message) } };
  return {
    ...row,
    ...failure,
    ...(hint && { hint: stripTenantPrefixes(tenant, hint) }),
    name,
    file: stripTenantPrefixes(tenant, file),
  };
}

/** Translates the paging cursor. It is dropped if it lies beyond the tenant's names, which ends the list. */
function findOwnNext(next: string | undefined, tenant: string): { readonly next?: string } {
  const tenantCursor = next === undefined ? undefined : findOwnName(tenant, next);
  return tenantCursor === undefined ? {} : { next: tenantCursor };
}
