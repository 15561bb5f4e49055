import { errorText, readField, withoutCode } from '../../../base/errors.ts';
import type { GuestCommandRuntime } from '../../../host/commands/command.ts';
import { noticesWire, warningsWire } from '../../../host/health-wire.ts';
import { operationsContract } from '../../../host/operations-service/operations-contract.ts';
import { wiresOf } from '../../../host/operations/wire.ts';
import type { NodeReport } from '../api.ts';
import { status } from './show-commit.ts';

/**
 * Fetches the report of each node for `scalebus status`. Without a registry no node collects them, so the command calls
 * each member itself. That needs the cluster key: a console does not relay these calls.
 */
export async function fetchReports(runtime: GuestCommandRuntime): Promise<readonly NodeReport[]> {
  try {
    return await runtime.call(status, {});
  } catch (error) {
    const hasNoRegistry = readField(error, 'code') === 'not-found' && readField(error, 'node') === undefined;
    if (!hasNoRegistry || runtime.usesLogin()) throw error;
  }
  const names = (await runtime.guest.members()).map(({ name }) => name).toSorted();
  return Promise.all(names.map((name) => fetchHealth(runtime, name)));
}

async function fetchHealth({ call }: GuestCommandRuntime, node: string): Promise<NodeReport> {
  const empty = { node, revision: 0, parts: [], resources: [] };
  try {
    const [{ unsettled }, warnings, notices] = await Promise.all([
      call(wiresOf(operationsContract).condition, undefined, { node }),
      call(warningsWire, undefined, { node }),
      call(noticesWire, undefined, { node }),
    ]);
    return {
      ...empty,
      // A node that has a registry, and is still loading its resources, must not pass for one without.
      state: unsettled.length === 0 ? 'unused' : 'starting',
      parts: unsettled.map((reason) => ({ name: 'node', state: 'starting', reason })),
      ...(warnings.length > 0 && { concerns: warnings }),
      ...(notices.length > 0 && { notices }),
    };
  } catch (error) {
    const link = { name: 'link', state: 'failed', reason: withoutCode(errorText(error)) } as const;
    return { ...empty, state: 'unreachable', parts: [link] };
  }
}
