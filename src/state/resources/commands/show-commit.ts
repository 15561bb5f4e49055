/**
 * Prints the result of a command that changes resources, and the status report of each node. A report says which
 * revision (commit number) the node has applied, and whether its resources are ready.
 */
import { call } from '../../../cluster/rpc/contract.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { GuestCommandRuntime, CommandRuntime } from '../../../host/commands/command.ts';
import { flag, toggle } from '../../../host/operations/inputs.ts';
import { defineWire, idempotent } from '../../../host/operations/wire.ts';
import type { NodeReport, ResourceCommit } from '../api.ts';
import { resourceService as service } from '../api/resource-changes.ts';
import { foldWarnings } from './fold-warnings.ts';
import { mergeFullQueues } from './merge-full-queues.ts';
import {
  causeToLines,
  commitToLines,
  lagsToLines,
  noticesToLines,
  reportToLines,
  weakPointsToLines,
} from './resource-lines.ts';

/**
 * A request for a node's report. With a revision, the node responds once it has applied it, and omits the resources
 * that need no attention.
 */
export interface ReportQuery {
  readonly revision?: number;
  readonly waitMs?: number;
  /**
   * Waits only for the resources of this tenant. Revisions are hidden from tenants, so `status` then waits for the
   * newest one.
   */
  readonly tenant?: string;
}

/** Returns the report of each node. */
export const status = defineWire(service, 'status', call<ReportQuery, readonly NodeReport[]>(idempotent));

/** The `--wait` flag of the commands that commit. */
export const waitFlag = flag('--wait', 'wait until each node has applied the change; fail if one has not', toggle);

/** Prints a commit, and with `wait` the reports of the nodes. */
export async function showCommit(
  runtime: GuestCommandRuntime,
  commit: ResourceCommit,
  input: { readonly wait: boolean },
): Promise<void> {
  runtime.print(commit, commitToLines(commit));
  if (!input.wait) return;
  const [{ revision }, { timeoutMs }] = [commit, runtime];
  // Allow extra time, because the reports arrive only after the wait has ended.
  const reports = await runtime.call(status, { revision, waitMs: timeoutMs }, { timeoutMs: timeoutMs + 5000 });
  // Revision numbers are hidden from tenants, who always get 0.
  const subject = revision === 0 ? 'the change' : `revision ${revision}`;
  showReports(runtime, reports, `${subject} is committed, but not all nodes are ready`);
}

/**
 * Prints reports, and throws unless all nodes are ready. The text begins with the causes of the warnings, while the JSON
 * has each report as its node sent it.
 */
export function showReports(
  { print, hint }: Pick<CommandRuntime, 'print' | 'hint'>,
  reports: readonly NodeReport[],
  message: string,
): void {
  const folded = foldWarnings(mergeFullQueues(reports));
  for (const [index, report] of reports.entries()) {
    const causeLines = index === 0 ? folded.causes.flatMap(causeToLines) : [];
    print(report, [...causeLines, ...reportToLines(folded.reports[index] ?? report)]);
  }
  for (const line of [...noticesToLines(reports), ...lagsToLines(reports), ...weakPointsToLines(reports)]) hint(line);
  const notReady = reports.filter(({ state }) => state !== 'ready' && state !== 'unused');
  if (notReady.length === 0) return;
  const code = notReady.some(({ state }) => state === 'failed') ? 'remote' : 'deadline-exceeded';
  throw new ClusterError(code, `${message}: ${notReady.map(({ node }) => node).join(', ')}`);
}
