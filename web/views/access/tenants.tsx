import type { VNode } from 'preact';
import type { ViewProps } from '../../data/cluster.js';
import { linkTo } from '../../data/place.js';
import { fieldOf, isFields, valueToText } from '../../forms/form-values.js';
import { NextStep } from '../../ui/basics.js';
import { isResourcePage, ResourcePage } from '../resources/resource-page.js';
import { KindTable } from './kind-table.js';
import { listToText } from './rights-text.js';

function quotasToText(quotas: unknown): string {
  const entries = isFields(quotas) ? Object.entries(quotas) : [];
  return entries.map(([name, most]) => `${name}: ${valueToText(most)}`).join(' · ');
}

/** The tenants with their limits. */
export function Tenants({ session }: ViewProps): VNode {
  if (session.tenant !== undefined) return <NextStep text="Only the operator of the cluster manages tenants." />;
  if (isResourcePage()) return <ResourcePage session={session} back="All tenants" />;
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
        ['Most devices', ({ value }) => valueToText(fieldOf(value, 'registeredDevicesMax')) || 'no limit'],
        ['Its rules may reach', ({ value }) => listToText(fieldOf(value, 'allowedOrigins'))],
        ['Quotas', ({ value }) => quotasToText(fieldOf(value, 'quotas')), 'wide'],
      ]}
    />
  );
}
