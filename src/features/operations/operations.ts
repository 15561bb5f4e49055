import { ClusterError, readField } from '../../base/errors.ts';
import { callWire, nodesOf } from '../../host/operations/call-nodes.ts';
import type { OperationRequest, PermissionHolder } from '../../host/operations/operation-request.ts';
import { choice, duration, fields, having, list, size } from '../../config/kinds.ts';
import { readArgument } from '../../config/method-options.ts';
import { defineCommand, defineLocalCommand } from '../../host/commands/command.ts';
import {
  positiveInteger,
  anyText,
  flag,
  json,
  optional,
  required,
  toggle,
  unchecked,
  nonNegativeInteger,
} from '../../host/operations/inputs.ts';
import { defineOperation } from '../../host/operations/operation.ts';
import { wiresOf } from '../../host/operations/wire.ts';
import {
  type LoadRequest,
  type LossReport,
  operationsContract,
  type VoterRow,
} from '../../host/operations-service/operations-contract.ts';

/** The methods of the operations service, each as a "wire" that an operation can call on a node. */
const wires = wiresOf(operationsContract);
const manage = { right: ['manage', 'cluster'] } as const;

/**
 * The operations for running a cluster, for the command line and the HTTP API. The HTTP routes take the names of
 * members, and never connect to an arbitrary address.
 *
 * The fields of a definition are:
 * - `right`: the permission that the caller needs.
 * - `handleHttp`: the handler of the HTTP request.
 * - `relay`: the handler for a user who calls the RPC method (`wire`) directly, as the command line does.
 * - `audit`: the input fields that go into the audit log. `at` is not an input, but the node that was called.
 * - `recorded`: options for the audit log. `isBare` means that the RPC input is a plain string and not an object.
 * - `differs` and `whyNoEndpoint`: text for the reference manual. They say how the HTTP endpoint differs from the
 *   command, and why a command has no endpoint.
 */
export const operations = [
  defineOperation({
    summary: 'check the machine, the clock and the replicas of a running node, and suggest fixes',
    input: fields({ node: optional('this one by default') }),
    http: 'GET /api/doctor',
    right: ['view', 'cluster'],
    handleHttp: ({ node }, request) =>
      request.invoke(wires.examine, undefined, toTarget(request, node ?? request.node.name, 0)),
    commands: ['doctor'],
    differs: 'not ports, seeds or disk',
  }),
  defineOperation({
    ...manage,
    summary: 'wait until the cluster can do without a node, which then hands over and stops',
    input: fields({
      node: required('the node'),
      waitMs: optional(
        'longest wait for in-sync replicas; with 0 they are not checked',
        duration({ min: 0, defaultValue: '30s' }),
      ),
    }),
    wire: wires.drain,
    http: 'POST /api/drain',
    audit: ['node', 'at'],
    handleHttp: ({ node, waitMs }, request) => request.invoke(wires.drain, { waitMs }, toTarget(request, node, waitMs)),
    commands: ['drain'],
    differs: 'answers when the node begins to stop; `/api/members` shows when it has left',
  }),
  defineCommand({
    usage: 'drain <name>',
    summary: 'move the work of a node to the others, then stop it',
    flags: fields({
      waitMs: flag(
        '--wait <TIME>',
        'time to wait until all data has an in-sync replica on another node, and the MQTT clients have moved',
        duration({ defaultValue: '5m', min: 0 }),
      ),
      force: flag('--force', 'do not wait for replicas', toggle),
    }),
    run: async (runtime, { name, waitMs, force }) => {
      // The node treats 0 as a request to skip the check of the replicas.
      if (waitMs === 0 && !force) throw new ClusterError('invalid-options', '--wait: give a time above 0, or --force');
      await (await import('./commands/drain-node.ts')).drainNode(runtime, name, force ? 0 : waitMs);
    },
  }),
  defineOperation({
    ...manage,
    summary: 'show what is waiting for a node that is down, and declare it permanently lost',
    input: fields({
      node: required('the node'),
      yes: flag('--yes', 'declare it lost; without this nothing changes', toggle),
    }),
    wire: wires.lose,
    // The input of a direct call is not validated. Accept only `true`, because the audit log would record another
    // truthy value as "only asked" although the node was declared lost.
    relay: (input, { call }) => call({ node: input.node, yes: readField(input, 'yes') === true }),
    http: 'POST /api/lose',
    // The flag `yes` is logged as "declared lost" if it is true, and as "only asked" otherwise.
    audit: ['node', ['yes', 'declared lost', 'only asked']],
    cli: { usage: 'lose <node>', lines: lossToLines },
  }),
  defineOperation({
    summary: 'hold the writes of a node, and list its files',
    right: requireBackup,
    wire: wires.beginBackup,
    audit: ['at'],
    recorded: { action: 'backup' },
  }),
  defineOperation({
    summary: 'let a node write again during a backup',
    right: requireBackup,
    wire: wires.resumeWrites,
  }),
  defineOperation({ summary: 'read a part of a backup', right: requireBackup, wire: wires.readBackup }),
  defineOperation({ summary: 'end a backup', right: requireBackup, wire: wires.endBackup }),
  defineOperation({ summary: 'show where a node keeps its data', right: ['view', 'cluster'], wire: wires.condition }),
  defineCommand({
    usage: 'backup <folder>',
    summary: 'take a point-in-time copy of the data directories of all running nodes',
    whyNoEndpoint: 'It writes a directory that holds the keys of all accounts and devices.',
    run: async (runtime, { folder }) => (await import('./commands/back-up.ts')).backUp(runtime, folder),
  }),
  defineLocalCommand({
    usage: 'restore <backup> [folder]',
    summary: 'verify a backup; given a new directory, also restore it there as a separate cluster',
    flags: fields({
      voter: flag(
        '--voter <NAME=HOST:PORT>',
        'a voter and its new address; repeat it for each; default those of the backup',
        list(anyText),
      ),
      single: flag('--single', 'prepare an isolated copy that one command runs on this machine, for exports', toggle),
      json,
    }),
    whyNoEndpoint: 'It needs no node.',
    run: async (runtime, request) => (await import('./commands/restore-backup.ts')).restoreBackup(runtime, request),
  }),
  defineOperation({
    ...manage,
    summary: 'measure events or calls between two nodes; it takes a whole core of both',
    input: fields({
      kind: required('events or calls', unchecked<LoadRequest['kind']>(anyText)),
      node: optional('the node that sends; this one by default'),
      to: required('the node that receives'),
      durationMs: optional('up to 1m', duration({ min: 0, defaultValue: '3s' })),
      bytes: optional('size of a message', size({ min: 0, defaultValue: 100 })),
      inFlight: optional('number of messages in flight', having(nonNegativeInteger, { defaultValue: 256 })),
    }),
    wire: wires.sendLoad,
    http: 'POST /api/bench',
    audit: ['kind', 'node', 'at', 'to'],
    handleHttp: ({ node = '', ...load }, request) =>
      request.invoke(
        wires.sendLoad,
        checkLoad(load, request),
        toTarget(request, node || request.node.name, 2 * load.durationMs),
      ),
    relay: (load, request) => request.call(checkLoad(load, request)),
    commands: ['bench'],
    differs: 'not MQTT, which needs an address',
  }),
  defineCommand({
    usage: 'bench',
    summary: 'measure events, calls and MQTT; it takes a whole core of two nodes',
    flags: fields({
      to: flag('--to <NAME>', 'node that gets the events and calls; default any other node'),
      mqtt: flag('--mqtt <HOST:PORT>', 'broker to measure; a second address after a comma is that of the subscriber'),
      durationMs: flag('--duration <TIME>', 'duration of each measurement', duration({ defaultValue: '3s' })),
      bytes: flag('--bytes <SIZE>', 'size of a message, such as 64KiB', size({ defaultValue: 100 })),
      inFlight: flag('--in-flight <N>', 'number of messages in flight', having(positiveInteger, { defaultValue: 256 })),
    }),
    run: async (runtime, { durationMs, bytes, inFlight, ...targets }) =>
      (await import('./commands/measure-cluster.ts')).measureCluster(runtime, targets, { durationMs, bytes, inFlight }),
  }),
  defineOperation({
    summary: 'show the state of each voter; it needs no majority',
    http: 'GET /api/registry/voters',
    right: ['view', 'registry'],
    handleHttp: (_input, { node }) =>
      callWire(node.rpc, wires.voters, undefined, { node: node.name, timeoutMs: votersTimeoutMs }),
    commands: ['registry voters status'],
  }),
  defineOperation({
    summary: 'make a member with a data directory a voter',
    input: fields({ node: required('the name of the member') }),
    wire: wires.addVoter,
    http: 'POST /api/registry/voters/add',
    right: ['manage', 'registry'],
    audit: ['node'],
    recorded: { isBare: true },
    handleHttp: ({ node }, request) => changeVoters(request, wires.addVoter, node),
    commands: ['registry voters add'],
    differs: 'takes the name of a member, not an address',
  }),
  defineOperation({
    summary: 'remove a voter; its node keeps running',
    input: fields({ address: required('its address in the list of voters') }),
    wire: wires.removeVoter,
    http: 'POST /api/registry/voters/remove',
    right: ['manage', 'registry'],
    audit: ['address'],
    recorded: { isBare: true },
    handleHttp: ({ address }, request) => changeVoters(request, wires.removeVoter, address),
    commands: ['registry voters remove'],
  }),
];

function lossToLines({ node, isLost, givesUp: lostData, unasked: unresponsiveNodes }: LossReport): readonly string[] {
  const head = isLost ? `${node} is declared lost. This gives up` : `To declare ${node} lost would give up`;
  return [
    ...(lostData.length === 0
      ? [`${head} nothing: no data waits for it.`]
      : [`${head}:`, ...lostData.map((one) => `  ${one}`)]),
    ...(unresponsiveNodes.length === 0
      ? []
      : [`No answer came from ${unresponsiveNodes.join(', ')}, so there may be more.`]),
    isLost
      ? `Do not start ${node} with its old data directory. If it was a voter, see scalebus registry voters.`
      : 'Nothing has changed. If its data directory is gone for good, repeat the command with --yes.',
  ];
}

/**
 * Authorizes a backup, which contains all data and all secrets. These permissions suffice, because a user who manages
 * resources could grant themselves access to both anyway.
 */
function requireBackup(_input: object, caller: PermissionHolder): void {
  caller.require('manage', 'cluster');
  caller.require('manage', 'resources');
  if (caller.deviceScope === undefined) return;
  throw new ClusterError('unauthorized', `a backup has all devices, and ${caller.name} is limited to some`, {
    ran: false,
  });
}

const votersTimeoutMs = 35_000;

/** Adds or removes a voter. The change is not cancelled with its request, so that the audit log gets the result. */
function changeVoters(
  { node }: OperationRequest,
  wire: (typeof wires)['addVoter' | 'removeVoter'],
  voter: string,
): Promise<readonly VoterRow[]> {
  return callWire(node.rpc, wire, voter, { node: node.name, timeoutMs: votersTimeoutMs });
}

function checkLoad(load: LoadRequest, request: OperationRequest): LoadRequest {
  readArgument('kind', choice(['events', 'calls']), load.kind);
  requireNode(request, load.to);
  return load;
}

/**
 * The call options for a running node. `workMs` is how long the call itself is expected to work, and extends the
 * timeout.
 */
function toTarget(request: OperationRequest, name: string, workMs: number): { node: string; timeoutMs: number } {
  requireNode(request, name);
  return { node: name, timeoutMs: workMs + 10_000 };
}

function requireNode({ node }: OperationRequest, name: string): void {
  if (nodesOf(node.rpc, operationsContract).includes(name)) return;
  const text = `there is no running node ${JSON.stringify(name.slice(0, 200))}; see /api/members`;
  throw new ClusterError('not-found', text, { ran: false });
}
