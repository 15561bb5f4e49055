import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import type { Alarm } from '../../../src/features/rules/api/rule-state.ts';
import { post, refresh } from '../../data/api.ts';
import { timeToText } from '../../data/format.ts';
import { Badge, Notice, Text } from '../../ui/basics.tsx';
import { Action, type FormValues } from '../../ui/forms.tsx';
import { Table } from '../../ui/table.tsx';
import { runOnEach } from '../devices/run-on-each.ts';
import { compareUrgency, findDevice, useLabels, useModels } from './alarm-info.ts';
import { AlarmReason, RuleLink, Subject } from './alarm-parts.tsx';
import { MuteAlarm } from './mutes.tsx';

const noteFields = [{ name: 'note', label: 'Note' }];

/**
 * The table of active alarms, the most urgent first, with buttons to acknowledge, mute and clear them. A rule raises at
 * most one alarm for each key, which is the string by which it separates its state and usually names a device. An
 * acknowledged alarm stays active until it clears.
 *
 * `listsManyDevices` is false on the page of a single device, where the table has neither a device column nor
 * checkboxes.
 */
export function ActiveAlarms({
  page: { alarms, partial: isIncomplete },
  session,
  listsManyDevices = true,
  empty,
}: {
  page: { readonly alarms: readonly Alarm[]; readonly partial: boolean };
  session: SessionInfo;
  listsManyDevices?: boolean;
  empty: string;
}): VNode {
  const [selected, setSelected] = useState<ReadonlySet<string>>(new Set());
  const findModel = useModels(session);
  const findLabels = useLabels(session, listsManyDevices ? alarms.map(findDevice) : []);
  const maySelect = listsManyDevices && session.manage.includes('alarms') && alarms.length > 1;
  return (
    <div class={maySelect ? 'active-alarms selectable-rows' : 'active-alarms'}>
      <Notice
        tone="warn"
        text={isIncomplete ? 'Alarms may be missing, because a node cannot be reached or has lost its state.' : ''}
      />
      {maySelect && (
        <AcknowledgeMany
          alarms={alarms.filter(({ id, seen: isAcknowledged }) => selected.has(id) && !isAcknowledged)}
          onDone={() => setSelected(new Set())}
        />
      )}
      <Table
        name="Active alarms"
        rows={alarms.toSorted(compareUrgency)}
        {...(maySelect && { selection: { keys: selected, onChange: setSelected } })}
        keyOf={({ id }) => id}
        keepsOrder
        empty={empty}
        columns={[
          ['Severity', ({ severity }) => <Badge of={severity} />],
          ['Rule', (alarm) => <RuleAndEdge alarm={alarm} session={session} />],
          listsManyDevices && [
            'Device or key',
            (alarm) => (
              <Subject
                device={findDevice(alarm)}
                name={alarm.key}
                labels={findLabels(findDevice(alarm))}
                session={session}
              />
            ),
          ],
          [
            alarms.some(({ deliveries }) => deliveries !== undefined) ? 'Reason and messages' : 'Reason',
            (alarm) => (
              <>
                <AlarmReason of={alarm} product={findModel(findDevice(alarm))} />
                <Deliveries alarm={alarm} />
              </>
            ),
            'wide',
          ],
          ['Raised', ({ raisedMs }) => timeToText(raisedMs)],
          ['Acknowledged', (alarm) => <HandlingStatus alarm={alarm} />],
          session.manage.includes('alarms') && [
            'Actions',
            (alarm) => <Actions alarm={alarm} mayMute={session.modules.includes('mutes')} />,
            'right',
          ],
        ]}
      />
    </div>
  );
}

/** Whether only an edge has this alarm. This cluster can then neither show its rule nor mute it. */
function isOnlyAtEdge({ id, edge }: Alarm): boolean {
  return edge !== undefined && id.startsWith(`${edge}:`);
}

function RuleAndEdge({ alarm, session }: { alarm: Alarm; session: SessionInfo }): VNode {
  return (
    <>
      {isOnlyAtEdge(alarm) ? <Text of={alarm.rule} /> : <RuleLink rule={alarm.rule} session={session} />}
      {alarm.edge !== undefined && <div class="muted">at edge {alarm.edge}</div>}
    </>
  );
}

/** Acknowledges the selected alarms. Alarms whose request fails stay selected. */
function AcknowledgeMany({ alarms, onDone }: { alarms: readonly Alarm[]; onDone: () => void }): VNode {
  const run = async ({ note }: FormValues): Promise<void> => {
    const acknowledge = ({ rule, key, id }: Alarm): Promise<Alarm> =>
      post('alarms/acknowledge', { rule, key, id, note });
    const { done, failures } = await runOnEach(alarms, acknowledge, { signal: AbortSignal.timeout(120_000) });
    if (done === alarms.length) return onDone();
    refresh();
    const lines = failures.map(({ item, why }) => `${item.rule} ${item.key}: ${why}`);
    throw new Error([`${done} of ${alarms.length} are acknowledged.`, ...lines].join('\n'));
  };
  return (
    <div class="row selection-bar" role="group" aria-label="Selection">
      {alarms.length === 0 ? (
        <span class="muted">Tick new alarms to acknowledge several at once.</span>
      ) : (
        <Action
          label={`Acknowledge ${alarms.length}`}
          question="The selected alarms stay active, and are no longer repeated."
          fields={noteFields}
          run={run}
        />
      )}
    </div>
  );
}

/**
 * Shows the delivery state of an alarm's latest notification, for each receiver (a configured mailbox, webhook or chat)
 * and each `notify` step of the rule.
 */
function Deliveries({ alarm: { deliveries = [] } }: { alarm: Alarm }): VNode {
  return (
    <>
      {deliveries.map(({ receiver, step, state, sentMs, failures, error }, index) => (
        <div key={index}>
          <Badge of={state} /> <Text of={[receiver, step && `step ${step}`].filter(Boolean).join(', ')} />
          {sentMs !== undefined && <span class="muted"> last told {timeToText(sentMs)}</span>}
          {error !== undefined && (
            <div class="losses">
              <Text of={failures > 1 ? `${failures} failures: ${error}` : error} max={300} />
            </div>
          )}
        </div>
      ))}
    </>
  );
}

/** Shows who acknowledged an alarm, and whether it is muted or escalated. */
function HandlingStatus({
  alarm: { seen: isAcknowledged, by = 'somebody', note = '', muted, escalation = 0 },
}: {
  alarm: Alarm;
}): VNode {
  return (
    <>
      <Text of={isAcknowledged ? `by ${by}${note && `: ${note}`}` : 'not yet'} />
      {muted !== undefined && <div class="muted">muted until {timeToText(muted.untilMs)}</div>}
      {escalation > 0 && <div class="muted">escalation {escalation}</div>}
    </>
  );
}

function Actions({ alarm, mayMute }: { alarm: Alarm; mayMute: boolean }): VNode {
  const { rule, key, id, seen: isAcknowledged, muted } = alarm;
  return (
    <>
      {!isAcknowledged && (
        <Action
          label="Acknowledge"
          question={`The alarm ${rule} ${key} stays active, and is no longer repeated.`}
          fields={noteFields}
          run={({ note }) => post('alarms/acknowledge', { rule, key, id, note })}
        />
      )}
      {mayMute && muted === undefined && !isOnlyAtEdge(alarm) && <MuteAlarm rule={rule} device={findDevice(alarm)} />}
      <Action
        label="Clear"
        isDangerous
        question={`This ends the alarm ${rule} ${key}.`}
        fields={noteFields}
        run={({ note }) => post('alarms/clear', { rule, key, id, note })}
      />
    </>
  );
}
