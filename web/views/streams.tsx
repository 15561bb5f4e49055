import type { VNode } from 'preact';
import type { Rows } from '../../src/host/operations/paging.ts';
import type { StreamInfo, StreamEvent, StreamGap } from '../../src/state/streams/api.ts';
import { address } from '../data/addresses.ts';
import { type Loaded, post, useApi } from '../data/api.ts';
import type { ViewProps } from '../data/cluster.ts';
import { bytesToText, durationToText, numberToText, sumOf, timeToText } from '../data/format.ts';
import { linkTo, linkWith, parameter } from '../data/routing.ts';
import { Badge, Bar, Card, Code, Link, Losses, NextStep, Show, Value } from '../ui/basics.tsx';
import { Action, Filter } from '../ui/forms.tsx';
import { Table } from '../ui/table.tsx';

/**
 * The Streams page of the console: the streams, the lag of their consumers, and the records of the stream that the URL
 * names. A stream records events on disk as numbered records, and a consumer is a reader whose position is stored. A
 * large stream can be split into partitions, each of which is listed like a stream. Reading records needs the `follow`
 * permission.
 */
export function Streams({ session }: ViewProps): VNode {
  const name = parameter('name');
  const loaded = useApi(address('streams'), 2000);
  return (
    <Show of={loaded}>
      {(all) => {
        const selectedStreams = all
          .flatMap((one) => [one, ...(one.partitions ?? [])])
          .filter((one) => one.name === name);
        const streams = name === '' ? all : selectedStreams;
        const partitions = selectedStreams.flatMap((one) => one.partitions ?? []);
        if (all.length === 0 && name === '') return <NoStream session={session} />;
        return (
          <>
            {name !== '' && <a href={linkTo('streams')}>← All streams</a>}
            <Card title="Streams">
              <Table
                name="Streams"
                rows={[...streams, ...partitions]}
                empty="There is no stream of this name."
                columns={[
                  ['Stream', (one) => <Link of={one.name} href={linkTo('streams', { name: one.name })} />],
                  ['State', ({ available }) => <Badge of={available ? 'available' : 'away'} />],
                  ['Topics', ({ definition }) => <Code of={definition.topics?.join(' ') ?? ''} />, 'wide'],
                  ['Leader', (one) => (one.partitions ? `${one.partitions.length} partitions` : one.home)],
                  ['Replica', ({ copy: replica }) => replica],
                  [
                    'Sequences',
                    ({ first: firstSequence = 0, next: nextSequence = 0, ...one }) =>
                      nextSequence > firstSequence && !one.partitions
                        ? `${numberToText(firstSequence)} to ${numberToText(nextSequence - 1)}`
                        : '',
                    'right',
                  ],
                  ['Size', ({ bytes }) => bytesToText(bytes), 'right'],
                  // At a remote site, `upstream` counts the records that have yet to be sent to the central cluster,
                  // the hub.
                  streams.some(({ upstream }) => upstream?.length) && [
                    'Not at the hub',
                    ({ upstream = [] }) => sumOf(upstream, ({ waiting }) => waiting),
                    'right',
                  ],
                ]}
              />
            </Card>
            <Consumers streams={streams} mayChange={session.manage.includes('streams')} />
            {partitions.length > 0 && <p class="muted">Choose a partition to see its records.</p>}
            {partitions.length === 0 &&
              session.mayFollow &&
              selectedStreams.map((one) => <Records key={name} info={one} all={all} />)}
            {name !== '' && !session.mayFollow && (
              <p class="muted">To see the records, an account needs the follow permission.</p>
            )}
          </>
        );
      }}
    </Show>
  );
}

function Consumers({ streams, mayChange }: { streams: readonly StreamInfo[]; mayChange: boolean }): VNode {
  const rows = streams.flatMap(({ name: stream, consumers = [] }) => consumers.map((one) => ({ stream, ...one })));
  const fullBarLag = Math.max(100, ...rows.map(({ pending }) => pending));
  return (
    <Card title="Consumers" note="The lag is the number of events that are not acknowledged.">
      <Table
        name="Consumers"
        rows={rows}
        keyOf={({ stream, name }) => `${stream} ${name}`}
        columns={[
          ['Consumer', ({ name }) => name],
          ['Stream', ({ stream }) => stream],
          ['Members', ({ members }) => members, 'right'],
          ['Lag', ({ pending }) => <Bar share={pending / fullBarLag} text={numberToText(pending)} />, 'right'],
          ['Oldest', ({ oldestMs }) => durationToText(oldestMs), 'right'],
          ['In flight', ({ inFlight }) => inFlight, 'right'],
          ['Redelivered', ({ redelivered }) => redelivered, 'right'],
          ['Dead letters', ({ deadLettered }) => <Losses of={deadLettered} />, 'right'],
          mayChange && [
            'Actions',
            ({ stream, name }) => (
              <Action
                label="Reset"
                isDangerous
                question={`${name} continues from another position. It then repeats or skips events.`}
                fields={[{ name: 'from', label: 'Position', hint: 'start, new, or a sequence', isRequired: true }]}
                run={({ from = '' }) =>
                  post('streams/{stream}/reset', {
                    stream,
                    consumer: name,
                    from: /^\d+$/.test(from) ? { sequence: Number(from) } : from,
                  })
                }
              />
            ),
            'right',
          ],
        ]}
      />
    </Card>
  );
}

function Records({ info, all }: { info: StreamInfo; all: readonly StreamInfo[] }): VNode {
  const { name, first: firstSequence = 1, next: nextSequence = 1 } = info;
  // The `follow` permission names the whole stream, so a partition is requested by stream name and index.
  const parentStream = all.find(({ partitions }) => partitions?.includes(info));
  const source = { stream: parentStream?.name ?? name, partition: parentStream?.partitions?.indexOf(info) ?? '' };
  const from = parameter('from');
  const loaded: Loaded<Rows<{ readonly event?: StreamEvent; readonly gap?: StreamGap }>> = useApi(
    address('streams/{stream}/events', { ...source, from, last: from === '', limit: 50 }),
    0,
  );
  const shownSequences = loaded.data?.rows.flatMap(({ event }) => event?.sequence ?? []) ?? [];
  const [firstShown = firstSequence, lastShown = nextSequence] = [shownSequences[0], shownSequences.at(-1)];
  const tools = (
    <>
      {firstShown > firstSequence && (
        <a class="button" href={linkWith({ from: Math.max(firstSequence, firstShown - 50) })}>
          Older
        </a>
      )}
      {lastShown + 1 < nextSequence && (
        <a class="button" href={linkWith({ from: lastShown + 1 })}>
          Newer
        </a>
      )}
    </>
  );
  return (
    <Card title="Records" tools={tools}>
      <Filter button="Read" fields={[{ name: 'from', label: 'From sequence', hint: 'the newest 50' }]} />
      <Show of={loaded}>
        {({ rows }) => (
          <Table
            name="Records"
            rows={rows}
            columns={[
              ['Sequence', ({ event, gap }) => event?.sequence ?? gap?.from],
              ['Time', ({ event }) => timeToText(event?.timeMs)],
              ['Topic', ({ event }) => event && <Code of={event.topic} />],
              [
                'Value',
                ({ event, gap }) =>
                  gap === undefined ? (
                    <Value of={event?.value} />
                  ) : (
                    `Events are missing before ${gap.to}: ${gap.reason}`
                  ),
                'wide',
              ],
            ]}
          />
        )}
      </Show>
    </Card>
  );
}

function NoStream({ session: { manage, modules } }: Pick<ViewProps, 'session'>): VNode {
  const text = 'There is no stream. A stream records the events of some topics, so that programs can read them later.';
  if (!modules.includes('streams')) {
    return <NextStep text={`${text} It needs a node with a data directory.`} command="scalebus node --data data" />;
  }
  const mayAdd = manage.includes('resources') && modules.includes('resources');
  const action = mayAdd ? { label: 'New stream', href: linkTo('resources', { new: 'stream' }) } : undefined;
  return <NextStep text={text} action={action} />;
}
