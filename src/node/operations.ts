/**
 * The operations and commands that every node has, whatever its features. A command (`defineCommand`) is a subcommand
 * of the command line. It reaches a node through `guest`, a client that does not join the cluster. An operation
 * (`defineOperation`) is a request that the console serves:
 *
 * - `http` is its endpoint, and `answer` handles that HTTP request. `events` describes a response of server-sent
 *   events.
 * - `right` is the permission that it needs.
 * - `wire` is the built-in RPC method that it calls. `relay` calls that method for a command that is logged in to a
 *   console.
 * - `tenants` translates its input and output for the accounts of a tenant.
 * - `audit` lists the input fields that the audit log records, and `recorded` has further settings for that log.
 * - `commands` names the equivalent commands, and `differs` says how the endpoint differs from them.
 */
import { limitPatterns, weighPatterns } from '../cluster/access/pattern-size.ts';
import type { BusEvent } from '../cluster/bus/api.ts';
import type { ServiceInstance } from '../cluster/rpc/api.ts';
import { call } from '../cluster/rpc/contract.ts';
import { data, duration, fields, number } from '../config/kinds.ts';
import { read } from '../config/read.ts';
import { toJson } from '../base/plain-json.ts';
import { ClusterError } from '../base/errors.ts';
import { normalizeTopic, parsePattern } from '../base/topic.ts';
import { defineCommand, defineGroup, type CommandRuntime } from '../host/commands/command.ts';
import { eventToLine, receiptToLine } from '../host/commands/event-line.ts';
import type { NodeStats } from '../host/commands/guest-node.ts';
import { withVersions } from '../host/node-version.ts';
import { callEachNode, follow } from '../host/operations/call-nodes.ts';
import {
  positiveInteger,
  flag,
  names,
  optional,
  pairs,
  required,
  toggle,
  unchecked,
} from '../host/operations/inputs.ts';
import { itemEvents, liveItems } from '../host/operations/live.ts';
import { defineOperation } from '../host/operations/operation.ts';
import { countRows, limit } from '../host/operations/paging.ts';
import { defineWire, wiresOf } from '../host/operations/wire.ts';
import { explanationToLines } from './commands/explain-lines.ts';
import { membersToLines } from './commands/members-table.ts';
import { printLogLevels } from './commands/log-levels.ts';
import { recordEvents } from './commands/record-events.ts';
import { type GuestMessage, servedContract } from './guests/guest-contract.ts';
import type { NodeSummary, SummaryQuery } from './summary/api.ts';
import { explainReceivers } from './summary/explain-receivers.ts';
import {
  isSystemService,
  addRetainerHeader,
  addUserHeader,
  withoutSystemHeaders,
} from '../cluster/access/system-names.ts';
import type { OperationRequest, PermissionHolder } from '../host/operations/operation-request.ts';
import { unchanged } from '../host/operations/tenant-call.ts';
import { instancesOfTenant, publishOfTenant, requestOfTenant, subscribeOfTenant } from './tenant-calls.ts';
import { levelChangeFields, levelDuration, levelQueryFields, requestedLevel } from './telemetry/log-level-fields.ts';
import { withTrace } from '../host/operations/trace-headers.ts';

/** The result of `stats` when a summary is requested. */
export type SummaryStats = Omit<NodeStats, 'topics'> & Pick<NodeSummary, 'topics' | 'totals'>;

/** The methods that every node has. */
export const nodeWires = {
  ...wiresOf(servedContract),
  stats: defineWire(servedContract, 'stats', call<Partial<SummaryQuery>, SummaryStats>()),
};

const needsViewCluster = { right: ['view', 'cluster'] } as const;
const atNode = fields({ node: optional('the node that is asked; this one by default') });
const topic = required('a topic without wildcards');
const aboutTopic = fields({ topic, node: optional('the node that would publish it; this one by default') });
const event = { topic, value: optional('any value', data()) };
const request = fields({
  ...event,
  timeoutMs: optional('time until it fails; 10s by default', duration({ min: 0 })),
});
const countMax = flag('--count <N>', 'stop after N events', positiveInteger);
const sampleFraction = number({
  min: Number.MIN_VALUE,
  max: 1,
  defaultValue: 1,
  expected: 'a number above 0, up to 1',
});

/** The operations and commands for members, services and the bus. */
export const operations = [
  defineOperation({
    summary: 'tell a command which node it is connected to',
    wire: nodeWires.host,
    tenants: { input: unchanged, output: unchanged },
    right: 'every-login',
    relay: async (input, { call: send }) => {
      const { name, epoch, status, self } = await send(input);
      return { name, epoch, status, self, address: '' };
    },
  }),
  defineOperation({
    summary: 'tell a command where a service runs',
    input: fields({ service: optional('the service') }),
    wire: nodeWires.instances,
    tenants: instancesOfTenant,
    // Every command must be able to find its built-in service, so that needs no permission.
    right: ({ service = '' }, caller) => (isSystemService(service) ? undefined : caller.require('view', 'cluster')),
  }),
  defineOperation({
    summary: 'stream the events of some patterns to a command',
    input: fields({ patterns: required('patterns of topics', names) }),
    wire: nodeWires.subscribe,
    tenants: subscribeOfTenant,
    right: ({ patterns }, { principal }) => {
      limitPatterns(patterns);
      for (const pattern of patterns) principal.requirePattern(pattern);
    },
    relay: (interest, relayed) => {
      if (interest.group !== undefined) requireGroupPermission(interest.patterns, relayed.caller);
      return filterPermitted(() => relayed.items(interest), interest.patterns, relayed);
    },
  }),
  defineOperation({
    summary: 'stream a sample of the events of a pattern to a command',
    input: fields({ pattern: required('a pattern of topics'), sample: optional('the share', sampleFraction) }),
    wire: nodeWires.tap,
    right: ({ pattern }, { principal }) => principal.requirePattern(pattern),
    relay: (tap, relayed) => filterPermitted(() => relayed.items(tap), [tap.pattern], relayed),
  }),
  defineCommand({
    usage: 'sub <pattern...>',
    summary: 'subscribe to topics and print their events',
    flags: fields({
      countMax,
      group: flag('--group <NAME>', 'share the events with the other subscribers of this group'),
      record: flag('--record <FILE>', 'also add the events to this file, for a replay by "rule try"'),
    }),
    run: (runtime, { pattern, countMax: max, record, ...options }) => {
      const { guest, terminal } = runtime;
      const events = guest.subscribe(pattern, { ...options, signal: terminal.signal });
      terminal.note(`subscribing at ${guest.host.name} to ${pattern.join(', ')}; Ctrl-C ends it`);
      return printEvents(runtime, record === undefined ? events : recordEvents(events, record, terminal.clock), max);
    },
  }),
  defineCommand({
    usage: 'tap <pattern>',
    summary: 'print a sample of the events that are published anywhere in the cluster',
    flags: fields({
      countMax,
      sample: flag('--sample <SHARE>', 'fraction of the events to print, above 0 and at most 1', sampleFraction),
    }),
    run: (runtime, { pattern, countMax: max, sample }) => {
      const { guest, terminal } = runtime;
      const events = guest.tap(pattern, { sample, signal: terminal.signal });
      const part = sample === 1 ? '' : `${sample * 100} % of `;
      terminal.note(`showing ${part}the events of ${pattern} at ${guest.host.name}; Ctrl-C ends it`);
      return printEvents(runtime, events, max);
    },
  }),
  defineOperation({
    summary: 'publish an event and report who receives it',
    input: fields({
      ...event,
      headers: optional('string headers that are sent with it', unchecked<Readonly<Record<string, string>>>()),
      key: optional('events of one key stay in order'),
    }),
    wire: nodeWires.publish,
    tenants: publishOfTenant,
    relay: (message, { call: send, caller }) => send(prepareEvent(message, caller)),
    http: 'POST /api/publish',
    audit: ['topic'],
    recorded: { isFrequent: true },
    right: (input, caller) => caller.require('publish', normalizeTopic(input.topic)),
    handleHttp: (message, { node, caller, trace }) => {
      const { topic: name, value, ...options } = prepareEvent(withTrace(message, trace), caller);
      return node.bus.publish(name, value, options);
    },
    commands: ['pub'],
  }),
  defineCommand({
    usage: 'pub <topic> [value]',
    summary: 'publish a value (JSON or a string)',
    flags: fields({ headers: flag('--header <NAME=VALUE>', 'header of the event; can be repeated', pairs('header')) }),
    run: async ({ guest, print, toValue }, input) => {
      const receipt = await guest.publish(input.topic, toValue(input.value), { headers: input.headers });
      print(receipt, receiptToLine(receipt));
    },
  }),
  defineOperation({
    summary: 'send a request and return the first response',
    input: request,
    wire: nodeWires.request,
    tenants: requestOfTenant,
    relay: (message, { call: send, caller }) => send(prepareRequest(message, caller)),
    http: 'POST /api/request',
    audit: ['topic'],
    recorded: { isFrequent: true },
    right: requireRequestPermission,
    handleHttp: (input, { node, invoke, caller, trace }) =>
      invoke(nodeWires.request, prepareRequest(withTrace(input, trace), caller), {
        node: node.name,
        timeoutMs: (input.timeoutMs ?? 10_000) + 1000,
      }),
    commands: ['request'],
  }),
  defineOperation({
    summary: 'send a request and return every response',
    input: request,
    wire: nodeWires.requestMany,
    tenants: requestOfTenant,
    relay: (message, { items, caller }) => items(prepareRequest(message, caller)),
    http: 'POST /api/request-all',
    events: itemEvents,
    audit: ['topic'],
    recorded: { isFrequent: true },
    right: requireRequestPermission,
    handleHttp: (input, { node, clock, caller, trace }) =>
      liveItems(clock, (cancel) =>
        follow(node.rpc, nodeWires.requestMany, prepareRequest(withTrace(input, trace), caller), {
          node: node.name,
          cancel,
        }),
      ),
    commands: ['request'],
  }),
  defineCommand({
    usage: 'request <topic> [value]',
    summary: 'send a request to a topic and print the response',
    flags: fields({ all: flag('--all', 'print every response until the timeout', toggle) }),
    run: async (runtime, input) => {
      const { guest, timeoutMs } = runtime;
      const invocation = [input.topic, runtime.toValue(input.value), { timeoutMs }] as const;
      await printEvents(runtime, input.all ? guest.requestMany(...invocation) : [await guest.request(...invocation)]);
    },
  }),
  defineCommand({
    usage: 'call <service> <method> [input]',
    summary: 'call a method of a service',
    flags: fields({
      node: flag('--at <NODE>', 'node to call'),
      stream: flag('--stream', 'print each item of a stream', toggle),
    }),
    run: async ({ guest, terminal, timeoutMs, toValue }, { service, method, input, stream, ...at }) => {
      const invocation = [service, method, toValue(input), { timeoutMs, ...at }] as const;
      for await (const item of stream ? guest.invokeStream(...invocation) : [await guest.invoke(...invocation)]) {
        terminal.line(toJson(item));
        if (terminal.signal.aborted) return;
      }
    },
  }),
  defineOperation({
    ...needsViewCluster,
    summary: 'list the members of the cluster, as one node sees them',
    input: atNode,
    wire: nodeWires.members,
    http: 'GET /api/members',
    handleHttp: async (input, { node, invoke }) => {
      const members = await invoke(nodeWires.members, undefined, { node: input.node ?? node.name });
      return withVersions(members, node.rpc.instances(servedContract.name));
    },
    commands: ['members'],
  }),
  defineCommand({
    usage: 'members',
    summary: 'list the members of the cluster with their versions and tags',
    flags: fields({ all: flag('--all', 'include host details', toggle) }),
    run: async ({ guest, terminal, json }, { all }) => {
      const members = withVersions(await guest.members(), await guest.instances(servedContract.name));
      for (const line of json ? members.map((one) => toJson(one)) : membersToLines(members, all)) terminal.line(line);
    },
  }),
  defineOperation({
    ...needsViewCluster,
    summary: 'list the services of the cluster, with their nodes and methods',
    http: 'GET /api/services',
    handleHttp: (_input, { node }) => node.rpc.instances(),
    commands: ['services'],
  }),
  defineCommand({
    usage: 'services',
    summary: 'list the services and where they run',
    flags: fields({ all: flag('--all', 'include the built-in service of each node', toggle) }),
    run: async ({ guest, json, print, hint }, { all }) => {
      const instances = await guest.instances();
      const applicationInstances = instances.filter((instance) => !isBuiltIn(instance));
      // JSON output includes the built-in services, as it always has, because programs may depend on that.
      for (const one of json || all
        ? [...applicationInstances, ...instances.filter(isBuiltIn)]
        : applicationInstances) {
        print(one, instanceToLine(one));
      }
      if (!all && applicationInstances.length === 0) {
        hint('no program serves anything yet; --all shows built-in services');
      }
    },
  }),
  defineOperation({
    ...needsViewCluster,
    summary: 'show where one node would send an event on a topic',
    input: aboutTopic,
    wire: nodeWires.explain,
    http: 'GET /api/explain',
    handleHttp: (input, { node, invoke }) => invoke(nodeWires.explain, input, { node: input.node ?? node.name }),
    commands: ['explain'],
  }),
  defineOperation({
    ...needsViewCluster,
    summary: 'list the subscriptions of all nodes that would get an event, and why similar ones would not',
    input: aboutTopic,
    http: 'GET /api/receivers',
    handleHttp: (input, { node, options }) => explainReceivers(node, input.topic, input.node ?? node.name, options()),
  }),
  defineCommand({
    usage: 'explain <topic>',
    summary: 'show who gets an event on this topic, and why',
    run: async ({ guest, print }, input) => {
      const explained = await guest.explain(input.topic);
      print(explained, explanationToLines(explained));
    },
  }),
  defineOperation({
    ...needsViewCluster,
    summary: 'show the totals of one node, and its links, subscriptions and topics',
    input: atNode,
    wire: nodeWires.stats,
    http: 'GET /api/stats',
    handleHttp: (input, { node, invoke }) =>
      invoke(nodeWires.stats, { rowsMax: 100 }, { node: input.node ?? node.name }),
    commands: ['top'],
    differs: 'the 100 busiest rows of each list',
  }),
  defineOperation({
    summary: 'list the newest changes and logins at all nodes',
    input: fields({ search: optional('a part of user, action, subject or result'), limit }),
    http: 'GET /api/audit',
    right: ['view', 'audit'],
    handleHttp: async ({ search = '', limit: requested }, { node, options }) => {
      const max = countRows(requested);
      const { answers, missing } = await callEachNode(node.rpc, nodeWires.audit, { search, limit: max + 1 }, options());
      const rows = answers.flatMap(({ answer }) => answer).toSorted((left, right) => right.atMs - left.atMs);
      return { rows: rows.slice(0, max), hasMore: rows.length > max, missing };
    },
  }),
  defineGroup('log', 'control the logs of running nodes'),
  defineOperation({
    ...needsViewCluster,
    summary: 'show the log level of each node',
    input: levelQueryFields,
    wire: nodeWires.logLevels,
    http: 'GET /api/log/levels',
    handleHttp: (input, { node, invoke }) => invoke(nodeWires.logLevels, input, { node: node.name }),
    commands: ['log level'],
  }),
  defineOperation({
    summary: 'change the log level of one node or all for some time',
    input: levelChangeFields,
    wire: nodeWires.setLogLevel,
    http: 'POST /api/log/level',
    right: ['manage', 'cluster'],
    audit: ['level', 'node'],
    handleHttp: (input, { node, invoke }) => invoke(nodeWires.setLogLevel, input, { node: node.name }),
    commands: ['log level'],
  }),
  defineCommand({
    usage: 'log level [level]',
    summary: 'show the log levels, or set error, warn, info or debug for some time; default resets them',
    flags: fields({
      node: flag('--at <NODE>', 'only this node'),
      durationMs: flag('--for <TIME>', 'time until the nodes go back to their default', levelDuration),
    }),
    run: async (runtime, { level, durationMs, ...at }) => {
      const change =
        level === undefined ? undefined : { level: read(requestedLevel, level, { path: ['level'] }), durationMs };
      const invocation =
        change === undefined
          ? runtime.call(nodeWires.logLevels, at)
          : runtime.call(nodeWires.setLogLevel, { ...change, ...at });
      printLogLevels(runtime, await invocation);
    },
  }),
];

async function printEvents(
  { print }: CommandRuntime,
  events: AsyncIterable<BusEvent> | readonly BusEvent[],
  max?: number,
): Promise<void> {
  let count = 0;
  for await (const one of events) {
    print(one, eventToLine(one));
    count += 1;
    if (count === max) return;
  }
}

/** True for the built-in `scalebus.*` services, such as the one that every node has for its guests. */
function isBuiltIn({ service }: ServiceInstance): boolean {
  return service.name.startsWith('scalebus.');
}

function instanceToLine({ service, node, id }: ServiceInstance): string {
  return `${service.name}@${service.version} at ${node} (${id}): ${Object.keys(service.methods).join(' ')}`;
}

function requireRequestPermission(input: { readonly topic: string }, caller: PermissionHolder): void {
  caller.require('request', normalizeTopic(input.topic));
}

function stripSystemHeaders({ headers, ...message }: GuestMessage): GuestMessage {
  return { ...message, ...(headers && { headers: withoutSystemHeaders(headers, 'client') }) };
}

/**
 * Removes system headers. If a broker would retain the event and a quota limits that, adds the account to be charged.
 */
function prepareEvent(clientMessage: GuestMessage, { principal }: PermissionHolder): GuestMessage {
  const message = stripSystemHeaders(clientMessage);
  return message.headers === undefined
    ? message
    : { ...message, headers: addRetainerHeader(message.headers, principal) };
}

/** Removes system headers. If the request commands a device or changes an alarm, adds the caller for the history. */
function prepareRequest(message: GuestMessage, { name, principal }: PermissionHolder): GuestMessage {
  return {
    ...message,
    headers: addUserHeader(message.topic, stripSystemHeaders(message).headers ?? {}, name, principal.scope),
  };
}

/** Yields only the events that the caller may receive. The patterns count toward the caller's usage while it reads. */
async function* filterPermitted(
  open: () => AsyncIterable<BusEvent>,
  patterns: readonly string[],
  { caller, usage }: OperationRequest,
): AsyncIterable<BusEvent> {
  const release = usage?.openRequest(caller.principal, weighPatterns(patterns));
  try {
    for await (const one of open()) if (caller.principal.allows('receive', one)) yield one;
  } finally {
    release?.();
  }
}

/**
 * Throws unless the caller may join a group on these patterns. A group member takes events away from the other members,
 * so an event that it may not read would be lost.
 */
function requireGroupPermission(patterns: readonly string[], caller: PermissionHolder): void {
  caller.require('manage', 'cluster');
  for (const { text } of patterns.flatMap((pattern) => parsePattern(pattern))) {
    // Permissions are checked for topics, not for patterns, so test two sample topics in which `%` replaces the
    // wildcards. No permission names that segment, so only one with a wildcard can allow it. `**` is tested as one and
    // as eight segments, and only a permission with `**` allows both.
    for (const anyDepth of ['%', '%/%/%/%/%/%/%/%']) {
      caller.require('subscribe', text.replaceAll('**', anyDepth).replaceAll('*', '%'));
    }
  }
  if (caller.deviceScope === undefined) return;
  throw new ClusterError('unauthorized', `${caller.name} is limited to some devices, so it joins no group`, {
    ran: false,
  });
}
