import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import type { RuleActivity } from '../../../src/features/rules/rule-view.ts';
import type { TrialResult } from '../../../src/features/rules/cluster/rule-results.ts';
import { address } from '../../data/addresses.ts';
import { get, post, useApi } from '../../data/api.ts';
import { readValue, sumOf, timeToText } from '../../data/format.ts';
import { describeGaps, eventsToLines, useLiveEvents } from '../../data/live-events.ts';
import { Badge, Card, Code, Notice, Value } from '../../ui/basics.tsx';
import { Action, onSubmit, useWork, type FormValues } from '../../ui/forms.tsx';
import { Table } from '../../ui/table.tsx';

const cardNote = 'Runs the text above on recorded events. Nothing is sent or stored.';

const shownMax = 300;

/**
 * The card of the rule editor that tests a rule before it is applied. A node runs the YAML `text` on sample events
 * without sending or storing anything, and the card lists what the rule would have done. The events are loaded from a
 * stream, typed by hand, or recorded live from the rule's topic patterns.
 */
export function RuleDryRun({
  text,
  from,
  session,
}: {
  text: string;
  from: readonly string[];
  session: SessionInfo;
}): VNode {
  const [lines, setLines] = useState('');
  const [waitSeconds, setWait] = useState('0');
  const [isRecording, setRecording] = useState(false);
  const [result, setResult] = useState<TrialResult & { readonly text: string }>();
  const { isBusy, error, start } = useWork();
  const live = useLiveEvents(from, isRecording);
  useEffect(() => {
    if (isRecording) setLines(eventsToLines(live.events.toReversed()));
  }, [live.events]);
  const run = async (): Promise<void> => {
    setRecording(false);
    const events = linesToEvents(lines);
    const response = await post('rules/try', {
      text,
      events,
      waitMs: Math.round(Number(waitSeconds) * 1000),
    });
    if (response.faults.length > 0) throw new Error('The rule has mistakes. They are listed below its text.');
    setResult({ ...response, text });
  };
  const tools = (
    <>
      {session.maySubscribe && from.length > 0 && (
        <button aria-pressed={isRecording} onClick={() => setRecording(!isRecording)}>
          Record live events
        </button>
      )}
      {session.view.includes('streams') && session.mayFollow && <FromStream setLines={setLines} />}
    </>
  );
  return (
    <Card title="Dry run" note={cardNote + describeGaps(live)} tools={tools}>
      <div class="stack">
        <label class="field">
          Events, one JSON object on each line
          <textarea
            rows={5}
            wrap="off"
            spellcheck={false}
            value={lines}
            placeholder={'{"topic": "/a/b", "value": {"temperature": 31}}'}
            onInput={(event) => setLines(event.currentTarget.value)}
          />
        </label>
        <form class="filter" onSubmit={onSubmit(() => start(run))}>
          <label class="field narrow">
            Seconds that pass afterwards
            <input type="number" min="0" value={waitSeconds} onInput={(event) => setWait(event.currentTarget.value)} />
          </label>
          <button class="primary" aria-disabled={isBusy}>
            Try
          </button>
        </form>
        <Notice text={error || live.error} />
      </div>
      {result !== undefined && <Result result={result} isOld={result.text !== text} />}
    </Card>
  );
}

function FromStream({ setLines }: { setLines: (lines: string) => void }): VNode | false {
  const streams = useApi(address('streams'), 0).data ?? [];
  const load = async ({ stream = '' }: FormValues): Promise<void> => {
    const { rows } = await get(address('streams/{stream}/events', { stream, last: true, limit: 200 }));
    setLines(eventsToLines(rows.flatMap((row) => ('event' in row ? [{ ...row.event, atMs: row.event.timeMs }] : []))));
  };
  return (
    streams.length > 0 && (
      <Action
        label="Load from a stream"
        question="The newest 200 records become the events of the dry run."
        fields={[{ name: 'stream', label: 'Stream', choices: streams.map(({ name }) => name) }]}
        run={load}
      />
    )
  );
}

function Result({
  result: { activity, isCut: isTruncated, rules },
  isOld: hasTextChanged,
}: {
  result: TrialResult;
  isOld: boolean;
}): VNode {
  const count = (name: string): number => sumOf(rules, ({ counters }) => counters[name]);
  const rows = activity.flatMap(toRows);
  const truncationNote = isTruncated || rows.length > shownMax ? ` The first ${shownMax} steps are shown.` : '';
  const summary = `Events: ${count('in')}. Matched: ${count('matched')}. Outputs: ${activity.filter(({ kind }) => kind === 'output').length}. Failed: ${count('failed')}.${truncationNote}`;
  return (
    <>
      <Notice
        tone={hasTextChanged ? 'warn' : 'info'}
        text={hasTextChanged ? 'The text has changed since this dry run.' : summary}
      />
      <Table
        name="Result of the dry run"
        rows={rows.slice(0, shownMax)}
        columns={[
          ['Time', ({ atMs }) => timeToText(atMs)],
          ['Result', ({ what }) => <Badge of={what} />],
          ['Topic or step', ({ where }) => <Code of={where} />],
          ['Value', ({ value }) => <Value of={value} />, 'wide'],
          ['Why', ({ why }) => why],
        ]}
      />
    </>
  );
}

/** Converts one activity to a table row. Steps that succeeded get none. */
function toRows(
  one: RuleActivity,
): readonly { atMs: number; what: string; where: string; value: unknown; why?: string | undefined }[] {
  if (one.kind === 'event') return [{ ...one, what: one.outcome, where: one.topic }];
  if (one.kind === 'output') return [{ ...one, what: `would ${one.action}`, where: one.target }];
  return one.kind === 'step' && one.outcome !== 'done'
    ? [{ ...one, what: one.outcome, where: one.step, value: one.result }]
    : [];
}

function linesToEvents(lines: string): readonly unknown[] {
  const events = lines.split('\n').flatMap((line, index) => {
    try {
      return line.trim() === '' ? [] : [readValue(line)];
    } catch (cause) {
      throw new Error(`Line ${index + 1} of the events is not JSON.`, { cause });
    }
  });
  if (events.length === 0) throw new Error('Record, load or type some events first.');
  return events;
}
