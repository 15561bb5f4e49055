import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { SessionInfo } from '../../src/console/access/session-handlers.ts';
import { post } from '../data/api.ts';
import type { ViewProps } from '../data/cluster.ts';
import { readValue, timeToText } from '../data/format.ts';
import { describeGaps, eventsToLines, useLiveEvents } from '../data/live-events.ts';
import { linkTo, parameter } from '../data/routing.ts';
import { saveFile } from '../data/save-file.ts';
import { Badge, Card, Code, NextStep, Notice, Value } from '../ui/basics.tsx';
import { Action, Filter } from '../ui/forms.tsx';
import { Table } from '../ui/table.tsx';

/** The Tap page: a live view of the events that match a pattern. */
export function Tap({ session }: ViewProps): VNode {
  const topic = parameter('topic');
  return (
    <>
      <Filter
        button="Tap"
        fields={[
          { name: 'topic', label: 'Pattern', initial: '/device/**', isRequired: true },
          { name: 'search', label: 'Event contains' },
        ]}
      />
      {topic === '' ? (
        <NextStep text="Choose a pattern. * stands for one segment, and ** for any number of them." />
      ) : (
        <Events key={`${topic} ${parameter('search')}`} pattern={topic} session={session} />
      )}
    </>
  );
}

function Events({ pattern, session }: { pattern: string; session: SessionInfo }): VNode {
  const [isPaused, setPaused] = useState(false);
  const feed = useLiveEvents([pattern], !isPaused, parameter('search'));
  const { events: rows, state, error } = feed;
  const save = (): void => saveFile('events.jsonl', [eventsToLines(rows.toReversed())]);
  const tools = (
    <>
      <Badge of={state} />
      <button onClick={() => setPaused(!isPaused)}>{isPaused ? 'Continue' : 'Pause'}</button>
      <button onClick={save}>Save</button>
      {session.mayPublish && (
        <Action
          label="Publish"
          question="All subscribers of the topic get this event."
          fields={[
            { name: 'topic', label: 'Topic', isRequired: true, initial: /[*{]/.test(pattern) ? '' : pattern },
            { name: 'value', label: 'Value as JSON' },
          ]}
          run={({ topic = '', value = '' }) => post('publish', { topic, value: readValue(value) })}
        />
      )}
    </>
  );
  return (
    <Card title="Events" note={`The newest 200. Opening a value pauses the tap.${describeGaps(feed)}`} tools={tools}>
      <Notice text={error} />
      <Table
        name="Events"
        rows={rows}
        keyOf={({ id }) => id}
        empty="No event yet. Connect a device, or publish one with: scalebus pub TOPIC VALUE"
        columns={[
          ['Time', ({ atMs }) => timeToText(atMs)],
          ['Node', ({ source }) => source],
          [
            'Topic',
            ({ topic, source }) => (
              <Code
                of={topic}
                href={session.view.includes('cluster') ? linkTo('explain', { topic, node: source }) : undefined}
              />
            ),
          ],
          ['Value', ({ value }) => <Value of={value} onOpen={() => setPaused(true)} />, 'wide'],
          rows.some(({ headers }) => Object.keys(headers).length > 0) && [
            'Headers',
            ({ headers }) => <Value of={headers} />,
          ],
        ]}
      />
    </Card>
  );
}
