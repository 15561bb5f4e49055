/**
 * Declares the HTTP endpoints and CLI commands for the history, the stored readings and events of devices.
 *
 * The less obvious fields of an operation are:
 * - `right`: the required permission.
 * - `wire`: the RPC method behind the operation.
 * - `handleHttp`: handles the HTTP request. `relay` handles a client that calls the RPC method directly.
 * - `tenants`: translates between a tenant's names and cluster-wide names. It is `by-view` if the operation only calls
 *   methods that already do so.
 * - `audit`: the inputs for the audit log. A boolean one is given as `[field, word for true, word for false]`.
 * - `commands`: the CLI commands that do the same, and `differs` says how the endpoint differs from them.
 *
 * The first argument of a command's `run` has the CLI's connection to a node, and prints its output.
 */

import { boolean, fields } from '../../config/kinds.ts';
import { defineCommand, defineGroup, type NodeCommandRuntime } from '../../host/commands/command.ts';
import { ClusterError } from '../../base/errors.ts';
import { follow, nodesOf } from '../../host/operations/call-nodes.ts';
import { flag, optional, required, toggle, unchecked } from '../../host/operations/inputs.ts';
import { itemEvents, type Live, liveItems } from '../../host/operations/live.ts';
import type { OperationRequest, RelayRequest } from '../../host/operations/operation-request.ts';
import { defineOperation } from '../../host/operations/operation.ts';
import { unchanged } from '../../host/operations/tenant-call.ts';
import type { Wire, WireInput, WireOutput } from '../../host/operations/wire.ts';
import type { HistoryCompleteness, HistoryPage, HistoryPoint, HistorySelection, HistoryWrittenPoint } from './api.ts';
import { infoToLine, printQueryResult, printEntries, printPoints } from './commands/print-history.ts';
import { readingLimits } from './intake/reading-limits.ts';
import {
  entryInputs,
  importInputs,
  inScope,
  moveInputs,
  pageInputs,
  queryInputs,
  removedRangeInputs,
  selectionInputs,
  toMove,
  toQuery,
  toRemovedRange,
  withAllowedKinds,
  withLongIntegers,
} from './operation-inputs.ts';
import { type HistoryRow, resultToRows } from './query/result-rows.ts';
import {
  listOfTenant,
  removeOfTenant,
  toClusterCorrection,
  toClusterMove,
  toClusterQuery,
  toOwnResult,
  toOwnEntries,
  toOwnPoints,
  writeOfTenant,
} from './tenant-calls.ts';
import { compactTimeoutMs, historyService, queryTimeoutMs, wires } from './wires.ts';

const view = { right: ['view', 'devices'], hasStrictQuery: true } as const;
const manage = { right: ['manage', 'devices'], hasStrictQuery: true } as const;
/**
 * Maximum number of values in a result, as columns and as rows. The console serializes a result to JSON synchronously,
 * which must not take long.
 */
const [jsonValuesMax, rowValuesMax] = [200_000, 50_000];

/** Management operations on the history of devices. */
export const operations = [
  defineGroup('readings', 'query, export and import what devices have reported'),
  defineOperation({
    ...view,
    summary: 'get aggregates of readings for each period, as columns',
    input: fields(queryInputs),
    wire: wires.query,
    tenants: { input: toClusterQuery, output: toOwnResult },
    http: 'GET /api/readings/query',
    handleHttp: (input, request) => queryInScope(request, wires.query, { ...toQuery(input), valuesMax: jsonValuesMax }),
    relay: (input, request) => callInScope({ ...input, valuesMax: jsonValuesMax }, request),
    commands: ['readings query'],
  }),
  defineOperation({
    ...view,
    summary: 'get the same aggregates as rows, for Grafana and other tools that read a table',
    input: fields(queryInputs),
    tenants: 'by-view',
    http: 'GET /api/readings/rows',
    handleHttp: async (input, request): Promise<HistoryCompleteness & { readonly rows: readonly HistoryRow[] }> => {
      const result = await queryInScope(request, wires.query, { ...toQuery(input), valuesMax: rowValuesMax });
      const { completeUntilMs, notes } = result;
      const rows = [...resultToRows(result)];
      return { rows, completeUntilMs, ...(notes && { notes }) };
    },
    commands: ['readings query'],
  }),
  defineCommand({
    usage: 'readings query',
    summary: 'show aggregates of readings for each period',
    flags: fields(queryInputs),
    run: async (work, input) => {
      const timeoutMs = timeoutOf(work, queryTimeoutMs);
      printQueryResult(work, await work.call(wires.query, toQuery(input), { timeoutMs }), input.zone);
    },
  }),
  defineOperation({
    ...view,
    summary: 'get a page of readings as they were reported, by device and time',
    input: fields({ ...selectionInputs, ...pageInputs }),
    wire: wires.points,
    tenants: { input: toClusterQuery, output: toOwnPoints },
    http: 'GET /api/readings',
    handleHttp: (input, request) => queryInScope(request, wires.points, toQuery(input)),
    relay: callInScope,
    commands: ['readings ls'],
  }),
  defineOperation({
    ...view,
    summary: 'stream all such readings in batches, with backpressure from the client',
    input: fields(selectionInputs),
    wire: wires.read,
    tenants: { input: toClusterQuery, output: toOwnPoints },
    http: 'GET /api/readings/all',
    events: itemEvents,
    handleHttp: (input, request) => readInScope(request, toQuery(input)),
    relay: (input, { items, caller }) => items(inScope(input, caller)),
    commands: ['readings ls', 'readings export'],
  }),
  defineCommand({
    usage: 'readings ls',
    summary: 'list readings as they were reported',
    flags: fields(selectionInputs),
    run: (work, input) => printPoints(work, work.follow(wires.read, toQuery(input)), input.zone),
  }),
  defineCommand({
    usage: 'readings export <file>',
    summary: 'write readings into a file whose name ends with .csv or .parquet',
    flags: fields({
      ...selectionInputs,
      from: flag('--from <TIME>', 'a date, or a duration before now such as 2h; all that is kept by default'),
      to: flag('--to <TIME>', 'the end, which is not included; none by default'),
      wide: flag('--wide', 'in CSV, give each property a column', toggle),
      localTimes: flag('--local-times', 'in CSV, write the times as they are in --zone, with their offset', toggle),
    }),
    run: async (runtime, { file, wide, localTimes, ...input }) => {
      const { exportReadings } = await import('./commands/export-readings.ts');
      // Do not stop at the current time, because the clock of a device can be ahead.
      const query = { from: 0, to: readingLimits.timeMsMax, ...toQuery(input) };
      await exportReadings(runtime, { path: file, wide, localTimes, zone: input.zone }, () =>
        runtime.follow(wires.read, query),
      );
    },
  }),
  defineOperation({
    ...manage,
    summary: 'store readings from another source; one invalid point rejects them all',
    input: fields({
      points: required('each with device, timeMs and properties', unchecked<readonly HistoryWrittenPoint[]>()),
      dryRun: optional('only check them', boolean()),
      source: optional('where they come from, for the audit log'),
    }),
    wire: wires.write,
    tenants: writeOfTenant,
    http: 'POST /api/readings/write',
    audit: ['source', ['dryRun', 'checked', 'stored']],
    recorded: { isFrequent: true },
    handleHttp: (input, request) =>
      queryInScope(request, wires.write, { ...input, points: withLongIntegers(input.points) }),
    relay: callInScope,
    commands: ['readings import'],
    differs: 'points as JSON, and no file',
  }),
  defineCommand({
    usage: 'readings import <file>',
    summary: 'store the readings of a CSV, Excel or Parquet file',
    flags: fields(importInputs),
    run: async (work, { file, ...flags }) => {
      await work.require(historyService);
      const { importReadings } = await import('./commands/import-readings.ts');
      const timeoutMs = timeoutOf(work, queryTimeoutMs);
      await importReadings(work, file, flags, (request) => work.call(wires.write, request, { timeoutMs }));
    },
  }),
  defineOperation({
    ...manage,
    summary: 'delete the readings, events, commands, connects and alarms of a device',
    input: fields({ device: required('product/id') }),
    wire: wires.remove,
    tenants: removeOfTenant,
    http: 'POST /api/readings/remove',
    audit: ['device'],
    handleHttp: (input, request) => queryInScope(request, wires.remove, input),
    relay: callInScope,
    cli: {
      usage: 'readings rm <device>',
      show: ({ print }, _none, { device }) =>
        print(
          { device, removed: true },
          `the history of ${device} is hidden from all results, and its erasure is queued`,
        ),
    },
  }),
  defineOperation({
    ...manage,
    summary: 'delete one reading of a device, or those of a range of time',
    input: fields({ device: required('product/id'), ...removedRangeInputs }),
    wire: wires.removeRange,
    tenants: { input: toClusterCorrection, output: unchanged },
    http: 'POST /api/readings/remove-range',
    audit: [
      'device',
      'property',
      'properties',
      'time',
      'from',
      'to',
      'zone',
      'history',
      ['dryRun', 'only counted', ''],
    ],
    handleHttp: (input, request) => queryInScope(request, wires.removeRange, toRemovedRange(input), compactTimeoutMs),
    relay: callInScope,
    commands: ['readings cut'],
  }),
  defineCommand({
    usage: 'readings cut <device>',
    summary: 'delete one reading of a device, or those of a range of time',
    flags: fields(removedRangeInputs),
    run: async (work, input) => {
      const result = await work.call(wires.removeRange, toRemovedRange(input), {
        timeoutMs: timeoutOf(work, compactTimeoutMs),
      });
      work.print(result, `${input.dryRun ? 'would delete' : 'deleted'} ${result.readings} readings of ${input.device}`);
    },
  }),
  defineOperation({
    ...manage,
    summary: 'move the history of a renamed or replaced device to another one',
    input: fields({ device: required('product/id'), target: required('the device that gets it'), ...moveInputs }),
    wire: wires.move,
    tenants: { input: toClusterMove, output: unchanged },
    http: 'POST /api/readings/move',
    audit: ['device', 'target', 'history', ['dryRun', 'only counted', '']],
    handleHttp: (input, request) => queryInScope(request, wires.move, toMove(input), compactTimeoutMs),
    relay: callInScope,
    commands: ['readings mv'],
  }),
  defineCommand({
    usage: 'readings mv <device> <target>',
    summary: 'move the history of a renamed or replaced device to another one',
    flags: fields(moveInputs),
    run: async (work, input) => {
      const { device, target, dryRun } = input;
      const result = await work.call(wires.move, toMove(input), { timeoutMs: timeoutOf(work, compactTimeoutMs) });
      work.print(result, `${dryRun ? 'would move' : 'moved'} ${result.readings} readings from ${device} to ${target}`);
    },
  }),
  defineOperation({
    right: ['manage', 'streams'],
    summary: 'compact the embedded histories now, and erase removed devices from the disks',
    wire: wires.compact,
    http: 'POST /api/readings/compact',
    audit: [],
    handleHttp: (_input, request) => {
      requireHistoryService(request);
      return request.invoke(wires.compact, undefined, { timeoutMs: compactTimeoutMs });
    },
    commands: ['readings compact'],
  }),
  defineCommand({
    usage: 'readings compact',
    summary: 'compact the embedded histories now, and erase removed devices from the disks',
    run: async (work) => {
      const histories = await work.call(wires.compact, undefined, { timeoutMs: timeoutOf(work, compactTimeoutMs) });
      const text = histories.length === 0 ? 'there is no embedded history' : `compacted ${histories.join(', ')}`;
      work.print({ histories }, text);
    },
  }),
  defineOperation({
    ...view,
    summary: 'list the histories, with their products and how long they keep data',
    wire: wires.list,
    tenants: listOfTenant,
    http: 'GET /api/readings/histories',
    handleHttp: (_input, request) => (hasHistoryService(request) ? request.invoke(wires.list, undefined) : []),
    cli: { usage: 'readings histories', empty: 'there is no history', lines: infoToLine },
  }),
  defineOperation({
    ...view,
    summary: 'get a page of events, commands, connects and alarms, by time',
    input: fields({ ...entryInputs, ...pageInputs }),
    wire: wires.entries,
    tenants: { input: toClusterQuery, output: toOwnEntries },
    http: 'GET /api/timeline',
    handleHttp: (input, request) =>
      queryInScope(request, wires.entries, withAllowedKinds(toQuery(input), request.caller)),
    relay: (input, request) => callInScope(withAllowedKinds({ ...input }, request.caller), request),
    commands: ['timeline'],
    differs: 'alarms need permission to view alarms',
  }),
  defineCommand({
    usage: 'timeline',
    summary: 'list earlier events, commands, connects and alarms',
    flags: fields(entryInputs),
    run: (work, input) => {
      const options = { timeoutMs: timeoutOf(work, queryTimeoutMs) };
      const query = toQuery(input);
      return printEntries(work, (after) => work.call(wires.entries, { ...query, after }, options), input.zone);
    },
  }),
];

function hasHistoryService({ node }: OperationRequest): boolean {
  return nodesOf(node.rpc, historyService).length > 0;
}

function requireHistoryService(request: OperationRequest): void {
  if (!hasHistoryService(request)) throw new ClusterError('not-found', historyService.absent.text, { ran: false });
}

/** Calls the history service, restricted to the caller's scope: the devices that its role may access. */
function queryInScope<W extends Wire>(
  request: OperationRequest,
  wire: W,
  input: WireInput<W>,
  timeoutMs = queryTimeoutMs,
): Promise<WireOutput<W>> {
  requireHistoryService(request);
  return request.invoke(wire, inScope(input, request.caller), { timeoutMs });
}

/** Like `queryInScope`, for a relayed RPC call. */
function callInScope<Input, Output>(input: Input, request: RelayRequest<Input, Output>): Promise<Output> {
  requireHistoryService(request);
  return request.call(inScope(input, request.caller));
}

/** Streams readings. Fails when the caller loses the permission, or its device scope changes. */
function readInScope(request: OperationRequest, selection: HistorySelection): Live<HistoryPage<HistoryPoint>> {
  requireHistoryService(request);
  const { node, clock, caller, holdItems } = request;
  const input = inScope(selection, caller);
  return liveItems(clock, async function* readBatches(cancel) {
    const options = { cancel, holdItems, headers: { 'scalebus-user': caller.name } };
    for await (const batch of follow(node.rpc, wires.read, input, options)) {
      caller.require('view', 'devices');
      if (String(caller.deviceScope) !== String(input.scope)) {
        throw new ClusterError('unauthorized', 'the devices permission has changed: try again');
      }
      yield batch;
    }
  });
}

/** Returns the timeout of a command: a longer default than other commands have, unless `--timeout` is given. */
function timeoutOf({ typed, timeoutMs }: NodeCommandRuntime, defaultMs: number): number {
  return typed.some((one) => one.flag === 'timeout') ? timeoutMs : defaultMs;
}
