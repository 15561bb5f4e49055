import type { VNode } from 'preact';
import type { SessionInfo } from '../../src/console/access/session-answers.js';
import type { RuleRow } from '../../src/features/rules/cluster/rule-answers.js';
import { address } from '../data/addresses.js';
import { post, useApi } from '../data/api.js';
import type { ViewProps } from '../data/cluster.js';
import { timeToText } from '../data/format.js';
import { linkTo, parameter } from '../data/place.js';
import { Badge, Card, Code, Link, Losses, Missing, Notice, Show } from '../ui/basics.js';
import { Action } from '../ui/forms.js';
import { Pages, Table, type Column } from '../ui/table.js';
import { Flow } from './flow.js';
import { RuleEditor } from './rule-editor.js';

const example = `kind: rule
name: new-rule
from: /device/{product}/{device}/message/property/report
where: value.properties.temperature > 30
to: /warm/{device}
`;

/** The list of rules, one rule, or a new one. */
export function Rules({ session }: ViewProps): VNode {
  const name = parameter('name');
  if (name === '' && parameter('new') === '') {
    return <List mayAdd={session.manage.includes('rules') && session.modules.includes('resources')} />;
  }
  return (
    <>
      <a href={linkTo('rules')}>← All rules</a>
      {name === '' ? (
        <RuleEditor name="" stored={example} session={session} />
      ) : (
        <Rule key={name} name={name} session={session} />
      )}
    </>
  );
}

const columns: readonly Column<RuleRow>[] = [
  ['State', ({ pausedOn }) => <Badge of={pausedOn.length > 0 ? 'paused' : 'running'} />],
  ['From', ({ from }) => <Code of={from.join(' ')} />, 'wide'],
  ['Nodes', ({ nodes }) => nodes.join(', ')],
  ['In', ({ counters }) => counters['in'], 'right'],
  ['Matched', ({ counters }) => counters['matched'], 'right'],
  ['Failed', ({ counters }) => <Losses of={counters['failed']} />, 'right'],
];

function List({ mayAdd }: { mayAdd: boolean }): VNode {
  const loaded = useApi(address('rules', { after: parameter('after') }), 2000);
  return (
    <Card
      title="Rules"
      tools={
        mayAdd && (
          <a class="button primary" href={linkTo('rules', { new: true })}>
            New rule
          </a>
        )
      }
    >
      <Show of={loaded}>
        {({ rules, next, missing }) => (
          <>
            <Missing nodes={missing} />
            <Table
              name="Rules"
              rows={rules}
              keyOf={({ name }) => name}
              columns={[['Rule', ({ name }) => <Link of={name} href={linkTo('rules', { name })} />], ...columns]}
            />
            <Pages next={next} />
          </>
        )}
      </Show>
    </Card>
  );
}

function Rule({ name, session }: { name: string; session: SessionInfo }): VNode {
  const loaded = useApi(address('rules/info', { name }), 2000);
  const mayChange = session.manage.includes('rules');
  return (
    <Show of={loaded}>
      {(rule) => {
        const { lastError: last, file } = rule;
        const isPaused = rule.pausedOn.length > 0;
        const pause = (
          <Action
            label={isPaused ? 'Resume' : 'Pause'}
            question={`${name} ${isPaused ? 'handles events again' : 'stops handling events'} on all nodes.`}
            run={() => post('rules/pause', { name, paused: !isPaused })}
          />
        );
        return (
          <>
            <Card title={name} tools={mayChange && pause}>
              <Missing nodes={rule.missing} />
              <Notice tone="info" text={rule.hint} />
              <Notice
                tone="warn"
                text={
                  last &&
                  `Last error, at ${timeToText(last.timeMs)} on ${last.node}: ${last.message}\n${last.event ?? ''}`
                }
              />
              <Table name="Counters" rows={[rule]} columns={columns} />
            </Card>
            {mayChange ? (
              <RuleEditor
                name={name}
                stored={rule.text}
                file={file === `rule/${name}` ? undefined : file}
                from={rule.from}
                session={session}
              />
            ) : (
              <Card title="Flow">
                <Flow flow={rule.flow} />
              </Card>
            )}
          </>
        );
      }}
    </Show>
  );
}
