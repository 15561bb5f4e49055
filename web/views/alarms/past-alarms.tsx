import type { VNode } from 'preact';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import { address } from '../../data/addresses.ts';
import { useApi } from '../../data/api.ts';
import { durationToText, timeToText } from '../../data/format.ts';
import { linkTo, parameter } from '../../data/routing.ts';
import { Badge, NextStep, Notice, Show } from '../../ui/basics.tsx';
import { Pages, Table } from '../../ui/table.tsx';
import { HistoryNotes } from '../history/history-notes.tsx';
import { findHistory, joinNames } from '../history/history-series.ts';
import { NoHistory } from '../history/no-history.tsx';
import { RangeBar, readRange } from '../history/range-bar.tsx';
import { spanToRange } from '../history/time-range.ts';
import { entriesToEpisodes, type Episode } from './alarm-episodes.ts';
import { useLabels, useModels } from './alarm-info.ts';
import { type AlarmFilter, AlarmReason, RuleLink, Subject } from './alarm-parts.tsx';

const defaultRange = '24h';
/** Number of timeline entries per page. */
const entriesPerPage = 500;

interface PastProps {
  readonly filter: AlarmFilter;
  readonly session: SessionInfo;
}

/**
 * Lists the alarms of a time range on the Alarms page. They are read from the timeline, which is the part of the stored
 * device history that has an entry for each change of an alarm. The entries of one alarm are merged into one row, an
 * `Episode`. The session also needs permission to view devices.
 */
export function PastAlarms(props: PastProps): VNode {
  const { device = '' } = props.filter;
  return (
    <Show of={useApi(address('readings/histories'), 30_000)}>
      {(histories) =>
        (device === '' ? histories[0] : findHistory(histories, device)) === undefined ? (
          histories.length === 0 ? (
            <NoHistory text="Past alarms are kept in the history, and none is switched on." />
          ) : (
            <NextStep text="No history records this device. Give its name as product/id." />
          )
        ) : (
          <Timeline {...props} />
        )
      }
    </Show>
  );
}

function Timeline({ filter: { rule, device = '', severity = '' }, session }: PastProps): VNode {
  const findModel = useModels(session);
  const range = readRange(defaultRange);
  const query = { ...range, device, name: rule ?? '', kind: 'alarm', after: parameter('after'), limit: entriesPerPage };
  // An empty `to` means that the range ends now, so only then can new entries arrive.
  const loaded = useApi(address('timeline', query), range.to === '' ? 5000 : 0);
  const findLabels = useLabels(session, loaded.data?.items.map((one) => one.device || undefined) ?? []);
  return (
    <>
      <div class="stack">
        <RangeBar usual={defaultRange} />
      </div>
      <Show of={loaded}>
        {({ items, next, notes = [] }) => (
          <>
            <HistoryNotes notes={notes} />
            <Notice
              tone="info"
              text={next && `This page ends at ${timeToText(items.at(-1)?.timeMs)}. Later alarms are on the next page.`}
            />
            <Table
              name="Past alarms"
              rows={entriesToEpisodes(items).filter((one) => severity === '' || one.severity === severity)}
              keyOf={({ id }) => id}
              empty={
                next === undefined ? 'No such alarm began or ended in this range.' : 'This page has no such alarm.'
              }
              columns={[
                ['Severity', (one) => <Badge of={one.severity} />],
                ['Rule', (one) => <RuleLink rule={one.rule} session={session} />],
                [
                  'Device or key',
                  (one) => (
                    <Subject device={one.device} name={one.key} labels={findLabels(one.device)} session={session} />
                  ),
                ],
                [
                  'Reason',
                  // The timeline does not have the current value, so even an active alarm is in the past tense.
                  (one) => <AlarmReason of={{ ...one, active: false }} product={findModel(one.device)} />,
                  'wide',
                ],
                ['Raised', ({ raisedMs }) => timeToText(raisedMs)],
                ['Ended', (one) => <EndTime of={one} isKnown={range.to === '' && next === undefined} />],
                ['Handling', ({ handling }) => handling.join('; '), 'wide'],
                ['Readings', (one) => one.device && <a href={toChartLink(one.device, one)}>Chart</a>, 'right'],
              ]}
            />
            <Pages next={next} />
          </>
        )}
      </Show>
    </>
  );
}

/**
 * Shows when an alarm ended. `isKnown` means that the page has all entries up to now, so an alarm without an end is
 * still active.
 */
function EndTime({ of: { raisedMs, endedMs }, isKnown }: { of: Episode; isKnown: boolean }): VNode {
  if (endedMs === undefined) return <span>{isKnown ? 'not yet' : 'later'}</span>;
  return (
    <>
      {timeToText(endedMs)}
      <div class="muted">after {durationToText(endedMs - raisedMs)}</div>
    </>
  );
}

/** Returns a link to a chart of the device's readings, with a margin before and after the alarm. */
function toChartLink(device: string, { raisedMs, endedMs = raisedMs }: Episode): string {
  const marginMs = Math.max(900_000, (endedMs - raisedMs) / 2);
  return linkTo('history', {
    devices: joinNames([device]),
    ...spanToRange({ fromMs: raisedMs - marginMs, toMs: endedMs + marginMs }),
  });
}
