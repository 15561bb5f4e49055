/**
 * The Mutes list of the Alarms page, and the Mute button of an alarm. A mute is a period in which matching alarms are
 * still raised and listed, but run no actions, such as notifications.
 */

import type { VNode } from 'preact';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import { address } from '../../data/addresses.ts';
import { post, useApi } from '../../data/api.ts';
import { timeToText } from '../../data/format.ts';
import { Card, Show } from '../../ui/basics.tsx';
import { Action, type FieldProps, type FormValues } from '../../ui/forms.tsx';
import { Table } from '../../ui/table.tsx';
import { RuleLink, Subject } from './alarm-parts.tsx';

const hoursByDurationLabel: Readonly<Record<string, number>> = {
  '15 minutes': 0.25,
  '1 hour': 1,
  '4 hours': 4,
  '12 hours': 12,
  '1 day': 24,
  '7 days': 168,
  '30 days': 720,
};
/** End of a sentence about muted alarms, shared by several messages. */
const muteEffectText = 'are still raised and listed, but run no action.';
const durationFields: readonly FieldProps[] = [
  {
    name: 'length',
    label: 'For',
    initial: '1 hour',
    choices: Object.keys(hoursByDurationLabel),
  },
  { name: 'note', label: 'Note', hint: 'Why' },
];
const targetFields: readonly FieldProps[] = [
  { name: 'rule', label: 'Rule', hint: 'Any rule' },
  { name: 'device', label: 'Device', hint: 'product/id' },
  { name: 'product', label: 'Product', hint: 'Any product' },
  { name: 'label', label: 'Label', hint: 'site=north' },
];

function mute({ length = '', from = '', ...inputs }: FormValues): Promise<unknown> {
  const filledInputs = Object.entries(inputs).filter(([, text]) => text.trim() !== '');
  const startTime = from === '' ? {} : { fromMs: Date.parse(from) };
  return post('alarms/mute', {
    ...Object.fromEntries(filledInputs),
    ...startTime,
    forMs: (hoursByDurationLabel[length] ?? 1) * 3_600_000,
  });
}

/** The button that mutes a rule for a device, or the whole rule if its alarm has no device. */
export function MuteAlarm({ rule, device }: { rule: string; device: string | undefined }): VNode {
  return (
    <Action
      label="Mute"
      question={
        device === undefined
          ? `All alarms of ${rule} ${muteEffectText}`
          : `The alarms of ${rule} for ${device} ${muteEffectText}`
      }
      fields={durationFields}
      run={(values) => mute({ ...values, rule, device: device ?? '' })}
    />
  );
}

/** Lists the active and planned mutes (maintenance windows). */
export function Mutes({ session }: { session: SessionInfo }): VNode {
  const loaded = useApi(address('alarms/mutes'));
  const mayChange = session.manage.includes('alarms');
  const add = (
    <Action
      label="Add a mute"
      question={`Fill in at least one of the first four fields. Alarms that match all of them ${muteEffectText}`}
      fields={[...targetFields, ...durationFields]}
      run={mute}
    >
      <label class="field">
        Begins (now if empty)
        <input name="from" type="datetime-local" />
      </label>
    </Action>
  );
  return (
    <Card title="Mutes" note={`Muted alarms ${muteEffectText}`} tools={mayChange && add}>
      <Show of={loaded}>
        {(mutes) => (
          <Table
            name="Mutes"
            rows={mutes}
            keyOf={({ id }) => id}
            empty="No alarm is muted."
            columns={[
              [
                'State',
                ({ fromMs }) =>
                  fromMs > Date.now() ? <span class="badge">planned</span> : <span class="badge info">muted</span>,
              ],
              ['Rule', ({ rule }) => (rule === undefined ? 'all' : <RuleLink rule={rule} session={session} />)],
              [
                'Devices',
                ({ device, product, label }) => {
                  const others = [product && `product ${product}`, label].filter(Boolean).join(', ');
                  return <Subject device={device} name={others || (device ?? 'all')} session={session} />;
                },
              ],
              ['From', ({ fromMs }) => timeToText(fromMs)],
              ['Until', ({ untilMs }) => timeToText(untilMs)],
              ['By', ({ by }) => by],
              ['Note', ({ note }) => note, 'wide'],
              mayChange && [
                'Actions',
                ({ id }) => (
                  <Action
                    label="Unmute"
                    question="The alarms of this mute run their actions again."
                    run={() => post('alarms/unmute', { id })}
                  />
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
