import type { VNode } from 'preact';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import type { RuleRow } from '../../../src/features/rules/cluster/rule-results.ts';
import { address } from '../../data/addresses.ts';
import { post, useApi } from '../../data/api.ts';
import type { ViewProps } from '../../data/cluster.ts';
import { numberToText, timeToText } from '../../data/format.ts';
import { linkTo, parameter } from '../../data/routing.ts';
import { Badge, Card, Code, Link, Losses, Missing, NextStep, Notice, Show } from '../../ui/basics.tsx';
import { Action } from '../../ui/forms.tsx';
import { lazy } from '../../ui/lazy.tsx';
import { Pages, Table, type Column } from '../../ui/table.tsx';
import { DeleteResource } from '../resources/resource-page.tsx';
import { Flow } from './flow.tsx';

const RuleEditor = lazy(async () => (await import('./rule-editor.tsx')).RuleEditor);

/**
 * The Rules page of the console: the list of rules, one rule, or the editor for a new one. A rule is a YAML document
 * that says which events to take and what to do with them, such as raising an alarm.
 */
export function Rules({ session }: ViewProps): VNode {
  const name = parameter('name');
  const mayAdd = session.manage.includes('rules') && session.modules.includes('resources');
  if (name === '' && (parameter('new') === '' || !mayAdd)) return <List mayAdd={mayAdd} session={session} />;
  return (
    <>
      <a href={linkTo('rules')}>← All rules</a>
      {name === '' ? (
        <RuleEditor key={parameter('product')} product={parameter('product')} session={session} />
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

function maySeeAlarms({ view, modules }: SessionInfo): boolean {
  return view.includes('alarms') && modules.includes('alarms');
}

/**
 * The column of active alarms. The count covers all devices, so an account that is limited to some gets a link without
 * it.
 */
function alarmsColumn(session: SessionInfo): Column<RuleRow> | false {
  const toLink = ({ name, counters: { alarms = 0 } }: RuleRow): VNode | undefined =>
    alarms === 0 ? undefined : (
      <a href={linkTo('alarms', { rule: name })}>{session.hasAllDevices ? `${numberToText(alarms)} active` : 'Show'}</a>
    );
  return maySeeAlarms(session) && ['Alarms', toLink, 'right'];
}

function List({ mayAdd, session }: { mayAdd: boolean; session: SessionInfo }): VNode {
  const loaded = useApi(address('rules', { after: parameter('after') }), 2000);
  return (
    <Card
      title="Rules"
      tools={
        mayAdd && (
          <a class="button primary" href={linkTo('rules', { new: 1 })}>
            New rule
          </a>
        )
      }
    >
      <Show of={loaded}>
        {({ rules, next, missing }) => (
          <>
            <Missing nodes={missing} />
            {rules.length === 0 && missing.length === 0 && parameter('after') === '' ? (
              <NextStep
                text="There is no rule yet. A rule watches what devices report, and raises an alarm or acts."
                action={mayAdd ? { label: 'Compose a rule', href: linkTo('rules', { new: 1 }) } : undefined}
              />
            ) : (
              <Table
                name="Rules"
                rows={rules}
                keyOf={({ name }) => name}
                columns={[
                  ['Rule', ({ name }) => <Link of={name} href={linkTo('rules', { name })} />],
                  ...columns,
                  alarmsColumn(session),
                ]}
              />
            )}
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
  // Prefer the resource's text. An edit that changes only comments does not restart the rule, so the running text can
  // be stale.
  const mayRead =
    mayChange && session.view.includes('resources') && loaded.data !== undefined && isResource(loaded.data);
  const storedResource = useApi(mayRead ? address('resources', { filter: `rule/${name}` }) : undefined, 2000).data
    ?.rows[0];
  return (
    <Show of={loaded}>
      {(rule) => {
        const { lastError: last } = rule;
        const isPaused = rule.pausedOn.length > 0;
        const pause = (
          <Action
            label={isPaused ? 'Resume' : 'Pause'}
            question={`${name} ${isPaused ? 'handles events again' : 'stops handling events'} on all nodes.`}
            run={() => post('rules/pause', { name, paused: !isPaused })}
          />
        );
        const tools = (
          <>
            {maySeeAlarms(session) && rule.flow.stages.some(({ kind }) => kind === 'alarm') && (
              <a class="button" href={linkTo('alarms', { rule: name })}>
                Alarms of this rule
              </a>
            )}
            {mayChange && pause}
            {session.manage.includes('resources') && isResource(rule) && (
              <DeleteResource
                id={`rule/${name}`}
                question={`All nodes stop ${name}. Its alarms end, and its state is deleted.`}
                next={linkTo('rules')}
              />
            )}
          </>
        );
        return (
          <>
            <Card title={name} tools={tools}>
              <Missing nodes={rule.missing} />
              <Notice tone="info" text={rule.hint} />
              <Notice
                tone="warn"
                text={
                  last &&
                  `Last error, at ${timeToText(last.timeMs)} on ${last.node}: ${last.message}\n${last.event ?? ''}`
                }
              />
              <Table name="Counters" rows={[rule]} columns={[...columns, alarmsColumn(session)]} />
            </Card>
            {mayChange ? (
              <RuleEditor
                rule={{ ...rule, text: storedResource?.text ?? rule.text }}
                file={isResource(rule) ? undefined : rule.file}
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

/**
 * Whether the rule is a resource, which is a document that the cluster stores and the console can change. Other rules
 * come from elsewhere, such as a file on a node.
 */
function isResource({ file, name }: RuleRow): boolean {
  return file === `rule/${name}`;
}
