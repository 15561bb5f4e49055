import type { VNode } from 'preact';
import type { BridgeInfo } from '../../../src/features/bridges/api.ts';
import { address } from '../../data/addresses.ts';
import { post, useApi } from '../../data/api.ts';
import type { ViewProps } from '../../data/cluster.ts';
import { numberToText, sumOf } from '../../data/format.ts';
import { linkTo, parameter } from '../../data/routing.ts';
import { Badge, Card, Code, Figures, Losses, NextStep, Show } from '../../ui/basics.tsx';
import { Action } from '../../ui/forms.tsx';
import { Pages, Table } from '../../ui/table.tsx';

/**
 * The Bridges page of the console, with one card for each bridge. A bridge carries events to another system, such as a
 * broker or a database, and back. It consists of one or more *parts*, each of which is a queue with its connection.
 * Messages that a part has given up on are its dead letters. The queue and the dead letters are both streams, so the
 * card links to the Streams page.
 */
export function Bridges({ session }: ViewProps): VNode {
  const isRunning = session.modules.includes('bridges') && session.tenant === undefined;
  // A page has 20 bridges. If it is full, the name of its last bridge is the cursor of the next page.
  const loaded = useApi(isRunning ? address('bridges', { after: parameter('after'), limit: 20 }) : undefined);
  const hasResources = session.modules.includes('resources');
  const mayAdd = hasResources && session.manage.includes('resources');
  const add = { label: 'New bridge', href: linkTo('resources', { new: 'bridge' }) };
  const empty = (
    <NextStep
      text="There is no bridge. A bridge carries events to another broker, a database or a webhook."
      action={mayAdd ? add : undefined}
      command={hasResources ? undefined : 'scalebus node --registry --data data'}
    />
  );
  if (session.tenant !== undefined) return <NextStep text="Only the operator of the cluster has bridges." />;
  if (!isRunning || (loaded.data?.length === 0 && parameter('after') === '')) return empty;
  return (
    <Show of={loaded}>
      {(bridges) => (
        <>
          {mayAdd && (
            <div class="row end">
              <a class="button primary" href={add.href}>
                {add.label}
              </a>
            </div>
          )}
          {bridges.map((bridge) => (
            <Bridge key={bridge.name} bridge={bridge} mayChange={session.manage.includes('bridges')} mayEdit={mayAdd} />
          ))}
          <Pages next={bridges[19]?.name} />
        </>
      )}
    </Show>
  );
}

/** The Edit button. It is hidden for a bridge that a program started, because that bridge has no resource to edit. */
function Edit({ name }: { name: string }): VNode | null {
  const id = `bridge/${name}`;
  if (useApi(address('resources', { filter: id }), 0).data?.rows[0] === undefined) return null;
  return (
    <a class="button" href={linkTo('resources', { id })}>
      Edit
    </a>
  );
}

function Actions({ name, state }: Pick<BridgeInfo, 'name' | 'state'>): VNode {
  const send = (action: 'pause' | 'resume' | 'replay') => () => post(`bridges/${action}`, { name });
  return (
    <>
      {state === 'paused' ? (
        <Action label="Resume" question={`${name} sends what waits in its queue.`} run={send('resume')} />
      ) : (
        <Action label="Pause" question={`${name} stops sending. Events wait in its queue.`} run={send('pause')} />
      )}
      <Action
        label="Replay dead letters"
        question={`The dead letters of ${name} go back into its queue.`}
        run={send('replay')}
      />
    </>
  );
}

function Bridge({ bridge, mayChange, mayEdit }: { bridge: BridgeInfo; mayChange: boolean; mayEdit: boolean }): VNode {
  // `intake.missed` counts the events that never reached the bridge's queue. They are shown with the dropped ones.
  const { name, type, state, trouble: writeError, counters, intake, received, parts } = bridge;
  const dropCounts = Object.entries({ ...counters.dropped, missed: intake.missed }).filter(([, count]) => count > 0);
  return (
    <Card
      title={name}
      note={type}
      tools={
        <>
          <Badge of={state} />
          {writeError !== undefined && <Badge of="not ready" />}
          {mayEdit && <Edit name={name} />}
          {mayChange && <Actions name={name} state={state} />}
        </>
      }
    >
      <div class="stack">
        {writeError !== undefined && (
          <p class="notice bad">It cannot write, and its queue keeps filling: {writeError}</p>
        )}
        <Figures
          of={[
            ['Delivered', counters.delivered, `${numberToText(counters.repeated)} sent again`],
            ['Waiting', counters.waiting, `${numberToText(counters.inFlight)} in flight`],
            [
              'Dropped',
              <Losses of={sumOf(dropCounts, ([, count]) => count)} />,
              dropCounts.map(([reason, count]) => `${count} ${reason}`).join(', '),
            ],
            ['Received', received.published],
          ]}
        />
      </div>
      <Table
        name={`Servers of ${name}`}
        empty="No part of the bridge responds."
        rows={parts.flatMap((part) => part.servers.map((server) => ({ part, server })))}
        columns={[
          ['Part', ({ part }) => part.part],
          ['Node', ({ part }) => part.node],
          ['Server', ({ server }) => <Code of={server.url} />],
          ['State', ({ server }) => <Badge of={server.state} />],
          ['Last error', ({ server }) => server.error, 'wide'],
          [
            'Streams',
            ({ part }) => (
              <span class="row">
                <a href={linkTo('streams', { name: part.queue })}>Queue</a>
                <a href={linkTo('streams', { name: part.deadLetters })}>Dead letters</a>
              </span>
            ),
            'right',
          ],
        ]}
      />
    </Card>
  );
}
