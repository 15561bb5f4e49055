import type { VNode } from 'preact';
import type { Receivers } from '../../src/node/summary/explain-receivers.ts';
import { address } from '../data/addresses.ts';
import { useApi } from '../data/api.ts';
import type { ViewProps } from '../data/cluster.ts';
import { linkTo, parameter } from '../data/routing.ts';
import { Badge, Card, Code, NextStep, Notice, Show } from '../ui/basics.tsx';
import { Filter } from '../ui/forms.tsx';
import { Table } from '../ui/table.tsx';

/** Shows which subscriptions would receive an event on a topic, and why the others would not. */
export function Explain({ cluster }: ViewProps): VNode {
  const topic = parameter('topic');
  const loaded = useApi(topic === '' ? undefined : address('receivers', { topic, node: parameter('node') }), 0);
  return (
    <>
      <Filter
        button="Explain"
        fields={[
          { name: 'topic', label: 'Topic', hint: '/device/room/r1/message/property/report', isRequired: true },
          {
            name: 'node',
            label: 'Published on',
            hint: 'this node',
            choices: ['', ...(cluster.data?.nodes.map(({ name }) => name) ?? [])],
          },
        ]}
      />
      {topic === '' ? (
        <NextStep
          text="Give a topic without wildcards. Nothing is published."
          action={{ label: 'Find a topic', href: linkTo('topics') }}
        />
      ) : (
        <Show of={loaded}>{(data) => <Result {...data} />}</Show>
      )}
    </>
  );
}

function Result({ from, receivers, groups, responders }: Receivers): VNode {
  // `gets` says whether a subscription would receive the event: `yes`, `no` or `maybe`.
  const possibleReceivers = receivers.filter(({ gets }) => gets !== 'no');
  const certainNodes = new Set(possibleReceivers.filter(({ gets }) => gets === 'yes').map(({ node }) => node));
  const possibleNodes = [...new Set(possibleReceivers.map(({ node }) => node))].filter(
    (node) => !certainNodes.has(node),
  );
  const nodes = [[...certainNodes].join(', '), possibleNodes.length > 0 ? `perhaps ${possibleNodes.join(', ')}` : '']
    .filter(Boolean)
    .join(', and ');
  const respondersText =
    responders.length === 0
      ? 'Nobody answers requests on this topic.'
      : `Requests are answered on ${responders.join(', ')}.`;
  return (
    <>
      <Notice
        tone={nodes === '' ? 'warn' : 'info'}
        text={`An event from ${from} would go to ${nodes || 'nobody'}. ${respondersText}`}
      />
      <List title="Would receive it" rows={possibleReceivers} />
      {groups.length > 0 && <Groups rows={groups} />}
      <List title="Would not receive it" rows={receivers.filter(({ gets }) => gets === 'no')} />
    </>
  );
}

function Groups({ rows }: { rows: Receivers['groups'] }): VNode {
  return (
    <Card title="Groups" note="One member of each group gets the event. The topic counts as its key.">
      <Table
        name="Groups"
        rows={rows}
        columns={[
          ['Group', ({ name }) => name],
          ['Strategy', ({ strategy }) => strategy],
          ['Chooses', ({ winner }) => winner ?? 'one by the strategy'],
          [
            'Members on each node',
            ({ members }) =>
              members.map((one) => `${one.node}: ${one.members}${one.usable ? '' : ' (not usable)'}`).join(', '),
            'wide',
          ],
        ]}
      />
    </Card>
  );
}

function List({ title, rows }: { title: string; rows: Receivers['receivers'] }): VNode {
  return (
    <Card title={title}>
      <Table
        name={title}
        rows={rows}
        empty="Nobody."
        columns={[
          ['Receives', ({ gets }) => <Badge of={gets} />],
          ['Node', ({ node }) => node],
          ['Subscription', ({ subscription }) => subscription],
          ['Pattern', ({ patterns }) => <Code of={patterns.join(' ')} />],
          ['Why', ({ reason }) => reason, 'wide'],
        ]}
      />
    </Card>
  );
}
