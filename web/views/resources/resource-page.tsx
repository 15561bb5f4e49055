import type { VNode } from 'preact';
import { useRef } from 'preact/hooks';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import { address } from '../../data/addresses.ts';
import { post, useApi } from '../../data/api.ts';
import { timeToText } from '../../data/format.ts';
import { linkTo, parameter, viewName } from '../../data/routing.ts';
import { useDeclaredKinds } from '../../forms/kind-schemas.ts';
import { Card, NextStep, Notice, Show, Text } from '../../ui/basics.tsx';
import { Action } from '../../ui/forms.tsx';
import { lazy } from '../../ui/lazy.tsx';
import { Table } from '../../ui/table.tsx';
import { sortKinds, describeKind } from './kind-descriptions.ts';
import { DataLosses } from '../../ui/data-losses.tsx';

const ResourceEditor = lazy(async () => (await import('./resource-editor.tsx')).ResourceEditor);

/** Whether the URL refers to a single resource: `?new=KIND` or `?id=KIND/NAME`. */
export function isResourcePage(): boolean {
  return parameter('id') !== '' || parameter('new') !== '';
}

/**
 * The page that creates or edits the resource that the URL names. A resource is a YAML document that the cluster stores
 * and its nodes run, and its kind says what it is, such as a rule or an account. The Resources, Accounts and Tenants
 * pages all show this page in place of their lists. `back` is the label of the link back to the list.
 */
export function ResourcePage({ session, back }: { session: SessionInfo; back: string }): VNode {
  const id = parameter('id');
  return (
    <>
      <a href={linkTo(viewName())}>← {back}</a>
      {id === '' ? <NewResource session={session} /> : <StoredResource key={id} id={id} session={session} />}
    </>
  );
}

function showApplied(id: string): void {
  if (id !== parameter('id')) location.hash = linkTo(viewName(), { id, applied: 1 });
}

/**
 * Shows the editor with a template for the kind in `?new=KIND`, or else the list of kinds to choose from. The
 * pseudo-kind `other` starts with an almost empty document.
 */
function NewResource({ session }: { session: SessionInfo }): VNode {
  const declared = useDeclaredKinds();
  const [kind, tenant] = [parameter('new'), parameter('tenant')];
  if (!session.manage.includes('resources')) return <NextStep text="Your roles do not allow you to make resources." />;
  // `Show` without data renders the loading indicator.
  if (declared === undefined) return <Show of={{}}>{() => undefined}</Show>;
  const kinds = sortKinds(session.tenant === undefined ? declared.kinds : declared.tenantKinds);
  if (kinds.includes(kind) || (kind === 'other' && session.tenant === undefined)) {
    const tenantLine = /^[\w-]+$/.test(tenant) ? `tenant: '${tenant}'\n` : '';
    const template =
      kind === 'other' ? 'kind: \nname: \n' : `kind: ${kind}\n${tenantLine}${describeKind(kind).template ?? ''}`;
    const editorKind = kind === 'other' ? 'resource' : kind;
    return (
      <ResourceEditor
        key={template}
        id=""
        kind={editorKind}
        stored={template}
        session={session}
        onApplied={showApplied}
      />
    );
  }
  const mayUseRuleEditor = session.manage.includes('rules') && session.modules.includes('rules');
  return (
    <Card title="New resource" note="What do you want to add?">
      <ul class="kind-list">
        {kinds.map((one) => (
          <li key={one}>
            <a
              href={
                one === 'rule' && mayUseRuleEditor ? linkTo('rules', { new: 1 }) : linkTo('resources', { new: one })
              }
            >
              {describeKind(one).title}
              <span class="muted">{describeKind(one).about}</span>
            </a>
          </li>
        ))}
        {session.tenant === undefined && (
          <li>
            <a href={linkTo('resources', { new: 'other' })}>
              From YAML
              <span class="muted">Paste one or more documents, also of a kind that your program defines.</span>
            </a>
          </li>
        )}
      </ul>
    </Card>
  );
}

function StoredResource({ id, session }: { id: string; session: SessionInfo }): VNode {
  const loaded = useApi(address('resources', { filter: id }), 5000);
  const [kind = ''] = id.split('/');
  // If the resource is deleted, keep the editor open, so that the user's input is not lost.
  const lastSeen = useRef<string | undefined>(undefined);
  return (
    <>
      {parameter('applied') !== '' && <Applied id={id} kind={kind} session={session} />}
      <NodeErrors id={id} />
      <Show of={loaded}>
        {({ rows }) => {
          const stored = rows.find((row) => row.id === id)?.text;
          const lastText = (lastSeen.current = stored ?? lastSeen.current);
          if (lastText === undefined) {
            return <NextStep text="There is no such resource. Somebody may have deleted it." />;
          }
          return (
            <ResourceEditor
              {...{ id, kind, session }}
              stored={lastText}
              isDeleted={stored === undefined}
              onApplied={showApplied}
            />
          );
        }}
      </Show>
      {session.tenant === undefined && <History id={id} mayChange={session.manage.includes('resources')} />}
    </>
  );
}

/**
 * Confirms an applied change, with a link to the page that shows the resource at work, if the user has permission for
 * it. Permissions are granted by area, and `session.view` and `session.manage` list the areas that the user may view
 * and change. A page belongs to the area of the same name, except that History belongs to `devices`. The link to
 * `devices` adds a device, so it needs `manage`.
 */
function Applied({ id, kind, session }: { id: string; kind: string; session: SessionInfo }): VNode {
  const [label, view] = describeKind(kind).next ?? [];
  const query = kind === 'product' ? { product: id.slice(kind.length + 1), new: 1 } : {};
  const areas = view === 'devices' ? session.manage : session.view;
  return (
    <p class="notice good" role="status">
      <Text of={`Applied: ${id}.`} />{' '}
      {view !== undefined && areas.some((area) => area === (view === 'history' ? 'devices' : view)) && (
        <a href={linkTo(view, query)}>{label}</a>
      )}
    </p>
  );
}

/** Shows the errors that nodes report for a resource. A valid document can still fail to start. */
function NodeErrors({ id }: { id: string }): VNode {
  // Passing a `revision` of the configuration makes each node list only the resources that are not ready. It also makes
  // each node wait until it has applied that revision, so pass 0, which needs no wait.
  const reports = useApi(address('resources/status', { revision: 0 })).data ?? [];
  const lines = reports.flatMap(({ node, resources }) =>
    resources.flatMap((one) => (one.id === id && one.reason !== undefined ? [`On ${node}: ${one.reason}`] : [])),
  );
  return <Notice tone="warn" text={lines.slice(0, 10).join('\n')} />;
}

/** A button that deletes a resource after confirmation, and then navigates to `next`. */
export function DeleteResource({ id, question, next }: { id: string; question: string; next?: string }): VNode {
  const run = async (): Promise<void> => {
    await post('resources/delete', { ids: [id] });
    if (next !== undefined) location.hash = next;
  };
  return (
    <Action label="Delete" isDangerous question={question} run={run}>
      <DataLosses dryRun={() => post('resources/delete', { ids: [id], dryRun: true })} />
    </Action>
  );
}

/**
 * Lists the latest commits (applied changes) of one resource, or of all resources if `id` is empty. Each commit has a
 * revision number, and an earlier revision can be restored.
 */
export function History({ id, mayChange }: { id: string; mayChange: boolean }): VNode {
  const loaded = useApi(address('resources/history', { filter: id, limit: 20 }), 0);
  return (
    <Card title="History">
      <Show of={loaded}>
        {({ rows }) => (
          <Table
            name="History"
            rows={rows}
            keyOf={({ revision }) => revision}
            columns={[
              ['Revision', ({ revision }) => revision],
              ['Time', ({ atMs }) => timeToText(atMs)],
              ['Command', ({ note }) => note],
              ['Changes', ({ changes }) => changes.map((one) => `${one.action} ${one.id}`).join(', '), 'wide'],
              mayChange && [
                'Actions',
                ({ revision }) =>
                  revision !== rows[0]?.revision && (
                    <Action
                      label="Restore"
                      isDangerous
                      question={`This sets ${id || 'all resources'} back to revision ${revision}.`}
                      run={() => post('resources/rollback', { revision, filter: id || undefined })}
                    >
                      <DataLosses
                        dryRun={() => post('resources/rollback', { revision, filter: id || undefined, dryRun: true })}
                      />
                    </Action>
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
