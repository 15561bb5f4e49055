import type { VNode } from 'preact';
import { address } from '../data/addresses.ts';
import { useApi } from '../data/api.ts';
import type { ViewProps } from '../data/cluster.ts';
import { timeToText } from '../data/format.ts';
import { parameter } from '../data/routing.ts';
import { Badge, Card, Code, Missing, Show } from '../ui/basics.tsx';
import { Filter } from '../ui/forms.tsx';
import { Table } from '../ui/table.tsx';

/** Shows the latest changes and logins on all nodes. A tenant sees only those of its own logins. */
export function Audit({ session }: ViewProps): VNode {
  const isOperator = session.tenant === undefined;
  const loaded = useApi(address(isOperator ? 'audit' : 'tenants/audit', { search: parameter('search') }), 5000);
  return (
    <Card
      title="Newest entries"
      note={isOperator ? 'Each node keeps its newest entries. A stream on /audit/** keeps them for longer.' : undefined}
    >
      <Filter fields={[{ name: 'search', label: 'Entry contains' }]} />
      <Show of={loaded}>
        {({ rows, hasMore, missing }) => (
          <>
            <Missing nodes={missing.map(({ node }) => node)} />
            <Table
              name="Audit log"
              rows={rows}
              empty={
                parameter('search') === ''
                  ? 'Nobody has logged in or changed anything yet.'
                  : 'No entry contains this text.'
              }
              columns={[
                ['Time', ({ atMs }) => timeToText(atMs)],
                ['User', ({ user }) => user],
                ['Action', ({ action }) => <Code of={action} />],
                ['Subject', ({ subject }) => subject, 'wide'],
                ['Result', ({ result }) => <Badge of={result} />],
                ['From', ({ from }) => from],
                ['Node', ({ node }) => node],
              ]}
            />
            {hasMore && <footer class="muted">There are older entries. Search to find them.</footer>}
          </>
        )}
      </Show>
    </Card>
  );
}
