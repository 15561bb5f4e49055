import type { VNode } from 'preact';
import { address } from '../../data/addresses.ts';
import { useApi } from '../../data/api.ts';
import type { ViewProps } from '../../data/cluster.ts';
import { linkTo, parameter } from '../../data/routing.ts';
import { Badge, Card, Link, NextStep, Show, Text } from '../../ui/basics.tsx';
import { Filter } from '../../ui/forms.tsx';
import { Pages, Table } from '../../ui/table.tsx';
import { DeleteResource, History, isResourcePage, ResourcePage } from './resource-page.tsx';

/**
 * The Resources page of the console: the resources, their state on each node, and the history of their changes. A
 * resource is a YAML document that the cluster stores and its nodes run, such as a rule, a stream or an account. Each
 * change gets a higher revision number.
 */
export function Resources({ session }: ViewProps): VNode {
  if (isResourcePage()) return <ResourcePage session={session} back="All resources" />;
  const mayChange = session.manage.includes('resources');
  const isTenant = session.tenant !== undefined;
  return (
    <>
      <List mayChange={mayChange} isTenant={isTenant} />
      <Nodes isTenant={isTenant} />
      {!isTenant && <History id="" mayChange={mayChange} />}
    </>
  );
}

function List({ mayChange, isTenant }: { mayChange: boolean; isTenant: boolean }): VNode {
  const [filter, after] = [parameter('kind'), parameter('after')];
  const loaded = useApi(address('resources', { filter, after }), 5000);
  const addProductAction = mayChange
    ? { label: 'Add a product', href: linkTo('resources', { new: 'product' }) }
    : undefined;
  return (
    <Card
      title="Resources"
      tools={
        mayChange && (
          <a class="button primary" href={linkTo('resources', { new: true })}>
            New resource
          </a>
        )
      }
    >
      <Filter fields={[{ name: 'kind', label: 'Kind', hint: 'rule, stream, account, …' }]} />
      <Show of={loaded}>
        {({ rows, hasMore }) =>
          rows.length + filter.length + after.length === 0 ? (
            <NextStep
              text="There is no resource yet. A product says what your devices report."
              action={addProductAction}
            />
          ) : (
            <>
              <Table
                name="Resources"
                rows={rows}
                keyOf={({ id }) => id}
                columns={[
                  ['Resource', ({ id }) => <Link of={id} href={linkTo('resources', { id })} />],
                  !isTenant && [
                    'Nodes',
                    ({ nodes }) =>
                      ('names' in nodes ? nodes.names : Object.entries(nodes.tags).map((pair) => pair.join('='))).join(
                        ', ',
                      ) || 'all',
                  ],
                  !isTenant && ['Revision', ({ revision }) => revision, 'right'],
                  mayChange && [
                    'Actions',
                    ({ id }) => <DeleteResource id={id} question={`All nodes stop ${id}.`} />,
                    'right',
                  ],
                ]}
              />
              <Pages next={hasMore ? rows.at(-1)?.id : undefined} />
            </>
          )
        }
      </Show>
    </Card>
  );
}

/**
 * Shows the revision of each node, and the resources that are not ready on it. Passing a revision makes each node list
 * only those resources. It also makes each node wait until it has applied that revision, so pass 0, which needs no
 * wait.
 */
function Nodes({ isTenant }: { isTenant: boolean }): VNode {
  const loaded = useApi(address('resources/status', { revision: 0 }));
  return (
    <Card title="State on each node">
      <Show of={loaded}>
        {(rows) => (
          <Table
            name="State on each node"
            rows={rows}
            empty="No resource has failed."
            columns={[
              ['Node', ({ node }) => node],
              ['State', ({ state }) => <Badge of={state} />],
              !isTenant && ['Revision', ({ revision }) => revision],
              [
                'Not ready',
                ({ resources }) =>
                  resources.length === 0
                    ? ''
                    : resources.slice(0, 20).map(({ id, state, reason }) => (
                        <p key={id}>
                          <Text of={`${id}: ${reason ?? state}`} max={500} />
                        </p>
                      )),
                'wide',
              ],
            ]}
          />
        )}
      </Show>
    </Card>
  );
}
