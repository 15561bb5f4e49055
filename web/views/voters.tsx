import type { VNode } from 'preact';
import { address as addressOf } from '../data/addresses.ts';
import { post, useApi } from '../data/api.ts';
import { metricOf, type ViewProps } from '../data/cluster.ts';
import { bytesToText, numberToText } from '../data/format.ts';
import { Badge, Card, Code, Notice, Show } from '../ui/basics.tsx';
import { Action } from '../ui/forms.tsx';
import { Table } from '../ui/table.tsx';

/**
 * The card of the Registry page that lists, adds and removes voters. The registry is the small store on which all nodes
 * agree. When it is embedded, the voters are the nodes that replicate it by Raft, and each change needs a majority of
 * them.
 *
 * Voters that are down are listed too. Renders nothing if the registry has no voters, because it is not the embedded
 * one.
 */
export function Voters({ session, cluster }: ViewProps): VNode | null {
  const loaded = useApi(addressOf('registry/voters'));
  if (loaded.data?.length === 0) return null;
  const mayChange = session.manage.includes('registry');
  // The metric `registry_leader` is 1 on the Raft leader.
  const leaderStats = cluster.data?.nodes.find((one) => metricOf(one.stats, 'registry_leader') === 1)?.stats;
  const [keys, bytes, sessions] = ['keys', 'bytes', 'sessions'].map((name) =>
    metricOf(leaderStats, `registry_${name}`),
  );
  const add = (
    <Action
      label="Add a voter"
      question="The node needs a data directory. Use 1, 3 or 5 voters: an even number survives no more failures."
      fields={[{ name: 'node', label: 'Name of the node', isRequired: true }]}
      run={({ node = '' }) => post('registry/voters/add', { node })}
    />
  );
  return (
    <Card
      title="Voters"
      note={
        leaderStats && `Keys: ${numberToText(keys)}. Size: ${bytesToText(bytes)}. Sessions: ${numberToText(sessions)}.`
      }
      tools={mayChange && add}
    >
      <Show of={loaded}>
        {(voters) => (
          <>
            <Notice
              text={
                voters.some(({ role }) => role === 'leader')
                  ? ''
                  : 'No voter leads. Changes wait until a majority runs.'
              }
            />
            <Table
              name="Voters"
              rows={voters}
              keyOf={({ address }) => address}
              columns={[
                ['Address', ({ address }) => <Code of={address} />],
                ['Role', ({ role }) => <Badge of={role} />],
                ['Node', (one) => (one.role === 'down' ? one.error : one.node), 'wide'],
                ['Term', (one) => (one.role === 'down' ? '' : one.term), 'right'],
                ['Entry', (one) => (one.role === 'down' ? '' : one.index), 'right'],
                mayChange &&
                  voters.length > 1 && [
                    'Actions',
                    ({ address }) => (
                      <Action
                        label="Remove"
                        isDangerous
                        question={`${address} no longer votes. Its node keeps running.`}
                        run={() => post('registry/voters/remove', { address })}
                      />
                    ),
                    'right',
                  ],
              ]}
            />
          </>
        )}
      </Show>
    </Card>
  );
}
