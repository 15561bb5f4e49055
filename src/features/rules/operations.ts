import { alarmToDevice } from '../../cluster/access/alarm-device.ts';
import { call, stream } from '../../cluster/rpc/contract.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import { toJson } from '../../base/plain-json.ts';
import { follow, nodesOf, requireService } from '../../host/operations/call-nodes.ts';
import { Live, toMessage } from '../../host/operations/live.ts';
import type { OperationRequest } from '../../host/operations/operation-request.ts';
import { boolean, choice, duration, fields } from '../../config/kinds.ts';
import {
  defineCommand,
  defineGroup,
  type GuestCommandRuntime,
  type CommandRuntime,
} from '../../host/commands/command.ts';
import { positiveInteger, flag, optional, required, toggle, unchecked } from '../../host/operations/inputs.ts';
import { defineOperation } from '../../host/operations/operation.ts';
import { eachPage, page } from '../../host/operations/paging.ts';
import { contractOf, defineWire, idempotent, type WireInput } from '../../host/operations/wire.ts';
import type { Startup } from '../../host/startup.ts';
import type { ResourceDifference, ResourceSource } from '../../state/resources/api.ts';
import { apply, beforeInput, commit, diff, toSources } from '../../state/resources/api/resource-changes.ts';
import { type Alarm, type AlarmPage, type AlarmQuery, type AlarmRequest, alarmSeverities } from './api/rule-state.ts';
import type {
  RuleCheck,
  RuleInfo,
  RulePage,
  RulePause,
  RuleReplay,
  DryRunRequest,
  TrialResult,
} from './cluster/rule-results.ts';
import { rulesService as rules } from './cluster/service-name.ts';
import { alarmToLine } from './commands/alarm-lines.ts';
import { activityToLine, infoToLines, replayToLines, rowToLines, stateToLines } from './commands/rule-lines.ts';
import { muteOperations } from './mutes/mute-operations.ts';
import { receiverOperations } from './receivers/receiver-operations.ts';
import type { RuleActivity } from './rule-view.ts';
import { listInScope, toScopedRequest } from './scoped-alarms.ts';
import { unchanged } from '../../host/operations/tenant-call.ts';
import { alarmOfTenant, alarmsOfTenant, findOwnInfo, rulesOfTenant, toClusterRule } from './tenant-calls.ts';
import { pastOperations } from './dry-run/past-operations.ts';

/**
 * The input of a method. A method covers the whole cluster, or with `here` only the node that responds. An unknown rule
 * gives `not-found`.
 */
type ClusterInput<Fields> = Readonly<Fields> & { readonly here?: boolean };
type PauseRequest = { name: string; paused: boolean; discard?: boolean };

const list = defineWire(rules, 'list', call<ClusterInput<{ after?: string; limit?: number }>, RulePage>(idempotent));
const info = defineWire(rules, 'info', call<ClusterInput<{ name: string; key?: string }>, RuleInfo>(idempotent));
const replay = defineWire(rules, 'replay', call<ClusterInput<{ name: string; commands?: boolean }>, RuleReplay>());
const pause = defineWire(rules, 'pause', call<ClusterInput<PauseRequest>, RulePause>(idempotent));
/** The live trace of a rule: at most 200 entries a second from each node. */
const tap = defineWire(rules, 'tap', stream<ClusterInput<{ name: string; summary?: boolean }>, RuleActivity>());

const alarms = {
  name: 'scalebus.alarms',
  version: '1.0.0',
  absent: { code: 'not-found', text: 'no node runs a rule with an alarm; see scalebus rule ls' },
} as const;
const listAlarms = defineWire(alarms, 'list', call<AlarmQuery, AlarmPage>(idempotent));
const acknowledge = defineWire(alarms, 'acknowledge', call<AlarmRequest, Alarm>(idempotent));
const clear = defineWire(alarms, 'clear', call<AlarmRequest, Alarm>());

const view = { right: ['view', 'rules'] } as const;
const manage = { right: ['manage', 'rules'] } as const;
const rule = required('the rule');
const text = required('YAML with one or more rules');
const dryRun = { ...manage, input: fields({ text }), audit: false } as const;
const commandsHelp = 'also replay those that send a command, however old they are';
const note = flag('--note <TEXT>', 'a note that is published with the change');
const edge = flag('--edge <NAME>', 'the edge that has the alarm, if several have one for this key');
const changeAlarm = {
  input: fields({
    rule,
    key: required('the key of the alarm'),
    id: optional('with it the request fails if the key has another alarm by now'),
    edge,
    note,
  }),
  right: ['manage', 'alarms'],
  audit: ['rule', 'key'],
} as const;
const alarmFlags = fields({ by: flag('--by <NAME>', 'who does it (default: the user of this shell)'), edge, note });

/**
 * The rule and alarm operations of the command line, the HTTP API and the built-in services. In each declaration,
 * `right` is the required permission, `wire` the service method, and `tenants` translates the names for a tenant's
 * call. `handleHttp` handles an HTTP request, `relay` calls the service method for a command that uses a login, and
 * `differs` says how the HTTP endpoint differs from the commands.
 */
export const operations = [
  defineGroup('rule', 'try rule files, and inspect and pause running rules'),
  defineOperation({
    ...view,
    summary: 'list the rules with their counters',
    input: fields(page),
    wire: list,
    tenants: rulesOfTenant,
    http: 'GET /api/rules',
    handleHttp: async (input, request) => redactForCaller(await request.invoke(list, input), request),
    relay: async (input, request) => redactForCaller(await request.call(input), request),
    commands: ['rule ls'],
  }),
  defineCommand({
    usage: 'rule ls',
    summary: 'list the rules with their counters and last failures',
    run: async (work) => {
      let count = 0;
      const hasRules = (await work.nodesOf(rules)).length > 0;
      for await (const found of hasRules ? eachPage((after) => work.call(list, { after })) : []) {
        noteMissing(work, found);
        for (const row of found.rules) work.print(row, rowToLines(row));
        count += found.rules.length;
      }
      if (count === 0) work.hint(rules.absent.text);
    },
  }),
  defineOperation({
    ...view,
    summary: 'show a rule, or its state for one key',
    input: fields({ name: rule, key: optional('also what the rule remembers of this key') }),
    wire: info,
    tenants: { input: toClusterRule, output: findOwnInfo },
    http: 'GET /api/rules/info',
    handleHttp: async (input, request) => redactForCaller(await request.invoke(info, input), request),
    relay: async (input, request) => redactForCaller(await request.call(input), request),
    cli: {
      usage: 'rule info <name> [key]',
      show: (work, found, { name, key }) => {
        noteMissing(work, found);
        if (key === undefined) work.print(found, infoToLines(found));
        else if (found.state !== undefined) work.print(found.state, stateToLines(found.state));
        else throw new ClusterError('not-found', `rule ${name} remembers nothing of ${key}`);
      },
    },
    differs: 'the YAML, state and events of the rule need the `manage` permission',
  }),
  defineOperation({
    ...manage,
    summary: 'pause a rule on all nodes, or resume it',
    input: fields({
      name: rule,
      paused: required('false resumes', boolean()),
      discard: optional('when it resumes, delete the events that wait in its backlog', boolean()),
    }),
    wire: pause,
    tenants: { input: toClusterRule, output: unchanged },
    http: 'POST /api/rules/pause',
    audit: ['name', ['paused', 'paused', 'resumed'], ['discard', 'without its backlog', '']],
    commands: ['rule pause', 'rule resume'],
  }),
  defineCommand({
    usage: 'rule pause <name>',
    summary: 'pause a rule: its events wait in its backlog, and its timers are held',
    run: (work, { name }) => pauseRule(work, { name, paused: true }),
  }),
  defineCommand({
    usage: 'rule resume <name>',
    summary: 'resume a paused rule, which catches up with its backlog',
    flags: fields({
      discard: flag('--discard', 'delete the events that wait for the rule, also if it is stuck or full', toggle),
    }),
    run: (work, { name, discard }) => pauseRule(work, { name, paused: false, ...(discard && { discard }) }),
  }),
  defineOperation({
    ...manage,
    summary: 'retry the dead letters of a rule',
    input: fields({ name: rule, commands: optional(commandsHelp, boolean()) }),
    wire: replay,
    tenants: { input: toClusterRule, output: unchanged },
    http: 'POST /api/rules/replay',
    audit: ['name'],
    cli: {
      usage: 'rule replay <name>',
      flags: fields({ commands: flag('--commands', commandsHelp, boolean()) }),
      show: ({ print }, result, { name }) => {
        print(result, replayToLines(result));
        if (result.failed === 0) return;
        throw new ClusterError('remote', `actions have failed again; see scalebus stream read rule.${name}.dead`);
      },
    },
  }),
  defineOperation({
    ...view,
    summary: 'stream what a rule does with each event',
    input: fields({
      name: rule,
      summary: optional('each second one entry for each step and outcome, with their `count`', boolean()),
    }),
    wire: tap,
    tenants: { input: toClusterRule, output: unchanged },
    http: 'GET /api/rules/live',
    events: 'The events `activity`, `left-out` and `failed`',
    handleHttp: followRule,
    relay: (input, { items, caller }) => {
      caller.require('manage', 'rules');
      return items(input);
    },
    commands: ['rule tap'],
    differs: 'needs the `manage` permission',
  }),
  defineCommand({
    usage: 'rule tap <name>',
    summary: 'print what a rule does with each event',
    flags: fields({ countMax: flag('--count <N>', 'stop after N lines', positiveInteger) }),
    run: async (work, { name, countMax }) => {
      const { terminal } = work;
      const { nodes } = await work.call(info, { name });
      terminal.note(`showing what ${name} does on ${nodes.join(', ')}; Ctrl-C ends it`);
      let count = 0;
      try {
        for await (const activity of work.follow(tap, { name })) {
          work.print(activity, activityToLine(activity));
          count += 1;
          if (count === countMax) return;
        }
        terminal.note(`${name} has stopped on these nodes`);
      } catch (error) {
        if (!terminal.signal.aborted) throw error;
      }
    },
  }),
  defineOperation({
    ...dryRun,
    summary: 'validate rule YAML, and return its errors or its flow',
    wire: defineWire(rules, 'check', call<{ readonly text: string }, RuleCheck>(idempotent)),
    http: 'POST /api/rules/check',
    commands: ['rule try'],
  }),
  defineOperation({
    ...dryRun,
    summary: 'run rules on given events, and send nothing',
    input: fields({
      text,
      events: required('a list of { topic, value, atMs }', unchecked<DryRunRequest['events']>()),
      waitMs: optional('time that passes after the last event, such as 10m', duration({ min: 0 })),
      answers: optional('the results of named steps', unchecked<Readonly<Record<string, unknown>>>()),
      devices: optional(
        'labels, settings, wanted and latest, by product/id',
        unchecked<NonNullable<DryRunRequest['devices']>>(),
      ),
    }),
    wire: defineWire(rules, 'try', call<DryRunRequest, TrialResult>(idempotent)),
    http: 'POST /api/rules/try',
    commands: ['rule try'],
  }),
  defineOperation({
    ...dryRun,
    summary: 'show what rule YAML would change',
    http: 'POST /api/rules/diff',
    tenants: 'by-view',
    handleHttp: diffRules,
  }),
  defineOperation({
    ...manage,
    summary: 'write resources of the kind rule',
    input: fields({ text, before: beforeInput }),
    http: 'POST /api/rules/apply',
    tenants: 'by-view',
    recorded: { isCommit: true },
    handleHttp: async (input, request) => {
      await diffRules(input, request);
      return commit(request, apply, toSources(input, request.caller));
    },
  }),
  ...pastOperations,
  defineGroup('alarm', 'list, acknowledge, clear and mute the alarms of rules'),
  defineOperation({
    summary: 'list the active alarms',
    input: fields({
      rule: optional('only this rule'),
      device: optional('only those of this device, as product/id'),
      severity: optional('only those of this severity', choice(alarmSeverities)),
      seen: optional('only those that are acknowledged, or with false the others', boolean()),
      ...page,
    }),
    wire: listAlarms,
    tenants: alarmsOfTenant,
    http: 'GET /api/alarms',
    right: ['view', 'alarms'],
    handleHttp: (query, { node, caller, invoke }) =>
      nodesOf(node.rpc, alarms).length > 0
        ? listInScope(query, caller, (one) => invoke(listAlarms, one))
        : toNoAlarms(node),
    relay: (query, { caller, call: listPage }) => listInScope(query, caller, listPage),
    commands: ['alarm ls'],
    differs: 'also selects by device, severity and `seen`',
  }),
  defineCommand({
    usage: 'alarm ls [rule]',
    summary: 'list the active alarms',
    flags: fields({ ofRule: flag('--rule <NAME>', 'only the alarms of this rule, like the argument') }),
    run: async (work, { rule: named, ofRule }) => {
      if (named !== undefined && (ofRule ?? named) !== named) {
        throw new ClusterError('invalid-options', 'name one rule, either as the argument or with --rule');
      }
      const query = withoutUndefined({ rule: named ?? ofRule });
      let isPartial = false;
      for await (const found of eachPage((after) => readAlarms(work, { ...query, after, limit: 1000 }))) {
        const { readDisplayNames } = await import('../devices/api/read-display-names.ts');
        const names = await readDisplayNames(work, work.json ? [] : found.alarms.map(alarmToDevice));
        for (const alarm of found.alarms) work.print(alarm, alarmToLine(alarm, names.get(alarmToDevice(alarm))));
        if (found.total === 0) work.hint(found.partial ? 'no active alarm was found' : 'no alarm is active');
        isPartial ||= found.partial;
      }
      if (isPartial) work.terminal.note('partial: a node has failed or cannot be reached, so alarms may be missing');
    },
  }),
  defineOperation({
    ...changeAlarm,
    summary: 'acknowledge an alarm, which stops its reminders and escalations',
    wire: acknowledge,
    tenants: alarmOfTenant,
    handleHttp: (input, request) => changeInScope(acknowledge, input, request),
    relay: (input, request) => changeInScope(acknowledge, input, request),
    http: 'POST /api/alarms/acknowledge',
    cli: { usage: 'alarm ack <rule> <key>', flags: alarmFlags, send: withUser, lines: (alarm) => alarmToLine(alarm) },
  }),
  defineOperation({
    ...changeAlarm,
    summary: 'clear an alarm manually',
    wire: clear,
    tenants: alarmOfTenant,
    handleHttp: (input, request) => changeInScope(clear, input, request),
    relay: (input, request) => changeInScope(clear, input, request),
    http: 'POST /api/alarms/clear',
    cli: { usage: 'alarm clear <rule> <key>', flags: alarmFlags, send: withUser, lines: (alarm) => alarmToLine(alarm) },
  }),
  ...muteOperations,
  ...receiverOperations,
];

/** The service of every node that has rules or a registry. */
export const ruleContract = contractOf(rules, operations);

/** The service of every node that runs a stateful rule, or has an edge that does. Each instance responds for the whole cluster. */
export const alarmsContract = contractOf(alarms, operations);

async function changeInScope(
  wire: typeof acknowledge | typeof clear,
  input: AlarmRequest,
  { invoke, caller }: OperationRequest,
): Promise<Alarm> {
  const request = await toScopedRequest(input, caller, (query) => invoke(listAlarms, query));
  return invoke(wire, { ...request, by: caller.name });
}

/**
 * The alarm list when no node runs a stateful rule. It is partial if a node is lost or this node is still starting,
 * because that node may have such rules.
 */
function toNoAlarms({
  cluster,
  startup,
}: OperationRequest['node'] & { readonly startup?: Pick<Startup, 'parts'> }): AlarmPage {
  const isStarting = startup?.parts().some(({ state }) => state === 'starting') === true;
  return { alarms: [], total: 0, partial: isStarting || (cluster?.partition.lostCount ?? 0) > 0 };
}

function redactForCaller<Result>(result: Result, { caller }: OperationRequest): Result {
  return caller.allows('manage', 'rules') ? result : JSON.parse(toJson(result), hideDetails);
}

/** The kinds of flow boxes whose text any viewer may see. */
const visibleKinds: ReadonlySet<unknown> = new Set(['from', 'where', 'key', 'everyMs', 'window', 'alarm', 'to']);

/**
 * A `JSON.parse` reviver that hides details from callers without `manage`. The source of a rule and its actions may
 * contain passwords, and its state and last event contain event values.
 */
function hideDetails(this: unknown, field: string, value: unknown): unknown {
  if (field === 'event' || field === 'state') return undefined;
  return field === 'text' && !visibleKinds.has(readField(this, 'kind')) ? '' : value;
}

/**
 * Computes the changes of a rule document. The permission for rules must not give access to other resources, such as
 * accounts.
 */
async function diffRules(
  input: Pick<ResourceSource, 'text' | 'before'>,
  { invoke, caller }: OperationRequest,
): Promise<readonly ResourceDifference[]> {
  const changes = await invoke(diff, toSources(input, caller));
  const ids = [...changes.map(({ id }) => id), ...Object.keys(input.before ?? {})];
  if (ids.some((id) => !id.startsWith('rule/'))) caller.require('manage', 'resources');
  return changes;
}

function followRule(input: WireInput<typeof tap>, { node, caller }: OperationRequest): Live<RuleActivity> {
  caller.require('manage', 'rules');
  requireService(node.rpc, rules);
  return new Live(async (send, cancel) => {
    let droppedCount = 0;
    for await (const activity of follow(node.rpc, tap, input, { cancel })) {
      // Check for each entry, because the permission may be revoked while the stream is open.
      caller.require('manage', 'rules');
      // `send` returns false while the client is too slow. The dropped entries are counted, and reported as `left-out`.
      if (droppedCount > 0 && send(toMessage('left-out', { count: droppedCount }))) droppedCount = 0;
      if (!send(toMessage('activity', activity))) droppedCount += 1;
    }
  });
}

async function pauseRule({ call: callService, print }: GuestCommandRuntime, request: PauseRequest): Promise<void> {
  const { name, paused } = request;
  const result = await callService(pause, request);
  const { nodes, missing, discarded = 'an unknown number' } = result;
  const deleted = request.discard === true ? `; waiting events deleted: ${discarded}` : '';
  print({ name, paused, ...result }, `${name} ${paused ? 'is paused' : 'runs'} on ${nodes.join(', ')}${deleted}`);
  if (missing.length > 0) {
    throw new ClusterError('unavailable', `${missing.join(', ')} did not respond; repeat the command`);
  }
}

/** `missing` lists the nodes that did not respond. */
function noteMissing({ terminal }: CommandRuntime, { missing }: Pick<RulePage, 'missing'>): void {
  if (missing.length > 0) terminal.note(`${missing.join(', ')} did not answer, so rules and counts may be missing`);
}

/**
 * Reads a page of alarms. After a node fails, its alarms would seem to be gone, so this retries until they have a new
 * owner or the timeout expires.
 */
async function readAlarms(work: GuestCommandRuntime, query: AlarmQuery): Promise<AlarmPage> {
  const deadline = AbortSignal.timeout(work.timeoutMs);
  for (;;) {
    const found = await work.call(listAlarms, query);
    if (found.moving === undefined || deadline.aborted) return found;
    await work.pause(250);
  }
}

function withUser(input: AlarmRequest, { findUser }: CommandRuntime): AlarmRequest {
  return { by: findUser(), ...input };
}
