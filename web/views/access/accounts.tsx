import type { VNode } from 'preact';
import { address } from '../../data/addresses.ts';
import { useApi } from '../../data/api.ts';
import type { ViewProps } from '../../data/cluster.ts';
import { fieldOf } from '../../forms/form-values.ts';
import { Notice } from '../../ui/basics.tsx';
import { isResourcePage, ResourcePage } from '../resources/resource-page.tsx';
import { type KindRow, KindTable } from './kind-table.tsx';
import { listToText, permissionsToText } from './permissions-text.ts';

const firstAccountNote =
  'The link of this console stops working with the first account, so let that account manage all areas.';

/**
 * The Accounts page of the console. An account is a login with permissions, and a role is a set of permissions that
 * accounts share. The page lists and edits those that are stored as resources, which are YAML documents in the
 * cluster's registry.
 */
export function Accounts({ session }: ViewProps): VNode {
  // `session.manage` lists the areas that the user may change.
  const mayChange = session.manage.includes('resources');
  const { data: hasLink } = useApi(address('link'));
  const warning = <Notice tone="info" text={mayChange && hasLink === true ? firstAccountNote : ''} />;
  // The URL names a resource to edit or create.
  if (isResourcePage()) {
    return (
      <>
        {warning}
        <ResourcePage session={session} back="All accounts" />
      </>
    );
  }
  const confirmation = ({ name, tenant = session.tenant }: KindRow): string =>
    (tenant === undefined ? name : `${name}@${tenant}`) === session.user
      ? 'This is your own account. You are logged out, and cannot log in again.'
      : `${name} can no longer log in. Its sessions and tokens end.`;
  return (
    <>
      {warning}
      <KindTable
        kind="account"
        title="Accounts"
        note="Accounts in the options of a node are not in this list."
        empty="There is no account here yet. Give each person one, so that the audit log names them."
        mayChange={mayChange}
        question={confirmation}
        columns={[
          [
            'Logs in with',
            ({ value }) => listToText(['password', 'key'].filter((name) => fieldOf(value, name) !== undefined)),
          ],
          ['Roles', ({ value }) => listToText(fieldOf(value, 'roles'))],
          ['Own rights', ({ value }) => permissionsToText(value), 'wide'],
        ]}
      />
      <KindTable
        kind="role"
        title="Roles"
        note="A change to a role applies immediately to all its accounts."
        empty="There is no role yet. A role holds permissions that several accounts share."
        mayChange={mayChange}
        question={({ name }) => `This deletes the role ${name}. No account may have it.`}
        columns={[['Permissions', ({ value }) => permissionsToText(value), 'wide']]}
      />
    </>
  );
}
