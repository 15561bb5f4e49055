import type { VNode } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import type { AlarmSpan, PastResult, PastRun } from '../../../src/features/rules/dry-run/past-results.ts';
import { post } from '../../data/api.ts';
import { durationToText, numberToText, timeToText } from '../../data/format.ts';
import { canRead } from '../../data/session.ts';
import { Badge, Card, Notice, Text } from '../../ui/basics.tsx';
import { LinesChart } from '../../ui/chart.tsx';
import { Action, Field, type FormValues, onSubmit, useWork } from '../../ui/forms.tsx';
import { Table } from '../../ui/table.tsx';
import { useModels } from '../alarms/alarm-info.ts';
import { AlarmReason, Subject } from '../alarms/alarm-parts.tsx';
import { useStop } from '../devices/bulk-work.tsx';
import { runToCharts } from './run-charts.ts';

/** The result of a dry run, with the rule text and device filter that produced it. */
interface CompletedRun {
  readonly run: PastRun;
  readonly text: string;
  readonly deviceFilter: { readonly devices?: readonly string[] };
}

/** Request timeout. It is longer than the time that a node allows for a run. */
const requestTimeoutMs = 70_000;
const alarmRowsMax = 300;

/**
 * The card of the rule editor that shows what an edited rule would have done in the past. A node replays the history
 * (the stored reports and events of devices) through the rule's YAML `text` without sending anything. The card compares
 * the resulting alarms with those of the stored version of the rule. If the rule derives new readings, which
 * `run.points` counts, the user can then write them to the history.
 *
 * Leaving the page aborts the run. Renders nothing without the permission to view devices.
 */
export function HistoryDryRun({ text, session }: { text: string; session: SessionInfo }): VNode | null {
  const [completed, setCompleted] = useState<CompletedRun>();
  const { isBusy, error, start } = useWork();
  const { signal } = useStop();
  if (!canRead(session, 'devices')) return null;
  const runOverHistory = async ({ from = '', to = '', device = '' }: FormValues): Promise<void> => {
    setCompleted(undefined);
    const deviceFilter = device.trim() === '' ? {} : { devices: [device.trim()] };
    const { timeZone: zone } = new Intl.DateTimeFormat().resolvedOptions();
    const input = { text, from: from.trim(), zone, ...deviceFilter, ...(to.trim() !== '' && { to: to.trim() }) };
    const result = await post(
      'rules/try-history',
      input,
      AbortSignal.any([signal, AbortSignal.timeout(requestTimeoutMs)]),
    );
    setCompleted({ run: resultToRun(result), text, deviceFilter });
  };
  const isOutdated = completed !== undefined && completed.text !== text;
  return (
    <>
      <Card title="What would it have done?" note="Runs the text above over the history. Nothing is sent.">
        <form class="filter" onSubmit={onSubmit((values) => start(() => runOverHistory(values)))}>
          <Field name="from" label="Since" initial="30d" hint="30d or 2026-01-31" isRequired />
          <Field name="to" label="Until" hint="Now" />
          <Field name="device" label="Only this device" hint="product/id" />
          <button class="primary" aria-disabled={isBusy}>
            Run over the history
          </button>
        </form>
        <Notice text={error} />
        <Notice tone="info" text={isBusy ? 'A node reads the history. That can take a minute.' : ''} />
        <Notice tone="warn" text={isOutdated ? 'The text has changed since this run.' : ''} />
        {completed !== undefined && <Summary run={completed.run} />}
        {completed !== undefined && !isOutdated && completed.run.points > 0 && session.manage.includes('devices') && (
          <Backfill {...completed} />
        )}
      </Card>
      {completed !== undefined && <Details run={completed.run} text={completed.text} session={session} />}
    </>
  );
}

/**
 * Returns the run, or throws an error that lists the rule's validation errors. The editor normally shows those while
 * the user types, but not to the users of a tenant, so the message must contain them.
 */
function resultToRun({ run, faults }: PastResult): PastRun {
  if (run !== undefined) return run;
  const lines = faults.map(({ line, expected, found }) => `Line ${line}: expected ${expected}, found ${found}`);
  throw new Error(['The rule has mistakes.', ...lines].join('\n'));
}

/** A node ends a run early if it exceeds its limits. `reachedMs` is how far in the history it got. */
function describeTruncation({ reachedMs, toMs }: PastRun): string {
  return reachedMs < toMs ? `The run was cut at ${timeToText(reachedMs)}, and has nothing after that.` : '';
}

function Summary({ run }: { run: PastRun }): VNode {
  const {
    events,
    counts,
    points: derivedReadingCount,
    edited: editedRuleResult,
    stored: storedRuleResult,
    notes,
  } = run;
  const compared = (['added', 'removed', 'changed', 'same'] as const).map(
    (difference) => `${numberToText(counts[difference])} ${difference}`,
  );
  const summary = [
    `Events: ${numberToText(events)}. Alarms: ${compared.join(', ')}.`,
    derivedReadingCount > 0 && `Derived readings: ${numberToText(derivedReadingCount)}.`,
    storedRuleResult === undefined && 'No stored rule is compared.',
  ];
  const failure =
    editedRuleResult.lastError &&
    `Failed: ${numberToText(editedRuleResult.counters['failed'])}. Last error: ${editedRuleResult.lastError.message}`;
  return (
    <>
      <Notice tone="info" text={summary.filter(Boolean).join(' ')} />
      <Notice
        tone="warn"
        text={[describeTruncation(run), failure, editedRuleResult.hint, ...notes].filter(Boolean).join('\n')}
      />
    </>
  );
}

/**
 * A button that backfills the history with the readings that the rule derives. It uses the run's absolute times,
 * because a relative range such as `30d` has moved since.
 */
function Backfill({ run: { rule, fromMs, toMs }, text, deviceFilter }: CompletedRun): VNode {
  const [filled, setFilled] = useState<PastRun>();
  const fill = async (): Promise<void> => {
    const input = { text, rule, from: fromMs, to: toMs, ...deviceFilter };
    setFilled(resultToRun(await post('rules/fill', input, AbortSignal.timeout(requestTimeoutMs))));
  };
  const lines = filled && [
    `Stored readings: ${numberToText(filled.points)}.`,
    describeTruncation(filled),
    ...filled.notes,
  ];
  return (
    <footer class="stack">
      <div class="row">
        <Action
          label="Fill the past"
          isDangerous
          question={`The history gets the readings that this text derives from ${timeToText(fromMs)} to ${timeToText(toMs)}. Each replaces a reading of the same device, property and time. That cannot be undone.`}
          run={fill}
        />
      </div>
      {filled && (
        <Notice tone={describeTruncation(filled) ? 'warn' : 'good'} text={lines?.filter(Boolean).join('\n')} />
      )}
    </footer>
  );
}

function spanToText({ raisedMs, clearedMs }: AlarmSpan): string {
  return `${timeToText(raisedMs)}, ${clearedMs === undefined ? 'to the end' : `for ${durationToText(clearedMs - raisedMs)}`}`;
}

function Details({ run, text, session }: { run: PastRun; text: string; session: SessionInfo }): VNode {
  const findModel = useModels(session);
  // Use a model only if the rule names exactly one product. With several, a property name could have several units.
  const [firstProductPrefix, secondProductPrefix] = new Set(text.match(/(?<=\/device\/)[^/\s]+\//g));
  const product = findModel(secondProductPrefix === undefined ? firstProductPrefix : undefined);
  const charts = useMemo(() => runToCharts(run, product), [run, product]);
  const { added, removed, changed, same } = run.counts;
  const rows = run.alarms.filter(({ difference }) => difference !== 'same').slice(0, alarmRowsMax);
  const count = added + removed + changed;
  return (
    <>
      {charts.length > 0 && (
        <div class="columns">
          {charts.map((chart, index) => (
            <LinesChart key={index} {...chart} span={run} />
          ))}
        </div>
      )}
      {count + same > 0 && (
        <Card
          title="Alarms that differ"
          note={count > rows.length ? `${rows.length} of ${numberToText(count)}` : undefined}
        >
          <Table
            name="Alarms that differ"
            rows={rows}
            empty="Both versions raise the same alarms."
            columns={[
              ['Difference', ({ difference }) => <b>{difference}</b>],
              ['Device or key', ({ device, key }) => <Subject device={device} name={key} session={session} />],
              ['Severity', ({ severity }) => <Badge of={severity} />],
              [
                'Raised',
                ({ stored, ...alarm }) => (
                  <>
                    <Text of={spanToText(alarm)} />
                    {stored && <div class="muted">{`stored: ${stored.severity}, ${spanToText(stored)}`}</div>}
                  </>
                ),
              ],
              ['Reason', (one) => <AlarmReason of={one} product={findModel(one.device)} />, 'wide'],
            ]}
          />
        </Card>
      )}
    </>
  );
}
