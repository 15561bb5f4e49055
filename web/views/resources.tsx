import type { VNode } from 'preact';
import type { Rows } from '../../src/host/operations/paging.js';
import type { ResourceInfo } from '../../src/state/resources/api.js';
import { address } from '../data/addresses.js';
import { post, useApi, type Loaded } from '../data/api.js';
import type { ViewProps } from '../data/cluster.js';
import { timeToText } from '../data/format.js';
import { linkTo, parameter } from '../data/place.js';
import { Badge, Card, Link, Show, Text } from '../ui/basics.js';
import { Apply, Editor, useDraft } from '../ui/editor.js';
import { Action, Filter } from '../ui/forms.js';
import { Pages, Table } from '../ui/table.js';

const example = `kind: stream
name: audit
topics: [/audit/**]
`;

/** Resources with their history, and what each node has made of them. */
export function Resources({ session }: ViewProps): VNode {
  const id = parameter('id');
  const mayChange = session.manage.includes('resources');
  const loaded = useApi(address('resources', { filter: id || parameter('kind'), after: parameter('after') }), 5000);
  const isList = id === '' && parameter('new') === '';
  return (
    <>
      {!isList && <a href={linkTo('resources')}>← All resources</a>}
      {isList ? (
        <List loaded={loaded} mayChange={mayChange} />
      ) : (
        <Show of={loaded}>
          {({ rows }) =>
            id !== '' && rows.length === 0 ? (
              <p class="card empty">There is no such resource. If it was deleted, the history can restore it.</p>
            ) : (
              <Document key={id} id={id} stored={id === '' ? example : (rows[0]?.text ?? '')} mayChange={mayChange} />
            )
          }
        </Show>
      )}
      <Nodes />
      <History id={id} mayChange={mayChange} />
    </>
  );
}

function List({ loaded, mayChange }: { loaded: Loaded<Rows<ResourceInfo>>; mayChange: boolean }): VNode {
  return (
    <Card
      title="Resources"
      tools={
        mayChange && (
          <a class="button" href={linkTo('resources', { new: true })}>
            New resource
          </a>
        )
      }
    >
      <Filter fields={[{ name: 'kind', label: 'Kind', hint: 'rule, stream, account, …' }]} />
      <Show of={loaded}>
        {({ rows, hasMore }) => (
          <>
            <Table
              name="Resources"
              rows={rows}
              keyOf={({ id }) => id}
              columns={[
                ['Resource', ({ id }) => <Link of={id} href={linkTo('resources', { id })} />],
                [
                  'Nodes',
                  ({ nodes }) =>
                    ('names' in nodes ? nodes.names : Object.entries(nodes.tags).map((pair) => pair.join('='))).join(
                      ', ',
                    ) || 'all',
                ],
                ['Revision', ({ revision }) => revision, 'right'],
                mayChange && [
                  'Actions',
                  ({ id }) => (
                    <Action
                      label="Delete"
                      isDangerous
                      question={`All nodes stop ${id}.`}
                      run={() => post('resources/delete', { ids: [id] })}
                    />
                  ),
                  'right',
                ],
              ]}
            />
            <Pages next={hasMore ? rows.at(-1)?.id : undefined} />
          </>
        )}
      </Show>
    </Card>
  );
}

function Document({ id, stored, mayChange }: { id: string; stored: string; mayChange: boolean }): VNode {
  const [text, setText] = useDraft(`resources ${id}`, stored);
  const finish = (applied = id): void => {
    setText(undefined);
    if (applied !== id) location.hash = linkTo('resources', { id: applied });
  };
  return (
    <Card
      title={id || 'New resource'}
      note={
        text.includes('!hidden') ? 'Secrets are hidden. They stay as they are, unless you replace them.' : undefined
      }
    >
      <Editor label="Text of the resource" text={text} onInput={mayChange ? setText : undefined} />
      {mayChange && <Apply area="resources" text={text} onDone={finish} />}
    </Card>
  );
}

function Nodes(): VNode {
  const loaded = useApi(address('resources/status', { revision: 0 }));
  return (
    <Card title="State on each node">
      <Show of={loaded}>
        {(rows) => (
          <Table
            name="State on each node"
            rows={rows}
            columns={[
              ['Node', ({ node }) => node],
              ['State', ({ state }) => <Badge of={state} />],
              ['Revision', ({ revision }) => revision],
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

function History({ id, mayChange }: { id: string; mayChange: boolean }): VNode {
  const loaded = useApi(address('resources/history', { filter: id, limit: 20 }), 0);
  return (
    <Card title="History">
      <Show of={loaded}>
        {({ rows }) => (
          <Table
            name="History"
            rows={rows}
            keyOf={({ revision }) => revision}
            columns={[
              ['Revision', ({ revision }) => revision],
              ['Time', ({ atMs }) => timeToText(atMs)],
              ['Command', ({ note }) => note],
              ['Changes', ({ changes }) => changes.map((one) => `${one.action} ${one.id}`).join(', '), 'wide'],
              mayChange && [
                'Actions',
                ({ revision }) =>
                  revision !== rows[0]?.revision && (
                    <Action
                      label="Restore"
                      isDangerous
                      question={`This sets ${id || 'all resources'} back to revision ${revision}.`}
                      run={() => post('resources/rollback', { revision, filter: id || undefined })}
                    />
                  ),
                'right',
              ],
            ]}
          />
        )}
      </Show>
    </Card>
  );
}
