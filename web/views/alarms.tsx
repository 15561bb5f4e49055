import type { VNode } from 'preact';
import { address } from '../data/addresses.js';
import { post, useApi } from '../data/api.js';
import type { ViewProps } from '../data/cluster.js';
import { numberToText, timeToText } from '../data/format.js';
import { linkTo, parameter } from '../data/place.js';
import { Badge, Card, Link, Notice, Show, Value } from '../ui/basics.js';
import { Action, Filter } from '../ui/forms.js';
import { Pages, Table } from '../ui/table.js';

const severities = ['critical', 'major', 'minor', 'warning', 'info'];
const fields = [{ name: 'note', label: 'Note' }];

/** Active alarms. On each page, the most urgent come first. */
export function Alarms({ session }: ViewProps): VNode {
  const loaded = useApi(address('alarms', { rule: parameter('rule'), after: parameter('after') }), 2000);
  return (
    <Card title="Active alarms" note={loaded.data && `${numberToText(loaded.data.total)} in all`}>
      <Filter fields={[{ name: 'rule', label: 'Rule' }]} />
      <Show of={loaded}>
        {({ alarms, next, partial }) => (
          <>
            <Notice
              tone="warn"
              text={partial ? 'Alarms may be missing, because a node cannot be reached or has lost its state.' : ''}
            />
            <Table
              name="Active alarms"
              rows={alarms.toSorted(
                (left, right) => severities.indexOf(left.severity) - severities.indexOf(right.severity),
              )}
              keyOf={({ id }) => id}
              empty="No alarm is active."
              columns={[
                ['Severity', ({ severity }) => <Badge of={severity} />],
                ['Rule', ({ rule }) => <Link of={rule} href={linkTo('rules', { name: rule })} />],
                ['Key', ({ key }) => key],
                ['Raised', ({ raisedMs }) => timeToText(raisedMs)],
                ['Value', ({ value }) => <Value of={value} />, 'wide'],
                [
                  'Calls',
                  ({ muted, escalation }) =>
                    muted ? `muted until ${timeToText(muted.untilMs)}` : escalation ? `escalation ${escalation}` : '',
                ],
                [
                  'Acknowledged',
                  ({ seen, by = 'somebody', note = '' }) => (seen ? `by ${by}${note && `: ${note}`}` : 'not yet'),
                ],
                session.manage.includes('alarms') && [
                  'Actions',
                  ({ rule, key, id, seen }) => (
                    <>
                      {!seen && (
                        <Action
                          label="Acknowledge"
                          question={`The alarm ${rule} ${key} stays active, and is no longer repeated.`}
                          fields={fields}
                          run={({ note }) => post('alarms/acknowledge', { rule, key, id, note })}
                        />
                      )}
                      <Action
                        label="Clear"
                        isDangerous
                        question={`This ends the alarm ${rule} ${key}.`}
                        fields={fields}
                        run={({ note }) => post('alarms/clear', { rule, key, id, note })}
                      />
                    </>
                  ),
                  'right',
                ],
              ]}
            />
            <Pages next={next} />
          </>
        )}
      </Show>
    </Card>
  );
}
