import { findYamlWarnings } from '../../config/yaml-warnings.ts';
import type { GuestCommandRuntime } from '../../host/commands/command.ts';
import type { NodeReport, ResourceInfo } from '../../state/resources/api.ts';
import { apply } from '../../state/resources/api/resource-changes.ts';
import { readResourceFiles } from '../../state/resources/api/resource-files.ts';
import { commitToLines, reportToLines } from '../../state/resources/commands/resource-lines.ts';
import { resourceWires } from '../../state/resources/operations.ts';
import { readSources } from '../../state/resources/read-sources.ts';
import { tenantOf } from '../../state/resources/stored-resource.ts';
import { layout, listYamlFiles } from './project-layout.ts';

const readyMaxMs = 20_000;

/**
 * Applies the resource files of the project for `scalebus dev`, as one commit. It then waits for the nodes, prints
 * their problems, and lists the resources that are running but are in no file.
 *
 * `codeKey` is the secret that resources with code need. `waitWhileStarting` waits briefly and resolves with true while
 * the nodes are still starting, and otherwise resolves with false.
 */
export async function applyResources(
  { call, terminal }: GuestCommandRuntime,
  codeKey: string | undefined,
  waitWhileStarting: () => Promise<boolean>,
): Promise<void> {
  const sources = await readResourceFiles(listYamlFiles('.', layout.resources), codeKey);
  for (const warning of sources.flatMap(findYamlWarnings)) terminal.note(warning);
  if (sources.length > 0) {
    const commit = await call(apply, sources);
    for (const line of commitToLines(commit)) terminal.line(line);
    const fetchStatus = () => call(resourceWires.status, { revision: commit.revision, waitMs: readyMaxMs });
    for (const line of await findProblems(fetchStatus, waitWhileStarting)) terminal.note(line);
  }
  // `drafts` has the resources of the files by id. Their digests are not needed, so the hash function is a stub.
  const { drafts } = await readSources(sources, () => '');
  for (const { id } of (await call(resourceWires.get, {})).filter((one) => mayComeFromProject(one))) {
    if (!drafts.has(id)) terminal.line(`${id} is in no file, and runs on. To end it: npx scalebus delete ${id}`);
  }
}

/**
 * Whether a running resource could have come from a file of the project. A project's file can create a resource for a
 * tenant only with a `tenant` field. If a tenant's resource has no such field in its source text, the tenant has
 * applied it through its own login.
 */
export function mayComeFromProject({ id, text }: Pick<ResourceInfo, 'id' | 'text'>): boolean {
  return tenantOf(id) === undefined || /\btenant["']?\s*:/.test(text);
}

/**
 * Returns lines about the nodes that have problems. While all nodes are ready and something is merely waiting, it polls
 * again. `waitWhileStarting` waits between two polls, and resolves with false once the nodes have had enough time to
 * start.
 */
export async function findProblems(
  fetchStatus: () => Promise<readonly NodeReport[]>,
  waitWhileStarting: () => Promise<boolean>,
): Promise<readonly string[]> {
  for (;;) {
    const reports = await fetchStatus();
    const lines = reports.flatMap(reportToProblems);
    const hasFailed = reports.some(({ state }) => state !== 'ready');
    if (lines.length === 0 || hasFailed || !(await waitWhileStarting())) return lines;
  }
}

function reportToProblems(report: NodeReport): readonly string[] {
  // Omit the node's warnings that data is at risk, because new data always is until it has been replicated. `scalebus
  // status` still shows them.
  const warnings = (report.concerns ?? []).filter(({ kind }) => kind !== 'at-risk');
  const lines = reportToLines({ ...report, concerns: warnings });
  // The first line only gives the node's state, so a ready node with a single line has no problems.
  return lines.length > 1 || report.state !== 'ready' ? lines : [];
}
