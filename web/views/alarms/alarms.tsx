import type { VNode } from 'preact';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import { alarmSeverities } from '../../../src/features/rules/api/rule-state.ts';
import { address } from '../../data/addresses.ts';
import { useApi } from '../../data/api.ts';
import type { ViewProps } from '../../data/cluster.ts';
import { numberToText } from '../../data/format.ts';
import { linkTo, linkWith, parameter } from '../../data/routing.ts';
import { Card, NextStep, Show } from '../../ui/basics.tsx';
import { type FieldProps, Filter } from '../../ui/forms.tsx';
import { Pages } from '../../ui/table.tsx';
import { ActiveAlarms } from './active-alarms.tsx';
import type { AlarmFilter } from './alarm-parts.tsx';
import { Mutes } from './mutes.tsx';
import { PastAlarms } from './past-alarms.tsx';
import { Receivers } from './receivers.tsx';

const fields: readonly FieldProps[] = [
  { name: 'device', label: 'Device', hint: 'product/id' },
  { name: 'rule', label: 'Rule' },
  { name: 'severity', label: 'Severity', hint: 'All', choices: ['', ...alarmSeverities] },
];
const acknowledgedField: FieldProps = {
  name: 'acknowledged',
  label: 'Acknowledged',
  hint: 'All',
  choices: ['', 'no', 'yes'],
};

/**
 * The Alarms page of the console. The URL parameter `show` selects one of four lists: the active alarms (the empty
 * value), the past alarms, the mutes or the receivers. A mute is a period in which certain alarms run no actions, and a
 * receiver sends alarms to a mailbox, a webhook or a chat.
 */
export function Alarms({ session }: ViewProps): VNode {
  const lists = [
    ['', 'Active'] as const,
    // `session.view` lists the areas that the user may view, and `session.modules` the built-in services that some node
    // runs.
    ...(session.view.includes('devices') ? [['past', 'Past'] as const] : []),
    ...(session.modules.includes('mutes') ? [['mutes', 'Mutes'] as const] : []),
    ...(session.view.includes('rules') ? [['receivers', 'Receivers'] as const] : []),
  ];
  const shown = lists.find(([name]) => name === parameter('show'))?.[0] ?? '';
  const filter = {
    device: parameter('device').trim(),
    rule: parameter('rule').trim(),
    severity: parameter('severity'),
  };
  return (
    <>
      <div class="joined" role="group" aria-label="Lists of alarms">
        {lists.map(([show, title]) => (
          <a key={show} class="button" aria-current={show === shown} href={linkWith({ show, after: '' })}>
            {title}
          </a>
        ))}
      </div>
      {shown === '' &&
        (session.modules.includes('alarms') ? (
          <Active filter={filter} session={session} />
        ) : (
          <NoRule session={session} />
        ))}
      {shown === 'past' && (
        <Card title="Past alarms" note="Each alarm that began, changed or ended in the range.">
          <Filter fields={fields} />
          <PastAlarms filter={filter} session={session} />
        </Card>
      )}
      {shown === 'mutes' && <Mutes session={session} />}
      {shown === 'receivers' && <Receivers session={session} />}
    </>
  );
}

function NoRule({ session }: { session: SessionInfo }): VNode {
  const mayAdd = session.manage.includes('rules') && session.modules.includes('resources');
  return (
    <div class="card">
      <NextStep
        text="No rule raises alarms yet. A rule watches the reports of devices, and raises an alarm while its condition holds."
        action={mayAdd ? { label: 'Add a rule', href: linkTo('rules', { new: 1 }) } : undefined}
      />
    </div>
  );
}

function Active({ filter, session }: { filter: AlarmFilter; session: SessionInfo }): VNode {
  // The API calls an acknowledged alarm `seen`.
  const seen = { yes: 'true', no: 'false' }[parameter('acknowledged')] ?? '';
  const isFiltered = seen !== '' || Object.values(filter).some((text) => text !== '');
  // A filtered query makes the node scan all alarms, so it is polled less often.
  const loaded = useApi(address('alarms', { ...filter, seen, after: parameter('after') }), isFiltered ? 5000 : 2000);
  return (
    <Card
      title="Active alarms"
      note={loaded.data && `${numberToText(loaded.data.total)} ${isFiltered ? 'found' : 'in all'}`}
    >
      <Filter fields={[...fields, acknowledgedField]} />
      <Show of={loaded}>
        {(page) => (
          <>
            <ActiveAlarms
              page={page}
              session={session}
              empty={isFiltered ? 'No active alarm matches.' : 'No alarm is active.'}
            />
            <Pages next={page.next} />
          </>
        )}
      </Show>
    </Card>
  );
}
