/**
 * The HTTP API for *workers*, programs in any language that handle job runs, stream records, calls or events. A worker
 * opens `take`, a streaming response that delivers *tasks*. It holds each task under a *lease*, a time limit, and sends
 * *entries* to `settle` to complete a task, fail it or renew its lease. Any node accepts `settle`, and forwards each
 * entry to the node that the task's id names.
 */
import { ClusterError, errorText, readField } from '../../base/errors.ts';
import type { OperationRequest } from '../../host/operations/operation-request.ts';
import { defineOperation } from '../../host/operations/operation.ts';
import { wiresOf } from '../../host/operations/wire.ts';
import type { SettledTask } from './api.ts';
import { type SettleEntry, settleFields, takeFields } from './options.ts';
import { type NodeStatus, workersContract, workersRef } from './wires.ts';
import { readWorkId, requireWork } from './work-permissions.ts';

const workerMethods = wiresOf(workersContract);
/**
 * Timeout for forwarding entries to their node. It is short, so that an unresponsive node does not delay the renewals
 * for other nodes.
 */
const forwardTimeoutMs = 2000;

/** The HTTP operations with which programs in any language take and settle work. */
export const operations = [
  defineOperation({
    summary: 'take the tasks of a job, consumer, service or group',
    http: 'POST /api/work/take',
    input: takeFields,
    hasStrictQuery: true,
    // `right` checks the caller's permission, `differs` is a note for the reference manual, and `handleHttp` is the
    // handler.
    right: requireWork,
    audit: ['job', 'stream', 'consumer', 'service', 'group'],
    recorded: { isPolled: true },
    events: 'The event `ready`, then `task` and `cancel`, and at last `end` or `failed`',
    differs: 'needs the permission `work`, `consume`, `provide` or `join`; see [Workers](../guide/workers.md)',
    handleHttp: (take, request) => request.api(workersRef).take(take, request),
  }),
  defineOperation({
    summary: 'complete or fail tasks, or renew their leases',
    http: 'POST /api/work/settle',
    input: settleFields,
    hasStrictQuery: true,
    right: ({ tasks }, caller) => {
      // The id of a task contains its node, and the permission and name of the job, stream, service or group.
      for (const { right, name } of tasks.map(({ id }) => readWorkId(id))) caller.require(right, name);
    },
    audit: false,
    differs: 'only for the account that took them',
    handleHttp: async ({ tasks }, request) => ({ tasks: await settle(tasks.map(readEntry), request) }),
  }),
];

/** Forwards the entries to their nodes, with one call per node, and returns the results in the order of the entries. */
async function settle(entries: readonly SettleEntry[], request: OperationRequest): Promise<readonly SettledTask[]> {
  const byNode = new Map<string, SettleEntry[]>();
  for (const entry of entries) {
    const { node } = readWorkId(entry.id);
    const nodeEntries = byNode.get(node) ?? [];
    nodeEntries.push(entry);
    byNode.set(node, nodeEntries);
  }
  const results = new Map<SettleEntry | undefined, SettledTask>();
  await Promise.all(
    Array.from(byNode, async ([node, nodeEntries]) => {
      for (const [index, result] of (await forward(node, nodeEntries, request)).entries()) {
        results.set(nodeEntries[index], result);
      }
    }),
  );
  return entries.flatMap((entry) => results.get(entry) ?? []);
}

/**
 * Validates and normalizes an entry. Generated clients send `null` for each unset field, so `null` normally means
 * unset. The exception is `progress: null` without a result or an error, which renews the lease. In the returned entry,
 * `working` is true exactly if the task continues.
 */
function readEntry(entry: SettleEntry): SettleEntry {
  const { result, resultError, error, code, details, stop, busy } = entry;
  const progress = entry.progress ?? undefined;
  const working = entry.working === true || progress !== undefined;
  const requestedActions = [
    (result ?? null) !== null,
    resultError,
    error !== undefined,
    working,
    stop,
    busy !== undefined,
  ];
  if (requestedActions.filter(Boolean).length > 1) {
    throw new ClusterError(
      'invalid-options',
      'give only one of result, resultError, error, working, stop and busy for a task',
    );
  }
  if (error === undefined && (code ?? details) !== undefined) {
    throw new ClusterError('invalid-options', 'code and details need error');
  }
  const retries = [entry.retry === false, entry.retryDelayMs !== undefined, entry.retryAtMs !== undefined];
  if (retries.filter(Boolean).length > 1 || (error === undefined && (retries.includes(true) || entry.exception))) {
    throw new ClusterError(
      'invalid-options',
      'give exception, and one of retry, retryDelay and retryAtMs, only with error',
    );
  }
  const hasOnlyProgress = entry.progress === null && [result, resultError, error].every((one) => one === undefined);
  return { ...entry, progress, working: working || hasOnlyProgress };
}

/**
 * Sends entries to the node of their tasks. If that node has stopped, this one applies them to the leases that it has
 * stored.
 */
async function forward(
  node: string,
  entries: readonly SettleEntry[],
  request: OperationRequest,
): Promise<readonly SettledTask[]> {
  const statuses = await callNode(node, entries, request);
  return Promise.all(
    statuses.map(async ({ hasStopped, ...status }, index): Promise<SettledTask> => {
      const entry = entries[index];
      if (hasStopped !== true || entry === undefined || readWorkId(entry.id).run === undefined) return status;
      try {
        return (await request.api(workersRef).settleLeasedRun(entry, request.caller.name)) ?? status;
      } catch (error) {
        return { id: entry.id, status: 'retry', error: errorText(error) };
      }
    }),
  );
}

/**
 * If the call fails, the node may have stopped. A task is then `lost` when the node is gone or has restarted (a higher
 * `epoch`), and otherwise the worker must `retry`.
 */
async function callNode(
  node: string,
  tasks: readonly SettleEntry[],
  { api, invoke, caller }: OperationRequest,
): Promise<readonly NodeStatus[]> {
  try {
    return await invoke(workerMethods.settle, { user: caller.name, tasks }, { node, timeoutMs: forwardTimeoutMs });
  } catch (error) {
    const members = api(workersRef).members();
    const owner = members.find(({ name, status }) => name === node && (status === 'alive' || status === 'suspect'));
    // A node announces the service when its first worker connects, and a fast worker can overtake that announcement.
    const failure = readField(error, 'code') === 'not-found' ? {} : { error: errorText(error) };
    return tasks.map(({ id }) =>
      owner === undefined || owner.epoch > readWorkId(id).epoch
        ? { id, status: 'lost', hasStopped: true }
        : { id, status: 'retry', ...failure, hasStopped: true },
    );
  }
}
