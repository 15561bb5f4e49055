/**
 * The Registry page of the web console. The registry is the small key-value store on which all nodes agree, and the
 * voters are the nodes that replicate it by Raft.
 */
import type { VNode } from 'preact';
import { address } from '../data/addresses.ts';
import { post, useApi } from '../data/api.ts';
import type { ViewProps } from '../data/cluster.ts';
import { linkTo, parameter } from '../data/routing.ts';
import { Card, Code, Show, Value } from '../ui/basics.tsx';
import { Action, Filter } from '../ui/forms.tsx';
import { Pages, Table } from '../ui/table.tsx';
import { Voters } from './voters.tsx';

/** Labels and paths of the buttons that jump to well-known keys. */
const shortcuts = { All: '', Locks: '/locks', Elections: '/elections', Directory: '/services', Jobs: '/jobs' };

/** The voters and the keys of the registry. */
export function Registry(props: ViewProps): VNode {
  return (
    <>
      <Voters {...props} />
      <Keys mayChange={props.session.manage.includes('registry')} />
    </>
  );
}

function Keys({ mayChange }: { mayChange: boolean }): VNode {
  // `stale` lets the node respond from its own replica, which may lag behind, so the page also works without a Raft
  // leader.
  const loaded = useApi(address('registry', { path: parameter('path'), after: parameter('after'), stale: true }), 0);
  const tools = (
    <>
      {Object.entries(shortcuts).map(([name, path]) => (
        <a key={name} class="button" aria-current={path === parameter('path')} href={linkTo('registry', { path })}>
          {name}
        </a>
      ))}
      {mayChange && (
        <Action
          label="Write a key"
          question="This replaces the value if the key exists."
          fields={[
            { name: 'path', label: 'Key', isRequired: true },
            { name: 'value', label: 'Value' },
          ]}
          run={({ path = '', value = '' }) => post('registry/put', { path, value })}
        />
      )}
    </>
  );
  return (
    <Card title="Keys" note="Without the keys that hold resources." tools={tools}>
      <Filter button="Read" fields={[{ name: 'path', label: 'Path', hint: '/' }]} />
      <Show of={loaded}>
        {({ rows, hasMore }) => (
          <>
            <Table
              name="Keys"
              empty="There is no key at this path. Programs write keys with node.registry.put."
              rows={rows}
              keyOf={({ path }) => path}
              columns={[
                ['Key', ({ path }) => <Code of={path} />],
                ['Value', ({ value }) => <Value of={value} isText />, 'wide'],
                ['Kind', ({ session: ownerSession }) => (ownerSession === undefined ? 'stored' : 'ephemeral')],
                ['Revision', ({ revision }) => revision, 'right'],
                mayChange && [
                  'Actions',
                  ({ path, revision, session: ownerSession }) =>
                    ownerSession === undefined && (
                      <Action
                        label="Delete"
                        isDangerous
                        question={`This deletes ${path}.`}
                        run={() => post('registry/delete', { path, ifRevision: revision })}
                      />
                    ),
                  'right',
                ],
              ]}
            />
            <Pages next={hasMore ? rows.at(-1)?.path : undefined} />
          </>
        )}
      </Show>
    </Card>
  );
}
