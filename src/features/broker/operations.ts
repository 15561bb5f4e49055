/**
 * Declares how operators manage MQTT clients, retained messages and the deny list. An _operation_ ties together the
 * permission (`right`), HTTP route and CLI command of one action, and its _wire_ is the RPC method that carries it out
 * on a node with a broker. Its other fields are:
 * - `send` builds the RPC input, and `handleHttp` produces the HTTP response.
 * - `tenants` confines the call to the caller's tenant.
 * - `audit` names the input fields for the audit log.
 * - `commands` names the CLI commands that use the operation but are defined separately.
 *
 * Operations with the permission `members` are calls between brokers. The handlers are in `broker-service.ts` and
 * `shared-deny-list.ts`.
 */
import { call, stream } from '../../cluster/rpc/contract.ts';
import { textToTime, timeFromNow } from '../../base/date-text.ts';
import { ClusterError } from '../../base/errors.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import { follow, nodesOf } from '../../host/operations/call-nodes.ts';
import type { OperationRequest, PermissionHolder } from '../../host/operations/operation-request.ts';
import { duration, fields, having } from '../../config/kinds.ts';
import {
  defineCommand,
  defineGroup,
  type CommandCallOptions,
  type CommandRuntime,
} from '../../host/commands/command.ts';
import {
  anyText,
  flag,
  optional,
  required,
  toggle,
  unchecked,
  nonNegativeInteger,
} from '../../host/operations/inputs.ts';
import { defineOperation } from '../../host/operations/operation.ts';
import { page, takeRows } from '../../host/operations/paging.ts';
import { contractOf, defineWire, idempotent } from '../../host/operations/wire.ts';
import { findBusTopic } from '../../io/mqtt/machine/topic-map.ts';
import type { ChangedAccount } from './access/changed-accounts.ts';
import type { DenyRecord, DenyRule, DenyTarget } from './access/deny-list.ts';
import type {
  BrokerLoad,
  DenyReport,
  MoveOrder,
  RebalanceReport,
  RebalanceRequest,
  ShownClient,
  ShownRetained,
} from './admin-rows.ts';
import {
  clientToLine,
  clientToLines,
  denyRuleToLine,
  rebalanceToLines,
  retainedToLine,
} from './commands/client-lines.ts';
import {
  clientsOfTenant,
  kickOfTenant,
  type ListQuery,
  removeRetainedOfTenant,
  retainedOfTenant,
} from './tenant-calls.ts';

type RetainedRow = Omit<ShownRetained, 'payload'> & Partial<ShownRetained>;

/** The broker's RPC service. `absent` is the error for a call when no node offers it. */
const brokerService = {
  name: 'scalebus.mqtt',
  version: '1.0.0',
  absent: { code: 'no-responders', text: 'no node runs an MQTT broker; see scalebus node --help' },
} as const;
const listClientsWire = defineWire(brokerService, 'clients', stream<ListQuery, ShownClient>());
const kick = defineWire(brokerService, 'kick', call<string, boolean>());
const endSession = defineWire(brokerService, 'endSession', call<string, boolean>());
const listRetainedWire = defineWire(brokerService, 'retained', stream<ListQuery, ShownRetained>());
const removeRetained = defineWire(brokerService, 'removeRetained', stream<string, number>());
const rebalance = defineWire(brokerService, 'rebalance', call<RebalanceRequest, RebalanceReport>());
/** Extra timeout for the last calls of a rebalance, after its `waitMs`. */
const rebalanceGraceMs = 10_000;

/** The flags of `client rebalance`. */
export const rebalanceInput = fields({
  waitMs: flag('--wait <TIME>', 'time after which it stops', duration({ defaultValue: '5m', max: '1h' })),
  withWills: flag('--with-wills', 'also move clients that have a will, which is then published', toggle),
});

const denyListService = {
  name: 'scalebus.mqtt-deny',
  version: '1.0.0',
  absent: { code: 'unavailable', text: 'no node of the cluster runs an MQTT broker; start one with --mqtt HOST:PORT' },
} as const;
const deny = defineWire(denyListService, 'deny', call<DenyRule, DenyReport>());

const view = { right: ['view', 'clients'] } as const;
const manage = { right: ['manage', 'clients'] } as const;
/** What the operations `kick` and `endSession` have in common. */
const changeClient = {
  ...manage,
  input: fields({ clientId: required('the id of the client') }),
  toMethodInput: ({ clientId }: { readonly clientId: string }) => clientId,
  audit: ['clientId'],
  tenants: kickOfTenant,
  recorded: { isBare: true },
  commands: ['client kick'],
} as const;
const targetKindsHelp = 'what the value is: client, user, address, client-pattern or user-pattern';
const by = flag(
  '--by <KIND>',
  targetKindsHelp,
  having(unchecked<DenyTarget['by']>(anyText), { defaultValue: 'client' }),
);
const target = {
  by: required(targetKindsHelp, unchecked<DenyTarget['by']>(anyText)),
  value: required('what is refused'),
};
const reason = flag('--reason <TEXT>', 'a note for the list');

/** The operations and commands for MQTT sessions, retained messages and the deny list. */
export const operations = [
  defineGroup('client', 'manage the MQTT clients of the cluster'),
  defineOperation({
    ...view,
    summary: 'list all sessions, including those of offline clients',
    input: fields({ clientId: optional('only this client'), ...page }),
    wire: listClientsWire,
    tenants: clientsOfTenant,
    http: 'GET /api/clients',
    handleHttp: ({ clientId = '', after, limit }, request) =>
      takeRows(follow(request.node.rpc, listClientsWire, toQuery(clientId, after), listOptions(request)), limit),
    cli: { usage: 'client ls', send: () => '', lines: clientToLine, empty: 'no MQTT client has a session' },
    commands: ['client info'],
  }),
  defineCommand({
    usage: 'client info <id>',
    summary: 'show a session and its subscriptions',
    run: async (work, { id }) => {
      const [client] = (await takeRows(work.follow(listClientsWire, id), 1)).rows;
      if (client?.clientId !== id) throw noSessionError(id);
      work.print(client, clientToLines(client));
    },
  }),
  defineOperation({ ...changeClient, summary: 'disconnect a client', wire: kick, http: 'POST /api/clients/kick' }),
  defineOperation({
    ...changeClient,
    summary: 'disconnect a client and delete its session',
    wire: endSession,
    http: 'POST /api/clients/end-session',
  }),
  defineCommand({
    usage: 'client kick <id>',
    summary: 'disconnect a client; its will is published',
    flags: fields({ endsSession: flag('--end-session', 'also delete its subscriptions and its queue', toggle) }),
    run: async ({ call: callWire, terminal }, { id, endsSession }) => {
      if (!(await callWire(endsSession ? endSession : kick, id))) throw noSessionError(id);
      terminal.note(`client ${id} is disconnected${endsSession ? ', and its session is deleted' : ''}`);
    },
  }),
  defineOperation({
    ...manage,
    summary: 'spread the connected clients evenly over the nodes',
    input: rebalanceInput,
    wire: rebalance,
    http: 'POST /api/clients/rebalance',
    handleHttp: ({ waitMs, withWills }, { invoke, node }) =>
      invoke(rebalance, { waitMs, withWills }, rebalanceOptions(nodesOf(node.rpc, brokerService), waitMs)),
    commands: ['client rebalance'],
  }),
  defineCommand({
    usage: 'client rebalance',
    summary: 'spread the connected clients evenly over the nodes',
    flags: rebalanceInput,
    run: async ({ call: callWire, nodesOf: findNodes, print }, { waitMs, withWills }) => {
      const options = rebalanceOptions(await findNodes(brokerService), waitMs);
      const report = await callWire(rebalance, { waitMs, withWills }, options);
      print(report, rebalanceToLines(report));
    },
  }),
  defineOperation({
    summary: 'tell another broker how many clients are connected, and how long logins wait',
    right: 'members',
    wire: defineWire(brokerService, 'load', call<undefined, BrokerLoad>()),
  }),
  defineOperation({
    summary: 'disconnect some clients for the broker that rebalances them',
    right: 'members',
    wire: defineWire(brokerService, 'move', call<MoveOrder, number>()),
  }),
  defineOperation({
    ...manage,
    summary: 'disconnect clients and refuse them on all nodes',
    input: fields({ ...target, untilMs: optional('the end, in milliseconds since 1970', nonNegativeInteger), reason }),
    wire: deny,
    http: 'POST /api/clients/deny',
    audit: ['by', 'value'],
    commands: ['client deny'],
  }),
  defineCommand({
    usage: 'client deny <value>',
    summary: 'disconnect clients and refuse them on all nodes',
    flags: fields({
      by,
      forMs: flag(
        '--for <TIME>',
        'how long, such as 90s, 15m, 2h or 7d; default until it is allowed again',
        duration({ bare: 's', min: 0 }),
      ),
      until: flag('--until <DATE>', 'when it ends, such as 2030-01-31T12:00:00Z'),
      reason,
    }),
    run: async (work, input) => {
      const rule = withoutUndefined({
        by: input.by,
        value: input.value,
        untilMs: parseUntilMs(input),
        reason: input.reason,
      });
      printChange(work, 'denied', rule, await work.call(deny, rule));
    },
  }),
  defineOperation({
    ...manage,
    summary: 'remove an entry of the deny list',
    input: fields(target),
    wire: defineWire(denyListService, 'allow', call<DenyTarget, DenyReport>()),
    http: 'POST /api/clients/allow',
    audit: ['by', 'value'],
    cli: {
      usage: 'client allow <value>',
      flags: fields({ by }),
      send: (input) => input,
      show: (work, report, input) => printChange(work, 'allowed', input, report),
    },
  }),
  defineOperation({
    ...view,
    summary: 'show the deny list',
    wire: defineWire(denyListService, 'list', call<void, readonly DenyRule[]>(idempotent)),
    http: 'GET /api/clients/denied',
    cli: { usage: 'client denied', lines: denyRuleToLine, empty: 'the deny list is empty' },
  }),
  defineOperation({
    summary: 'tell another broker which accounts have lately lost a permission',
    right: 'members',
    wire: defineWire(brokerService, 'changedAccounts', call<undefined, readonly ChangedAccount[]>(idempotent)),
  }),
  defineOperation({
    summary: 'take a change of the deny list from another broker',
    right: 'members',
    wire: defineWire(denyListService, 'merge', call<DenyRecord>(idempotent)),
  }),
  defineOperation({
    summary: 'send the deny list to another broker if its copy differs',
    right: 'members',
    wire: defineWire(
      denyListService,
      'read',
      call<Readonly<Record<'digest' | 'from', number>>, readonly DenyRecord[]>(idempotent),
    ),
  }),
  defineGroup('retained', 'manage the retained MQTT messages of the cluster'),
  defineOperation({
    ...view,
    summary: 'list the retained messages',
    input: fields({ filter: optional('an MQTT filter; # by default'), ...page }),
    wire: listRetainedWire,
    tenants: retainedOfTenant,
    relay: (query, { items, caller }) => hidePayloads(items(query), caller),
    http: 'GET /api/retained',
    handleHttp: ({ filter = '#', after, limit }, request) => {
      const messages = follow(request.node.rpc, listRetainedWire, toQuery(filter, after), listOptions(request));
      return takeRows(hidePayloads(messages, request.caller), limit);
    },
    cli: {
      usage: 'retained ls [filter]',
      summary: 'list the messages of an MQTT topic filter, by default #',
      send: ({ filter = '#' }) => filter,
      lines: retainedToLine,
    },
  }),
  defineOperation({
    ...manage,
    summary: 'delete retained messages',
    input: fields({ filter: required('an MQTT filter') }),
    wire: removeRetained,
    tenants: removeRetainedOfTenant,
    http: 'POST /api/retained/remove',
    audit: ['filter'],
    recorded: { isBare: true },
    handleHttp: ({ filter }, request) =>
      sumRemoved(follow(request.node.rpc, removeRetained, filter, listOptions(request))),
    commands: ['retained rm'],
  }),
  defineCommand({
    usage: 'retained rm <filter>',
    summary: 'delete the messages of an MQTT topic filter',
    run: async (work, { filter }) => {
      const result = await sumRemoved(work.follow(removeRetained, filter));
      work.print(result, `retained messages deleted: ${result.removed}`);
    },
  }),
];

/** The contract of the broker's service. */
export const brokerContract = contractOf(brokerService, operations);

/** The contract of the deny list's service, which runs on each node with a broker. */
export const denyContract = contractOf(denyListService, operations);

/**
 * Returns the call options of a rebalance. It always goes to the first broker by name, so that two concurrent requests
 * reach the same broker, which refuses the second.
 */
function rebalanceOptions(brokers: readonly string[], waitMs: number): CommandCallOptions {
  return withoutUndefined({ node: brokers[0], timeoutMs: waitMs + rebalanceGraceMs });
}

function toQuery(text: string, after: string | undefined): ListQuery {
  return after === undefined ? text : [text, after];
}

function listOptions({ options }: OperationRequest): ReturnType<typeof options> {
  return { timeoutMs: 30_000, ...options() };
}

/** Omits the payload of each message whose topic the caller has no permission to subscribe to. */
async function* hidePayloads(
  messages: AsyncIterable<ShownRetained>,
  caller: PermissionHolder,
): AsyncIterable<RetainedRow> {
  for await (const message of messages) {
    const { topic, qos } = message;
    const busTopic = findBusTopic(topic);
    yield busTopic !== undefined && caller.allows('subscribe', busTopic) ? message : { topic, qos };
  }
}

async function sumRemoved(counts: AsyncIterable<number>): Promise<{ removed: number }> {
  let removed = 0;
  for await (const count of counts) removed += count;
  return { removed };
}

/** The wall time at which a deny rule ends, from `--for` or `--until`. `undefined` means never. */
function parseUntilMs({ forMs, until }: { readonly forMs?: number; readonly until?: string }): number | undefined {
  if (until === undefined) return forMs === undefined ? undefined : timeFromNow(forMs);
  const end = textToTime(until);
  if (end !== undefined && forMs === undefined) return end;
  throw new ClusterError(
    'invalid-options',
    'give either --for with a time such as 15m, or --until with a date such as 2030-01-31T12:00:00Z',
  );
}

/** Prints a change of the deny list. `missing` names the brokers that have not confirmed it. */
function printChange({ print, terminal }: CommandRuntime, what: string, rule: DenyRule, { missing }: DenyReport): void {
  print({ ...rule, missing }, `${what} ${denyRuleToLine(rule)}`);
  if (missing.length === 0) return;
  terminal.note(`not confirmed by ${missing.join(', ')}; they get the change when they can be reached`);
}

function noSessionError(id: string): ClusterError {
  return new ClusterError('not-found', `client ${id} has no session; see scalebus client ls`);
}
