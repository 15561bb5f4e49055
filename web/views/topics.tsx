import type { VNode } from 'preact';
import type { Cluster, ViewProps } from '../data/cluster.ts';
import { rateToText } from '../data/format.ts';
import { linkTo, parameter } from '../data/routing.ts';
import { Bar, Card, Code, Losses, Show } from '../ui/basics.tsx';
import { Filter } from '../ui/forms.tsx';
import { Table } from '../ui/table.tsx';

/** The Topics page: the busiest topics, and the subscriptions with their counters. */
export function Topics({ cluster, session }: ViewProps): VNode {
  return (
    <>
      <Filter fields={[{ name: 'search', label: 'Topic or pattern contains' }]} />
      <Show of={cluster}>
        {(data) => (
          <>
            <Rates cluster={data} mayTap={session.maySubscribe} />
            <Subscriptions cluster={data} />
          </>
        )}
      </Show>
    </>
  );
}

function Rates({ cluster, mayTap }: { cluster: Cluster; mayTap: boolean }): VNode {
  const topics = new Map<string, { topic: string; rate: number; nodes: string[] }>();
  for (const node of cluster.nodes) {
    for (const { topic, perSecond = 0 } of node.stats?.topics ?? []) {
      const { rate = 0, nodes = [] } = topics.get(topic) ?? {};
      if (topic.includes(parameter('search'))) {
        topics.set(topic, { topic, rate: rate + perSecond, nodes: [...nodes, node.name] });
      }
    }
  }
  // Rates are compared at the displayed precision of one decimal, so that rows that look equal are sorted by name.
  const rows = [...topics.values()]
    .toSorted(
      (left, right) =>
        Math.round(10 * right.rate) - Math.round(10 * left.rate) || left.topic.localeCompare(right.topic),
    )
    .slice(0, 50);
  const highest = Math.max(...rows.map(({ rate }) => rate));
  return (
    <Card
      title="Topics by rate"
      note="Nodes count only while somebody looks. The order stays while you point at the table."
    >
      <Table
        name="Topics by rate"
        rows={rows}
        keyOf={({ topic }) => topic}
        keepsOrder
        empty={
          parameter('search') === ''
            ? 'Nothing was published since this page opened. Connect a device, or run: scalebus pub TOPIC VALUE'
            : 'None of the busiest topics matches.'
        }
        columns={[
          ['Topic', ({ topic }) => <Code of={topic} />, 'wide'],
          ['Published on', ({ nodes }) => nodes.join(', ')],
          ['Rate', ({ rate }) => <Bar share={rate / highest} text={rateToText(rate)} />, 'right'],
          [
            'Look closer',
            ({ topic, nodes }) =>
              topic.startsWith('/') && (
                <span class="row">
                  {mayTap && <a href={linkTo('tap', { topic })}>Tap</a>}
                  <a href={linkTo('explain', { topic, node: nodes[0] })}>Explain</a>
                </span>
              ),
            'right',
          ],
        ]}
      />
    </Card>
  );
}

function Subscriptions({ cluster: { nodes, rate } }: { cluster: Cluster }): VNode {
  const rows = nodes
    .flatMap((node) => node.stats?.subscriptions.map((one) => ({ node, one })) ?? [])
    .filter(({ one }) => one.patterns.join(' ').includes(parameter('search')))
    .toSorted(
      ({ one: left }, { one: right }) =>
        right.dropped + right.failed + right.queued - left.dropped - left.failed - left.queued,
    );
  return (
    <Card title="Subscriptions" note="Slow and failing ones come first.">
      <Table
        name="Subscriptions"
        empty="No subscription matches. Rules, bridges, streams and programs subscribe to topics."
        rows={rows.slice(0, 100)}
        columns={[
          ['Subscription', ({ one }) => one.id],
          ['Patterns', ({ one }) => <Code of={one.patterns.join(' ')} />, 'wide'],
          ['Node', ({ node }) => node.name],
          [
            'Rate',
            ({ node, one }) =>
              rateToText(rate(node, ({ subscriptions }) => subscriptions.find(({ id }) => id === one.id)?.received)),
            'right',
          ],
          ['Received', ({ one }) => one.received, 'right'],
          ['Queued', ({ one }) => one.queued, 'right'],
          ['Dropped', ({ one }) => <Losses of={one.dropped} />, 'right'],
          ['Failed', ({ one }) => <Losses of={one.failed} />, 'right'],
        ]}
      />
    </Card>
  );
}
