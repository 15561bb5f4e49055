import type { VNode } from 'preact';
import { address } from '../../data/addresses.ts';
import { useApi } from '../../data/api.ts';
import type { ViewProps } from '../../data/cluster.ts';
import { linkTo } from '../../data/routing.ts';
import { fieldOf, isRecord, valueToText } from '../../forms/form-values.ts';
import { Badge, Link, NextStep } from '../../ui/basics.tsx';
import { isResourcePage, ResourcePage } from '../resources/resource-page.tsx';
import { KindTable } from './kind-table.tsx';
import { listToText } from './permissions-text.ts';
import { Usage } from './usage.tsx';

function quotasToText(quotas: unknown): string {
  const entries = isRecord(quotas) ? Object.entries(quotas) : [];
  return entries.map(([name, limit]) => `${name}: ${valueToText(limit)}`).join(' · ');
}

/**
 * The Tenants page of the console: the tenants with their states, limits and usage. A tenant is a customer who shares
 * the cluster and sees nothing of the others. The page is only for operators, who run the cluster and whose session has
 * no tenant.
 */
export function Tenants({ session }: ViewProps): VNode {
  if (session.tenant !== undefined) return <NextStep text="Only the operator of the cluster manages tenants." />;
  if (isResourcePage()) return <ResourcePage session={session} back="All tenants" />;
  return (
    <>
      <TenantTable session={session} />
      <Usage session={session} />
    </>
  );
}

function TenantTable({ session }: Pick<ViewProps, 'session'>): VNode {
  const states = new Map(useApi(address('tenants'), 5000).data?.map(({ name, state }) => [name, state]));
  return (
    <KindTable
      kind="tenant"
      title="Tenants"
      note="An account of a tenant logs in as NAME@TENANT."
      empty="There is no tenant. You need one for each customer who must not see the devices of the others."
      mayChange={session.manage.includes('resources')}
      question={({ name }) => `This deletes the tenant ${name}. Delete its accounts and other resources first.`}
      actions={({ name }) => (
        <a class="button" href={linkTo('accounts', { new: 'account', tenant: name })}>
          Add an account
        </a>
      )}
      columns={[
        ['State', ({ name }) => <Badge of={states.get(name) ?? 'unknown'} />],
        ['Usage', ({ name }) => <Link of="Show" href={linkTo('tenants', { of: name })} />],
        ['Most devices', ({ value }) => valueToText(fieldOf(value, 'registeredDevicesMax')) || 'no limit'],
        ['Its rules may reach', ({ value }) => listToText(fieldOf(value, 'allowedOrigins'))],
        ['Quotas', ({ value }) => quotasToText(fieldOf(value, 'quotas')), 'wide'],
      ]}
    />
  );
}
