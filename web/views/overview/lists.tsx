/**
 * Two short tables of the Overview page, which show what needs attention: the most urgent alarms, and the backlogs,
 * which are the queues in which messages wait to be processed or delivered.
 */
import type { ComponentChildren, VNode } from 'preact';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import type { Alarm, AlarmPage } from '../../../src/features/rules/api/rule-state.ts';
import type { Loaded } from '../../data/api.ts';
import { durationToText, numberToText, timeToText } from '../../data/format.ts';
import { linkTo } from '../../data/routing.ts';
import { Badge, Card, Link, Notice, Show, Text } from '../../ui/basics.tsx';
import { Table } from '../../ui/table.tsx';
import { compareUrgency, findDevice, useLabels, useModels } from '../alarms/alarm-info.ts';
import { AlarmReason, Subject } from '../alarms/alarm-parts.tsx';
import type { Backlog } from './backlog-rows.ts';

const rowsMax = 6;
const viewsByBacklogKind: Partial<Record<Backlog['kind'], 'rules' | 'resources' | 'jobs'>> = {
  Rule: 'rules',
  History: 'resources',
  Job: 'jobs',
};

/** Shows the most urgent active alarms, unacknowledged ones first. */
export function UrgentAlarms({ loaded, session }: { loaded: Loaded<AlarmPage>; session: SessionInfo }): VNode {
  const { total = 0, alarms = [], partial = false } = loaded.data ?? {};
  const rows = alarms
    .toSorted((left, right) => Number(left.seen) - Number(right.seen) || compareUrgency(left, right))
    .slice(0, rowsMax);
  const findModel = useModels(session);
  const findLabels = useLabels(session, rows.map(findDevice));
  return (
    <Card
      title="Active alarms"
      note={total > rows.length ? `${rows.length} of ${numberToText(total)}` : undefined}
      tools={<a href={linkTo('alarms')}>All alarms</a>}
    >
      <Notice tone="warn" text={partial ? 'A node has failed or cannot be reached, so alarms may be missing.' : ''} />
      <Show of={loaded}>
        {() => (
          <Table
            name="Active alarms"
            rows={rows}
            keyOf={({ id }) => id}
            empty="No alarm is active."
            columns={[
              [
                'Alarm',
                ({ rule, severity }) => (
                  <>
                    <Link of={rule} href={linkTo('alarms', { rule })} />
                    <p>
                      <Badge of={severity} />
                    </p>
                  </>
                ),
              ],
              [
                'Where and what',
                (alarm) => (
                  <>
                    <Subject
                      device={findDevice(alarm)}
                      name={alarm.key}
                      labels={findLabels(findDevice(alarm))}
                      session={session}
                    />
                    <div>
                      <AlarmReason of={alarm} product={findModel(findDevice(alarm))} />
                    </div>
                  </>
                ),
                'wide',
              ],
              [
                'Since',
                (alarm) => <WithNote note={describeHandling(alarm)}>{timeToText(alarm.raisedMs)}</WithNote>,
                'right',
              ],
            ]}
          />
        )}
      </Show>
    </Card>
  );
}

function describeHandling({ seen: isAcknowledged, deliveries: notifications = [] }: Alarm): string {
  if (isAcknowledged) return 'acknowledged';
  return notifications.some(({ state, failures }) => state !== 'sent' && failures > 0)
    ? 'new, a message failed'
    : 'new';
}

/**
 * Shows the queues of bridges, consumers and edges, and of rules and histories that lag. Renders nothing if there are
 * none.
 */
export function Backlogs({ loaded }: { loaded: Loaded<readonly Backlog[]> }): VNode | null {
  const { length } = loaded.data ?? [];
  if (length === 0 && loaded.error === undefined) return null;
  return (
    <Card title="Backlogs" note={length > rowsMax ? `${rowsMax} of ${numberToText(length)} queues` : undefined}>
      <Show of={loaded}>
        {(all) => (
          <Table
            name="Backlogs"
            rows={all.slice(0, rowsMax)}
            empty="No bridge, consumer or edge has a queue."
            columns={[
              [
                'Queue',
                ({ name, kind, stream }) => (
                  <WithNote note={kind}>
                    <Link
                      of={name}
                      href={
                        stream === undefined
                          ? linkTo(viewsByBacklogKind[kind] ?? 'bridges')
                          : linkTo('streams', { name: stream })
                      }
                    />
                  </WithNote>
                ),
              ],
              ['State', ({ state = 'ok' }) => <Badge of={state} />],
              [
                'Waiting',
                ({ waiting, oldestMs = 0 }) => (
                  <WithNote note={oldestMs > 0 ? `oldest ${durationToText(oldestMs)}` : ''}>
                    {numberToText(waiting)}
                  </WithNote>
                ),
                'right',
              ],
            ]}
          />
        )}
      </Show>
    </Card>
  );
}

/** A table cell with a note on a second line, so that a row fits on a phone. */
function WithNote({ note, children }: { note: string; children: ComponentChildren }): VNode {
  return (
    <>
      {children}
      <p class="muted">
        <Text of={note} />
      </p>
    </>
  );
}
