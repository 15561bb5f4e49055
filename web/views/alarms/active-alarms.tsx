import type { VNode } from 'preact';
import { alarmToDevice } from '../../../src/cluster/access/alarm-device.js';
import type { SessionInfo } from '../../../src/console/access/session-answers.js';
import { type Alarm, alarmSeverities } from '../../../src/features/rules/api/rule-state.js';
import { post } from '../../data/api.js';
import { timeToText } from '../../data/format.js';
import { Badge, Notice, Text } from '../../ui/basics.js';
import { Action } from '../../ui/forms.js';
import { Table } from '../../ui/table.js';
import { AlarmValue, RuleLink, Subject } from './alarm-parts.js';
import { MuteAlarm } from './mutes.js';

const fields = [{ name: 'note', label: 'Note' }];

/** One page of active alarms, the most urgent first. */
export function ActiveAlarms({
  page: { alarms, partial },
  session,
  hasDevices = true,
  empty,
}: {
  page: { readonly alarms: readonly Alarm[]; readonly partial: boolean };
  session: SessionInfo;
  hasDevices?: boolean;
  empty: string;
}): VNode {
  return (
    <>
      <Notice
        tone="warn"
        text={partial ? 'Alarms may be missing, because a node cannot be reached or has lost its state.' : ''}
      />
      <Table
        name="Active alarms"
        rows={alarms.toSorted(
          (left, right) =>
            alarmSeverities.indexOf(left.severity) - alarmSeverities.indexOf(right.severity) ||
            right.raisedMs - left.raisedMs,
        )}
        keyOf={({ id }) => id}
        keepsOrder
        empty={empty}
        columns={[
          ['Severity', ({ severity }) => <Badge of={severity} />],
          ['Rule', ({ rule }) => <RuleLink rule={rule} session={session} />],
          hasDevices && [
            'Device or key',
            (alarm) => <Subject device={findDevice(alarm)} name={alarm.key} session={session} />,
          ],
          ['Raised', ({ raisedMs }) => timeToText(raisedMs)],
          ['Value', ({ value }) => <AlarmValue of={value} />, 'wide'],
          ['Acknowledged', (alarm) => <Handling alarm={alarm} />],
          session.manage.includes('alarms') && [
            'Actions',
            (alarm) => <Actions alarm={alarm} mayMute={session.modules.includes('mutes')} />,
            'right',
          ],
        ]}
      />
    </>
  );
}

function findDevice(alarm: Alarm): string | undefined {
  const name = alarmToDevice(alarm);
  return /^[^/]+\/./s.test(name) ? name : undefined;
}

function Handling({ alarm: { seen, by = 'somebody', note = '', muted, escalation = 0 } }: { alarm: Alarm }): VNode {
  return (
    <>
      <Text of={seen ? `by ${by}${note && `: ${note}`}` : 'not yet'} />
      {muted !== undefined && <div class="muted">muted until {timeToText(muted.untilMs)}</div>}
      {escalation > 0 && <div class="muted">escalation {escalation}</div>}
    </>
  );
}

function Actions({ alarm, mayMute }: { alarm: Alarm; mayMute: boolean }): VNode {
  const { rule, key, id, seen, muted } = alarm;
  return (
    <>
      {!seen && (
        <Action
          label="Acknowledge"
          question={`The alarm ${rule} ${key} stays active, and is no longer repeated.`}
          fields={fields}
          run={({ note }) => post('alarms/acknowledge', { rule, key, id, note })}
        />
      )}
      {mayMute && muted === undefined && <MuteAlarm rule={rule} device={findDevice(alarm)} />}
      <Action
        label="Clear"
        isDangerous
        question={`This ends the alarm ${rule} ${key}.`}
        fields={fields}
        run={({ note }) => post('alarms/clear', { rule, key, id, note })}
      />
    </>
  );
}
