import type { ComponentChildren, VNode } from 'preact';
import type { AlarmPage } from '../../../src/features/rules/api/rule-state.js';
import type { Loaded } from '../../data/api.js';
import { durationToText, numberToText, timeToText } from '../../data/format.js';
import { linkTo } from '../../data/place.js';
import { Badge, Card, Link, Notice, Show, Text } from '../../ui/basics.js';
import { Table } from '../../ui/table.js';
import type { Backlog } from './backlog-rows.js';

/** Alarms that the Overview reads to choose from. */
export const alarmsRead = 200;
const rowsMax = 6;

/** Alarms and backlogs side by side. A list that the session lacks is left out. */
export function Lists({
  alarms,
  backlogs,
}: {
  alarms: Loaded<AlarmPage> | undefined;
  backlogs: Loaded<readonly Backlog[]>;
}): VNode | null {
  const hasQueues = backlogs.error !== undefined || (backlogs.data ?? []).length > 0;
  if (alarms === undefined && !hasQueues) return null;
  return (
    <div class="columns">
      {alarms !== undefined && <ActiveAlarms loaded={alarms} />}
      {hasQueues && <Backlogs loaded={backlogs} />}
    </div>
  );
}

/** The newest active alarms. Those that nobody has acknowledged come first. */
function ActiveAlarms({ loaded }: { loaded: Loaded<AlarmPage> }): VNode {
  const { total = 0, alarms = [], partial = false } = loaded.data ?? {};
  const rows = alarms
    .toSorted((left, right) => Number(left.seen) - Number(right.seen) || right.raisedMs - left.raisedMs)
    .slice(0, rowsMax);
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
                'Rule',
                ({ rule, key }) => (
                  <WithNote note={key}>
                    <Link of={rule} href={linkTo('alarms', { rule })} />
                  </WithNote>
                ),
              ],
              ['Severity', ({ severity }) => <Badge of={severity} />],
              [
                'Since',
                ({ raisedMs, seen }) => (
                  <WithNote note={seen ? 'acknowledged' : 'new'}>{timeToText(raisedMs)}</WithNote>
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

/** The queues of bridges, consumers and edges. */
function Backlogs({ loaded }: { loaded: Loaded<readonly Backlog[]> }): VNode {
  const { length } = loaded.data ?? [];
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
                      href={stream === undefined ? linkTo('bridges') : linkTo('streams', { name: stream })}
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

/** A cell of two lines, so that a row fits a phone. */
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
