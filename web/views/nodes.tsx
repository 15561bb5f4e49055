import type { VNode } from 'preact';
import type { SampledNode } from '../../src/console/cluster-sample.ts';
import { countNodes, countLostEvents, type Cluster, type ViewProps } from '../data/cluster.ts';
import { bytesToText, durationToText, rateToText, sumOf } from '../data/format.ts';
import { linkTo, parameter } from '../data/routing.ts';
import { Badge, Bar, Card, Code, Figures, Link, Losses, Show } from '../ui/basics.tsx';
import { Chart } from '../ui/chart.tsx';
import { Problems } from '../ui/problems.tsx';
import { Table, type Column } from '../ui/table.tsx';
import { Edges } from './edges.tsx';
import { NodeChecks } from './node.tsx';

/** The Nodes page: current problems, the load of each node, and how each node sees the membership. */
export function Nodes({ cluster, session }: ViewProps): VNode {
  if (parameter('node') !== '') return <NodeChecks node={parameter('node')} session={session} />;
  return (
    <Show of={cluster}>
      {(data) => (
        <>
          <Problems of={data.problems} />
          <Figures
            of={[
              ['Nodes', countNodes(data), 'answer now'],
              ['Events', rateToText(data.published.at(-1)?.[1]), 'published on all nodes'],
              ['Subscriptions', sumOf(data.nodes, ({ stats }) => stats?.totals.subscriptions), 'on all nodes'],
              [
                'Lost events',
                <Losses of={sumOf(data.nodes, ({ stats }) => countLostEvents(stats))} />,
                'dropped or never confirmed',
              ],
            ]}
          />
          <NodeTable cluster={data} />
          {session.modules.includes('edges') && <Edges />}
          <div class="columns">
            <Chart title="Published" note="Events per second" points={data.published} isFromZero />
            <Chart title="Between nodes" note="Copies per second" points={data.sent} isFromZero />
          </div>
          <MembershipMatrix cluster={data} />
        </>
      )}
    </Show>
  );
}

/** The table of all nodes, including former members. `rate` returns the increase per second of a node's counter. */
function NodeTable({ cluster: { nodes, gone: formerMembers, rate } }: { cluster: Cluster }): VNode {
  const cpuOf = (node: SampledNode): VNode | undefined => {
    const cpuMsPerSecond = rate(node, ({ totals }) => totals.process?.cpuMs);
    // 1000 ms of CPU time per second is one full core.
    return cpuMsPerSecond === undefined ? undefined : (
      <Bar share={cpuMsPerSecond / 1000} text={`${Math.round(cpuMsPerSecond / 10)} %`} />
    );
  };
  const versions = new Set(nodes.flatMap((node) => versionOf(node) ?? []));
  return (
    <Card title="Nodes" note={versions.size > 1 ? `The nodes run ${versions.size} different versions.` : undefined}>
      <Table<SampledNode>
        name="Nodes"
        rows={[...formerMembers, ...nodes]}
        keyOf={({ name }) => name}
        columns={[
          [
            'Node',
            ({ name, stats }) =>
              stats === undefined ? name : <Link of={name} href={linkTo('nodes', { node: name })} />,
          ],
          ['State', ({ status, error }) => <Badge of={error === undefined ? status : 'no answer'} />],
          ['Address', ({ address }) => <Code of={address} />],
          ['Version', versionOf],
          ['Uptime', ({ stats }) => durationToText(stats?.totals.process?.upMs), 'right'],
          ['CPU', cpuOf, 'right'],
          ['Memory', ({ stats }) => bytesToText(stats?.totals.process?.memoryBytes), 'right'],
          ['Published', ({ stats }) => rateToText(stats?.totals.publishedPerSecond), 'right'],
          ['Lost', ({ stats }) => <Losses of={stats && countLostEvents(stats)} />, 'right'],
        ]}
      />
    </Card>
  );
}

function versionOf({ version, commit }: SampledNode): string | undefined {
  return commit === undefined ? version : `${version}+${commit}`;
}

/** Largest cluster for which the full membership matrix is shown. A larger one shows only the differences. */
const columnsMax = 10;

/**
 * Shows each node's view of the members, and marks where it differs from the view of `by`, the node that serves this
 * console.
 */
function MembershipMatrix({ cluster: { nodes, by: consoleNode } }: { cluster: Cluster }): VNode {
  const localStatuses = new Map(nodes.map(({ name, status }) => [name, status]));
  const disputed = new Set(nodes.flatMap(({ differences = [] }) => differences.map(({ name }) => name)));
  const isSmall = nodes.length <= columnsMax;
  const names = [...new Set([...(isSmall ? localStatuses.keys() : []), ...disputed])].slice(0, 3 * columnsMax);
  const toColumn = (name: string): Column<SampledNode> => [
    name,
    ({ differences }) => {
      // `differences` lists the members about which this row's node disagrees with `consoleNode`. It is undefined if
      // the node did not respond.
      const difference = differences?.find((one) => one.name === name);
      return difference === undefined ? (
        differences && <Badge of={localStatuses.get(name) ?? 'missing'} />
      ) : (
        <mark>
          <Badge of={difference.status} /> differs
        </mark>
      );
    },
  ];
  const rows = nodes.filter(
    ({ name, differences = [] }) => isSmall || differences.length > 0 || (name === consoleNode && disputed.size > 0),
  );
  return (
    <Card
      title="Members as each node sees them"
      note={
        disputed.size === 0 ? 'All nodes that respond agree.' : `Marked cells differ from what ${consoleNode} sees.`
      }
    >
      <Table
        name="Members as each node sees them"
        rows={rows}
        empty="No differences."
        columns={[['Seen by', ({ name }) => <b>{name}</b>], ...names.map(toColumn)]}
      />
    </Card>
  );
}
