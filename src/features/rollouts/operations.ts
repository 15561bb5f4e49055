/**
 * The commands and HTTP endpoints for rollouts. A rollout is a firmware update of many devices, and an order instructs
 * one device to update.
 *
 * In an operation, `wire` is a method of the rollout service, and `right` the required permission (`members` admits
 * only nodes). `handleHttp` handles the HTTP request, and `relay` a direct call of the method. Both add the caller's
 * device scope, the devices that its role permits. `tenants` translates between a tenant's names and cluster-wide
 * names.
 */
import { choice, fields } from '../../config/kinds.ts';
import { ClusterError } from '../../base/errors.ts';
import { deviceStates } from './api/rollout-states.ts';
import { defineCommand, defineGroup } from '../../host/commands/command.ts';
import { follow, nodesOf } from '../../host/operations/call-nodes.ts';
import { flag, required } from '../../host/operations/inputs.ts';
import { itemEvents, type Live, liveItems } from '../../host/operations/live.ts';
import type { Requester, OperationRequest, RelayRequest } from '../../host/operations/operation-request.ts';
import { defineOperation } from '../../host/operations/operation.ts';
import { eachPage, page } from '../../host/operations/paging.ts';
import type { Wire, WireInput, WireOutput } from '../../host/operations/wire.ts';
import type { RolloutStatus } from './api.ts';
import { deviceToLine, statusToLine } from './commands/rollout-lines.ts';
import { findOwnStatus, toClusterInput, toClusterScope, toOwnPage } from './tenant-calls.ts';
import { type RolloutRequest, leaderWaitMs, memberWires, rolloutService, wires } from './wires.ts';

const name = required('the name of the rollout');
const state = flag('--state <STATE>', 'only devices in this state', choice(deviceStates));
const view = { right: ['view', 'devices'], hasStrictQuery: true } as const;
const singleRollout = {
  input: fields({ name }),
  tenants: { input: toClusterInput, output: findOwnStatus },
  relay: callInScope,
} as const;
const change = { ...singleRollout, right: ['manage', 'devices'], hasStrictQuery: true, audit: ['name'] } as const;

/** The rollout operations of the command line, the HTTP API and the built-in service. */
export const operations = [
  defineGroup('rollout', 'monitor and control firmware updates'),
  defineOperation({
    ...view,
    summary: 'list the rollouts with their progress',
    wire: wires.list,
    tenants: {
      input: toClusterScope,
      output: (all, tenant) => all.flatMap((status) => findOwnStatus(status, tenant) ?? []),
    },
    http: 'GET /api/rollouts',
    handleHttp: (_input, request) => (hasRolloutService(request) ? requestInScope(request, wires.list, {}) : []),
    relay: (_input, { call, caller }) => call(inScope({}, caller)),
    cli: { usage: 'rollout ls', empty: 'there is no rollout', lines: statusToLine },
  }),
  defineOperation({
    ...view,
    ...singleRollout,
    summary: 'show the progress of a rollout',
    wire: wires.status,
    http: 'GET /api/rollouts/status',
    handleHttp: (input, request) => requestInScope(request, wires.status, input),
    cli: { usage: 'rollout status <name>', lines: statusToLine },
  }),
  defineOperation({
    ...view,
    summary: 'get a page of the devices of a rollout',
    input: fields({ name, state, ...page }),
    wire: wires.devices,
    tenants: { input: toClusterInput, output: toOwnPage },
    http: 'GET /api/rollouts/devices',
    handleHttp: (input, request) => requestInScope(request, wires.devices, input),
    relay: callInScope,
    commands: ['rollout devices'],
  }),
  defineCommand({
    usage: 'rollout devices <name>',
    summary: 'list the devices of a rollout with their states',
    flags: fields({ state }),
    run: async (runtime, query) => {
      let isEmpty = true;
      for await (const { devices } of eachPage((after) =>
        runtime.call(wires.devices, { ...query, after, limit: 500 }),
      )) {
        for (const device of devices) runtime.print(device, deviceToLine(device));
        isEmpty &&= devices.length === 0;
      }
      if (isEmpty) runtime.hint('no device matches');
    },
  }),
  defineOperation({
    ...view,
    ...singleRollout,
    summary: 'stream the progress of a rollout, until it is done, halted or cancelled',
    wire: wires.watch,
    http: 'GET /api/rollouts/live',
    events: itemEvents,
    handleHttp: watchInScope,
    relay: (input, { items, caller }) => items(inScope(input, caller)),
    commands: ['rollout watch'],
  }),
  defineCommand({
    usage: 'rollout watch <name>',
    summary: 'print the progress of a rollout until it ends; fail if it halts, or a device fails',
    run: async (runtime, input) => {
      let last: RolloutStatus | undefined;
      try {
        await runtime.require(rolloutService);
        for await (last of runtime.follow(wires.watch, input)) runtime.print(last, statusToLine(last));
      } catch (error) {
        if (!runtime.terminal.signal.aborted) throw error;
      }
      if (!runtime.terminal.signal.aborted) checkSucceeded(last);
    },
  }),
  defineOperation({
    ...change,
    summary: 'pause a rollout; devices that already have an update order continue',
    wire: wires.pause,
    http: 'POST /api/rollouts/pause',
    handleHttp: (input, request) => requestInScope(request, wires.pause, input),
    cli: { usage: 'rollout pause <name>', lines: statusToLine },
  }),
  defineOperation({
    ...change,
    summary: 'resume a paused or halted rollout',
    wire: wires.resume,
    http: 'POST /api/rollouts/resume',
    handleHttp: (input, request) => requestInScope(request, wires.resume, input),
    cli: { usage: 'rollout resume <name>', lines: statusToLine },
  }),
  defineOperation({
    ...change,
    summary: 'cancel a rollout permanently; devices that already have an update order continue',
    wire: wires.cancel,
    http: 'POST /api/rollouts/cancel',
    handleHttp: (input, request) => requestInScope(request, wires.cancel, input),
    cli: { usage: 'rollout cancel <name>', lines: statusToLine },
  }),
  defineOperation({
    ...change,
    summary: 'retry the update on the failed devices of a rollout',
    input: fields({ name, device: flag('--device <PRODUCT/ID>', 'only this device') }),
    wire: wires.retry,
    http: 'POST /api/rollouts/retry',
    audit: ['name', 'device'],
    handleHttp: (input, request) => requestInScope(request, wires.retry, input),
    cli: { usage: 'rollout retry <name>', lines: statusToLine },
  }),
  defineOperation({
    summary: 'get the order of a device that asks for it',
    right: 'members',
    wire: memberWires.order,
  }),
  defineOperation({
    summary: 'tell the leader what a device has said last',
    right: 'members',
    wire: memberWires.heard,
  }),
  defineOperation({
    summary: 'note the progress of a device before another node acknowledges it',
    right: 'members',
    wire: memberWires.keep,
  }),
];

/** Sets the caller's device scope on the input. A scope that the input already has is overwritten. */
function inScope<Input>(input: Input, { deviceScope }: Requester): Input {
  return { ...input, scope: deviceScope };
}

function callInScope<Input, Output>(input: Input, { call, caller }: RelayRequest<Input, Output>): Promise<Output> {
  return call(inScope(input, caller));
}

function hasRolloutService({ node }: OperationRequest): boolean {
  return nodesOf(node.rpc, rolloutService).length > 0;
}

function requireRolloutService(request: OperationRequest): void {
  if (!hasRolloutService(request)) throw new ClusterError('not-found', rolloutService.absent.text, { ran: false });
}

function requestInScope<W extends Wire>(
  request: OperationRequest,
  wire: W,
  input: WireInput<W>,
): Promise<WireOutput<W>> {
  requireRolloutService(request);
  return request.invoke(wire, inScope(input, request.caller), { timeoutMs: leaderWaitMs });
}

/** Streams the status of a rollout. Fails when the caller loses the permission, or its device scope changes. */
function watchInScope(query: RolloutRequest, request: OperationRequest): Live<RolloutStatus> {
  requireRolloutService(request);
  const { node, clock, caller } = request;
  const input = inScope(query, caller);
  return liveItems(clock, async function* readItems(cancel) {
    for await (const status of follow(node.rpc, wires.watch, input, { cancel })) {
      caller.require('view', 'devices');
      if (String(caller.deviceScope) !== String(input.scope)) {
        throw new ClusterError('unauthorized', 'the devices permission has changed: try again');
      }
      yield status;
    }
  });
}

function checkSucceeded(last: RolloutStatus | undefined): void {
  if (last === undefined || last.state === 'running' || last.state === 'paused') {
    throw new ClusterError('link-lost', 'the node that served the watch has stopped');
  }
  if (last.state !== 'done') throw new ClusterError('remote', `the rollout is ${last.state}`);
  if (last.devices.failed > 0) {
    throw new ClusterError('remote', `${last.devices.failed} of ${last.total} devices have failed`);
  }
}
