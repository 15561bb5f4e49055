import type { VNode } from 'preact';
import { address } from '../data/addresses.ts';
import { useApi } from '../data/api.ts';
import { numberToText } from '../data/format.ts';
import { Bar, Card, Losses, Missing, NextStep, Show } from '../ui/basics.tsx';
import { Table } from '../ui/table.tsx';

/**
 * The Objects page: the types of keyed objects, with their counts and slots on each node. A keyed object is the state
 * and methods for one key, such as an order. A slot is a subset of the keys that one node owns, and that moves between
 * nodes as a whole.
 */
export function Objects(): VNode {
  const loaded = useApi(address('objects'));
  return (
    <Card title="Types" note="A slot without an in-sync replica would lose its last changes with its node.">
      <Show of={loaded}>
        {({ answers: responses, missing }) => (
          <>
            <Missing nodes={missing.map(({ node }) => node)} />
            {responses.every(({ answer: types }) => types.length === 0) ? (
              <NextStep
                text="No node has defined a type of objects. A program defines one, and its objects spread over the nodes."
                command="await node.objects.define('order', { state, methods })"
              />
            ) : (
              <Table
                name="Types"
                rows={responses.flatMap(({ node, answer: types }) => types.map((one) => ({ node, ...one })))}
                columns={[
                  ['Type', ({ type }) => type],
                  ['Node', ({ node }) => node],
                  ['Objects', ({ records }) => records, 'right'],
                  ['Loaded', (one) => one.loaded, 'right'],
                  [
                    'Owned slots',
                    ({ owned, slots }) => <Bar share={owned / slots} text={numberToText(owned)} />,
                    'right',
                  ],
                  ['Moving', ({ moving }) => moving, 'right'],
                  ['Without a replica', ({ incomplete }) => <Losses of={incomplete} />, 'right'],
                ]}
              />
            )}
          </>
        )}
      </Show>
    </Card>
  );
}
