/**
 * Declares the commands and HTTP routes for resources, the YAML documents that the cluster runs: `apply`, `diff`,
 * `get`, `rollback`, `status` and others.
 *
 * In each operation, `wire` describes the RPC method that does the work on a node, and `right` is the required
 * permission (`members`: only other nodes may call it). `handleHttp` handles the HTTP request, `relay` passes on the
 * call of a command that uses a login instead of the cluster key, and `tenants` translates a tenant's call.
 * `audit` and `recorded` say what the audit log gets, and `differs` how the route differs from the listed `commands`.
 */
import { call } from '../../cluster/rpc/contract.ts';
import { ClusterError, readField, withoutCode } from '../../base/errors.ts';
import { escapeControls } from '../../base/log-text.ts';
import { checkInteger, withoutUndefined } from '../../base/option-checks.ts';
import { count, fields, having, list } from '../../config/kinds.ts';
import { type CommandRuntime, defineCommand, type GuestCommandRuntime } from '../../host/commands/command.ts';
import { isForOperator, listNames } from '../../host/node-health.ts';
import {
  anyText,
  flag,
  names,
  optional,
  repeated,
  required,
  toggle,
  nonNegativeInteger,
} from '../../host/operations/inputs.ts';
import { defineOperation } from '../../host/operations/operation.ts';
import { limit, page, takeRows } from '../../host/operations/paging.ts';
import { contractOf, defineWire, idempotent } from '../../host/operations/wire.ts';
import type { ConnectionTest } from '../../host/resource-kind.ts';
import type { NodeReport, ResourceCommit, ResourceInfo, ResourceRevision, ResourceSource } from './api.ts';
import {
  apply,
  beforeInput,
  commit,
  type Confirmable,
  type Deletion,
  diff,
  get,
  readCommitOptions,
  resourceService as service,
  test,
  toDeletion,
  toIds,
  toSources,
} from './api/resource-changes.ts';
import { type DocumentError, isDocumentError } from './api/open-document.ts';
import { fetchReports } from './commands/fetch-reports.ts';
import { mergeFullQueues } from './commands/merge-full-queues.ts';
import { differenceToLines, resourceToLine, revisionToLine } from './commands/resource-lines.ts';
import { readSources, combineErrors } from './read-sources.ts';
import type { Verdict } from './resource-checker.ts';
import { kindOf, type StoredResource, tenantOf } from './stored-resource.ts';
import { applyOfTenant, deleteOfTenant, diffOfTenant, getOfTenant, statusOfTenant } from './tenant-calls.ts';
import { type ReportQuery, showCommit, showReports, status, waitFlag as wait } from './commands/show-commit.ts';
import { reportOperations } from './tenants/report-operations.ts';
import { tenantOperations } from './tenants/tenant-operations.ts';
import { tenantWires } from './tenants/tenant-wires.ts';
import { confirmLosses } from './commands/confirm-losses.ts';

type Files = { readonly files: readonly string[] };
type ResourceArguments = { readonly resource?: string; readonly name?: string };
type Filter = { readonly filter?: string };
type Rollback = Confirmable<Filter & { readonly revision?: number }>;

const history = defineWire(service, 'history', call<Filter, readonly ResourceRevision[]>(idempotent));
const rollback = defineWire(service, 'rollback', call<Rollback, ResourceCommit>());
const remove = defineWire(service, 'delete', call<Deletion, ResourceCommit>());

/** The methods that other commands call to list resources or wait for them. */
export const resourceWires = { get, status };

const statusSummary = 'show the revision of each node, and what is starting or has failed';
const viewAccess = { right: ['view', 'resources'] } as const;
const manageAccess = { right: ['manage', 'resources'], recorded: { isCommit: true } } as const;
const filter = optional('kind, or kind/name');
const documents = fields({ text: required('YAML with one or more documents') });
const fileFlagHelp = ['-f, --file <PATH>', 'YAML file or directory; can be repeated'] as const;
const files = flag(...fileFlagHelp, having(list(anyText), { required: true }));
const commitFlags = {
  yes: flag(
    '--yes',
    'confirm a change that deletes stored data, or after which no account can manage the resources',
    toggle,
  ),
  dryRun: flag('--dry-run', 'show the changes and the stored data that they delete, and commit nothing', toggle),
  purge: flag('--purge', 'delete that data immediately, instead of keeping it for a day for a rollback', toggle),
};

/** The operations on resources, for the command line, the HTTP API and other nodes. */
export const operations = [
  defineOperation({
    ...manageAccess,
    summary: 'write documents to the cluster as one commit',
    input: fields({ ...documents.shape, before: beforeInput, ...commitFlags }),
    wire: apply,
    tenants: applyOfTenant,
    http: 'POST /api/resources/apply',
    handleHttp: (input, request) => commit(request, apply, toSources(input, request.caller), input.yes),
    relay: (sources, request) => {
      // Prefix the file names with the user, because the history shows them.
      const named = sanitizeSources(sources, `(${request.caller.name}) `);
      return commit(request, apply, named, sources.some(isConfirmed));
    },
    cli: {
      usage: 'apply',
      flags: fields({ files, wait, ...commitFlags }),
      send: async (input, work) => {
        const sources = await readFiles(input, work);
        await warnOfBreaks(work, sources);
        return confirmLosses<readonly Confirmable<ResourceSource>[]>(
          work,
          (request) => work.call(apply, request),
          input,
          (options) => Array.from(sources, (one) => ({ ...one, ...options, yes: input.yes })),
        );
      },
      show: showCommit,
    },
    commands: ['account add'],
    differs: 'accepts only YAML, without attached files or code',
  }),
  defineOperation({
    summary: 'check documents and show what apply would change',
    input: documents,
    wire: diff,
    tenants: diffOfTenant,
    toMethodInput: toSources,
    relay: (sources, request) => request.call(sanitizeSources(sources)),
    http: 'POST /api/resources/diff',
    right: ['manage', 'resources'],
    audit: false,
    cli: { usage: 'diff', flags: fields({ files }), send: readFiles, lines: differenceToLines },
  }),
  defineOperation({
    summary: 'list the errors in documents with their positions, for an editor',
    input: documents,
    tenants: 'by-view',
    http: 'POST /api/resources/check',
    right: ['manage', 'resources'],
    audit: false,
    handleHttp: (input, { invoke, caller }) =>
      invoke(diff, toSources(input, caller)).then((): readonly DocumentError[] => [], toDocumentErrors),
  }),
  defineOperation({
    summary: 'connect to each server of the bridges among documents, and write nothing',
    input: documents,
    wire: test,
    http: 'POST /api/resources/test',
    // Needs `manage`, because a test sends secrets to the servers that the documents name, as `apply` does.
    right: ['manage', 'resources'],
    handleHttp: (input, { invoke, caller }) => invoke(test, toSources(input, caller), { timeoutMs: 30_000 }),
    relay: (sources, request) => request.call(sanitizeSources(sources)),
    commands: ['bridge test'],
  }),
  defineOperation({
    ...viewAccess,
    summary: 'list the resources, without keys and passwords',
    input: fields({ filter, ...page }),
    wire: get,
    tenants: getOfTenant,
    http: 'GET /api/resources',
    handleHttp: async ({ after = '', limit: rowsMax, ...query }, { invoke }) => {
      const remaining = (await invoke(get, query)).filter(({ id }) => id > after);
      return takeRows(
        remaining.toSorted((left, right) => (left.id < right.id ? -1 : 1)),
        rowsMax,
      );
    },
    cli: {
      usage: 'get [resource] [name]',
      summary: 'list the resources: all, KIND or KIND/NAME',
      flags: fields({ yaml: flag('--yaml', 'print the documents', toggle) }),
      send: toFilter,
      show: showResources,
    },
  }),
  defineOperation({
    ...viewAccess,
    summary: 'list the commits, the newest first',
    input: fields({ filter, limit }),
    wire: history,
    http: 'GET /api/resources/history',
    handleHttp: async ({ limit: rowsMax, ...query }, { invoke }) =>
      takeRows((await invoke(history, query)).toReversed(), rowsMax),
    cli: {
      usage: 'history [resource] [name]',
      summary: 'list the commits: all, of KIND or of KIND/NAME',
      send: toFilter,
      lines: revisionToLine,
    },
  }),
  defineOperation({
    ...manageAccess,
    summary: 'restore the resources of a revision',
    input: fields({
      filter,
      revision: optional('the one before the last change by default', nonNegativeInteger),
      ...commitFlags,
    }),
    wire: rollback,
    http: 'POST /api/resources/rollback',
    audit: ['filter'],
    handleHttp: (input, request) => commit(request, rollback, input, input.yes),
    relay: (input, request) => commit(request, rollback, input, isConfirmed(input)),
    cli: {
      usage: 'rollback [resource] [name]',
      summary: 'undo the last change: of all, of KIND or of KIND/NAME',
      flags: fields({
        revision: flag(
          '--to <REVISION>',
          'restore this revision',
          count({ min: 0, expected: 'a revision of the history' }),
        ),
        wait,
        ...commitFlags,
      }),
      send: (input, work) =>
        confirmLosses<Rollback>(
          work,
          (request) => work.call(rollback, request),
          input,
          (options) => withoutUndefined({ ...toFilter(input), ...options, revision: input.revision, yes: input.yes }),
        ),
      show: showCommit,
    },
  }),
  defineOperation({
    ...manageAccess,
    summary: 'delete resources',
    input: fields({ ids: required('each as kind/name', names), ...commitFlags }),
    wire: remove,
    tenants: deleteOfTenant,
    http: 'POST /api/resources/delete',
    audit: ['ids'],
    recorded: { isCommit: true, isBare: true },
    handleHttp: (input, request) => commit(request, remove, toDeletion(input.ids, input), input.yes),
    relay: (deletion, request) => commit(request, remove, toDeletion(toIds(deletion), deletion), isConfirmed(deletion)),
    cli: {
      usage: 'delete [resource...]',
      summary: 'delete resources: KIND/NAME, or those of a file',
      flags: fields({ files: flag(...fileFlagHelp, repeated), wait, ...commitFlags }),
      send: async (input, work) => {
        const ids = await findIds(input, work);
        return confirmLosses<Deletion>(
          work,
          (request) => work.call(remove, request),
          input,
          // Only a console reads `yes`, so add it only with a login.
          (options) => (input.yes && work.usesLogin() ? { ids, ...options, yes: true } : toDeletion(ids, options)),
        );
      },
      show: showCommit,
    },
  }),
  defineOperation({
    ...viewAccess,
    summary: statusSummary,
    input: fields({
      revision: optional('waits for this revision, and lists only resources that are not ready', nonNegativeInteger),
    }),
    wire: status,
    tenants: statusOfTenant,
    relay: ({ revision, waitMs = 0 }, request) => {
      checkInteger('waitMs', waitMs, 0, 86_400_000);
      // Only managers may wait, because the nodes keep waiting even after the caller has gone.
      const mayWait = request.caller.allows('manage', 'resources');
      return request.call(withoutUndefined({ revision, waitMs: mayWait ? waitMs : 0 }));
    },
    http: 'GET /api/resources/status',
    commands: ['status'],
  }),
  defineCommand({
    usage: 'status',
    summary: statusSummary,
    flags: fields({
      check: flag('--check', 'fail also if a node has a warning, or a resource cannot do its work', toggle),
    }),
    run: async (work, { check }) => {
      const reports = await fetchReports(work);
      showReports(work, reports, 'not all nodes are ready');
      if (check) checkHealth(reports);
    },
  }),
  defineOperation({
    summary: 'tell another node what this one has applied',
    right: 'members',
    wire: defineWire(service, 'report', call<ReportQuery, NodeReport>(idempotent)),
  }),
  defineOperation({
    summary: 'tell another node whether this one could run these resources',
    right: 'members',
    wire: defineWire(service, 'check', call<readonly StoredResource[], readonly Verdict[]>(idempotent)),
  }),
  defineOperation({
    summary: 'tell another node whether this one reaches the servers of a resource',
    right: 'members',
    wire: defineWire(service, 'testHere', call<StoredResource, readonly ConnectionTest[]>()),
  }),
  ...tenantOperations,
  ...reportOperations,
  defineOperation({
    summary: 'tell another node what this one has of some tenants',
    right: 'members',
    wire: tenantWires.search,
  }),
];

/** The contract of the service on each node that runs resources. */
export const resourceContract = contractOf(service, operations);

function isConfirmed(input: unknown): boolean {
  return readField(input, 'yes') === true;
}

/**
 * Copies only the fields that a relayed request may set, and prefixes each file name. Attached files pass unchecked,
 * because a node runs one as code only if it was signed with the code key.
 */
function sanitizeSources(sources: readonly ResourceSource[], namePrefix = ''): readonly ResourceSource[] {
  const options = readCommitOptions(sources);
  return sources.map(({ file, text, files: attached, before }) =>
    withoutUndefined({ file: namePrefix + file, text, files: attached, before, ...options }),
  );
}

/** Converts a validation error to the result of a check. Any other error is rethrown. */
function toDocumentErrors(error: unknown): readonly DocumentError[] {
  const { code, details, message } = ClusterError.from(error, 'internal');
  if (code !== 'invalid-options' && code !== 'too-large') throw error;
  const errors = Array.isArray(details) ? details.filter(isDocumentError) : [];
  if (errors.length === 0) return [{ line: 1, column: 1, message: withoutCode(message) }];
  return errors.slice(0, 100).map((documentError) => ({
    line: documentError.line,
    column: documentError.column,
    message: documentError.message,
  }));
}

async function readFiles(
  input: Files,
  { readEnv: variable, terminal }: CommandRuntime,
): Promise<readonly ResourceSource[]> {
  const [{ readResourceFiles }, { findYamlWarnings }] = await Promise.all([
    import('./api/resource-files.ts'),
    import('../../config/yaml-warnings.ts'),
  ]);
  const sources = await readResourceFiles(input.files, variable('SCALEBUS_CODE_KEY'));
  for (const warning of sources.flatMap(findYamlWarnings)) terminal.note(warning);
  return sources;
}

/** Warns before the commit about the rules that a changed product breaks. Only products can break other resources. */
async function warnOfBreaks(
  { call: callMethod, terminal }: GuestCommandRuntime,
  sources: readonly ResourceSource[],
): Promise<void> {
  if (!sources.some(({ text }) => /\bkind\W+product\b/i.test(text))) return;
  // Ignore a failure: `apply` runs into the same error, and reports it.
  const [result] = await Promise.allSettled([callMethod(diff, sources)]);
  for (const { id, breaks = [] } of result.status === 'fulfilled' ? result.value : []) {
    for (const text of breaks) terminal.note(escapeControls(`warning: ${id} is about to break ${text}`));
  }
}

function toFilter({ resource, name }: ResourceArguments): Filter {
  if (resource === undefined) return {};
  if (!/^\d+$/.test(resource)) return { filter: name === undefined ? resource : `${resource}/${name}` };
  throw new ClusterError(
    'invalid-options',
    `${resource} is not a kind; to restore a revision, use rollback --to ${resource}`,
  );
}

async function findIds(
  input: Files & { readonly resource: readonly string[] },
  work: CommandRuntime,
): Promise<readonly string[]> {
  const { drafts, faults } = await readSources(await readFiles(input, work), () => '');
  if (faults.length > 0) throw combineErrors(faults);
  // The arguments are either `KIND/NAME ...` or `KIND NAME ...`.
  const [kind = '', ...others] = input.resource;
  const namedIds = kind.includes('/') || others.length === 0 ? input.resource : others.map((name) => `${kind}/${name}`);
  if (namedIds.length + drafts.size === 0) throw new ClusterError('invalid-options', 'give KIND/NAME or --file PATH');
  return [...namedIds, ...drafts.keys()];
}

function showResources(
  { print }: CommandRuntime,
  found: readonly ResourceInfo[],
  input: ResourceArguments & { readonly yaml: boolean },
): void {
  const { filter: id = '' } = toFilter(input);
  const isSingleResource = id.includes('/');
  if (isSingleResource && found.length === 0) throw new ClusterError('not-found', `there is no resource ${id}`);
  const width = found.reduce((max, one) => Math.max(max, one.id.length), 0);
  for (const one of found) {
    print(one, input.yaml || isSingleResource ? ['---', one.text.replace(/\n$/, '')] : resourceToLine(one, width));
  }
}

/**
 * Throws if a node has a warning or a failed resource. Single points of failure do not count, because they follow from
 * the setup and nothing has failed.
 */
export function checkHealth(reports: readonly NodeReport[]): void {
  const subjects = mergeFullQueues(reports).flatMap(({ concerns = [], resources }) => {
    const warnings = concerns.filter(isForOperator).map(({ subject }) => subject);
    return warnings.concat(resources.filter(needsAttention).map(({ id }) => id));
  });
  if (subjects.length === 0) return;
  const listed = listNames([...new Set(subjects)]);
  throw new ClusterError('remote', `the cluster needs attention: ${listed} (the status has the details)`);
}

/**
 * Whether a resource has a failure for the operator to fix. Errors in a tenant's running rules are that tenant's
 * responsibility.
 */
export function needsAttention({ id, state, running }: NodeReport['resources'][number]): boolean {
  return state === 'failed' && !(running === true && kindOf(id) === 'rule' && tenantOf(id) !== undefined);
}
