import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import { address } from '../../data/addresses.ts';
import { post, useApi } from '../../data/api.ts';
import { linkTo } from '../../data/routing.ts';
import { Badge, Card, Link, Losses, NextStep, Notice, Show } from '../../ui/basics.tsx';
import { Action } from '../../ui/forms.tsx';
import { Table } from '../../ui/table.tsx';

/**
 * The Receivers list of the Alarms page. A receiver sends alarms to a mailbox, a webhook or a chat, and queues its
 * messages until they are delivered. The list shows the state of each queue, and can send a test message.
 */
export function Receivers({ session }: { session: SessionInfo }): VNode {
  const [notice, setNotice] = useState('');
  const test = async (name: string): Promise<void> => {
    setNotice('');
    const { isSent, node, error = '' } = await post('alarms/receivers/test', { name });
    if (!isSent) throw new Error(`Node ${node} has not reached ${name}: ${error}`);
    setNotice(`Node ${node} has sent a test message to ${name}.`);
  };
  const toTest = ({ name }: { name: string }): VNode => (
    <Action label="Test" question={`The people behind ${name} get a test message now.`} run={() => test(name)} />
  );
  const toName = ({ name }: { name: string }): VNode | string =>
    session.view.includes('resources') ? (
      <Link of={name} href={linkTo('resources', { id: `receiver/${name}` })} />
    ) : (
      name
    );
  const add = session.manage.includes('resources') && session.modules.includes('resources') && (
    <a class="button primary" href={linkTo('resources', { new: 'receiver' })}>
      New receiver
    </a>
  );
  return (
    <Card title="Receivers" note="Messages wait here until they arrive." tools={add}>
      <Notice tone="good" text={notice} />
      <Show of={useApi(address('alarms/receivers'))}>
        {(receivers) =>
          receivers.length === 0 ? (
            <NextStep text="There is no receiver. A receiver sends alarms to a mailbox, a webhook or a chat." />
          ) : (
            <Table
              name="Receivers"
              rows={receivers}
              keyOf={({ name }) => name}
              columns={[
                ['Receiver', toName],
                ['Type', ({ type }) => type],
                ['State', ({ state }) => <Badge of={state} />],
                ['Waiting', ({ waiting }) => waiting, 'right'],
                ['Failures in a row', ({ failures }) => <Losses of={failures} />, 'right'],
                ['Last error', ({ error }) => error, 'wide'],
                session.manage.includes('rules') && ['Actions', toTest, 'right'],
              ]}
            />
          )
        }
      </Show>
    </Card>
  );
}
