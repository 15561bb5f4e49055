import type { Command } from 'commander';
import { ClusterError } from '../core/errors.js';
import { withoutUndefined } from '../core/option-checks.js';
import { toJson } from '../core/plain-json.js';
import { sleep } from '../core/time/waiting.js';
import { readSources, refuseFaults } from '../state/resources/read-sources.js';
import { noRegistryError } from '../state/resources/node-resources.js';
import { resourceContract } from '../state/resources/resource-contract.js';
import { holdProcess, NodeClock } from '../io/nodejs/node-clock.js';
import { readResourceFiles } from '../state/resources/api/resource-files.js';
import type { NodeReport, ResourceCommit, ResourceSource } from '../state/resources/api.js';
import type { StreamCommandParts } from './add-stream-commands.js';
import type { GuestFlags, GuestWork } from './guest-commands.js';
import { readVariable } from '../config/settings.js';
import { commitToLines, differenceToLines, reportToLines, resourceToLine, revisionToLine } from './resource-lines.js';
import { createGuestClient } from './guest-client.js';

const { ask } = createGuestClient(resourceContract, async (guest) => {
  const nodes = await findServingNodes(guest);
  if (nodes.length === 0) throw noRegistryError();
  return nodes.includes(guest.host.name) ? guest.host.name : nodes[0];
});

interface Flags extends GuestFlags {
  readonly file?: readonly string[];
  readonly wait?: boolean;
  readonly yaml?: boolean;
  readonly to?: string;
}

/** Adds `scalebus apply`, `diff`, `get`, `history`, `rollback`, `delete` and `status`. */
export function addResourceCommands(
  program: Command,
  { command, run, gather }: Pick<StreamCommandParts, 'command' | 'run' | 'gather'>,
): void {
  const file = ['-f, --file <PATH>', 'YAML file, or a folder of them; can be repeated', gather] as const;
  const wait = ['--wait', 'wait until each node has applied the change; fail if one has not'] as const;
  command(program, 'apply', 'write documents to the cluster as one commit')
    .requiredOption(...file)
    .option(...wait)
    .action((flags: Flags) =>
      run(flags, async (work) => showCommit(work, flags, await ask(work, 'apply', await read(work, flags)))),
    );
  command(program, 'diff', 'check documents and show what apply would change')
    .requiredOption(...file)
    .action((flags: Flags) =>
      run(flags, async (work) => print(work, await ask(work, 'diff', await read(work, flags)), differenceToLines)),
    );
  command(program, 'get [resource] [name]', 'list the resources: all, KIND or KIND/NAME')
    .option('--yaml', 'print the documents')
    .action((kind: string | undefined, name: string | undefined, flags: Flags) =>
      run(flags, (work) => showResources(work, flags, toFilter(kind, name))),
    );
  command(program, 'history [resource] [name]', 'list the commits: all, of KIND or of KIND/NAME').action(
    (kind: string | undefined, name: string | undefined, flags: Flags) =>
      run(flags, async (work) =>
        print(work, await ask(work, 'history', toFilter(kind, name)), (one) => [revisionToLine(one)]),
      ),
  );
  command(program, 'rollback [resource] [name]', 'undo the last change: of all, of KIND or of KIND/NAME')
    .option('--to <REVISION>', 'restore this revision')
    .option(...wait)
    .action((kind: string | undefined, name: string | undefined, flags: Flags) => {
      const query = withoutUndefined({ ...toFilter(kind, name), revision: toRevision(flags.to) });
      return run(flags, async (work) => showCommit(work, flags, await ask(work, 'rollback', query)));
    });
  command(program, 'delete [resource...]', 'delete resources: KIND/NAME, or those of a file')
    .option(...file)
    .option(...wait)
    .action((ids: readonly string[], flags: Flags) => run(flags, (work) => deleteResources(work, flags, ids)));
  command(program, 'status', 'show the revision of each node, and what is starting or has failed').action(
    (flags: Flags) =>
      run(flags, async (work) => showReports(work, await ask(work, 'status', {}), 'not all nodes are ready')),
  );
}

/** A node that has just started is still loading the service. */
async function findServingNodes(guest: GuestWork['guest']): Promise<readonly string[]> {
  for (let attempt = 0; ; attempt += 1) {
    const instances = await guest.instances(resourceContract.name);
    if (instances.length > 0 || attempt === 20) return instances.map(({ node }) => node);
    await sleep(holdProcess(new NodeClock()), 100);
  }
}

function read({ terminal }: GuestWork, { file = [] }: Flags): Promise<readonly ResourceSource[]> {
  return readResourceFiles(file, readVariable(terminal.env, 'SCALEBUS_CODE_KEY'));
}

function print<Item>(
  { terminal, json }: GuestWork,
  items: readonly Item[],
  toLines: (item: Item) => readonly string[],
): void {
  for (const item of items) for (const line of json ? [toJson(item)] : toLines(item)) terminal.line(line);
}

async function showCommit(work: GuestWork, { wait }: Flags, commit: ResourceCommit): Promise<void> {
  print(work, [commit], commitToLines);
  if (wait !== true) return;
  const { revision } = commit;
  // The reports come after the end of the wait.
  const reports = await ask({ ...work, timeoutMs: work.timeoutMs + 5000 }, 'status', {
    revision,
    waitMs: work.timeoutMs,
  });
  showReports(work, reports, `revision ${revision} is committed, but not all nodes are ready`);
}

function showReports(work: GuestWork, reports: readonly NodeReport[], message: string): void {
  print(work, reports, reportToLines);
  const others = reports.filter(({ state }) => state !== 'ready' && state !== 'unused');
  if (others.length === 0) return;
  const code = others.some(({ state }) => state === 'failed') ? 'remote' : 'deadline-exceeded';
  throw new ClusterError(code, `${message}: ${others.map(({ node }) => node).join(', ')}`);
}

async function showResources(work: GuestWork, { yaml }: Flags, query: { readonly filter?: string }): Promise<void> {
  const resources = await ask(work, 'get', query);
  const isOne = query.filter?.includes('/') === true;
  if (isOne && resources.length === 0) {
    throw new ClusterError('not-found', `there is no resource ${query.filter ?? ''}`);
  }
  const width = resources.reduce((most, { id }) => Math.max(most, id.length), 0);
  print(work, resources, (one) =>
    yaml === true || isOne ? ['---', one.text.replace(/\n$/, '')] : [resourceToLine(one, width)],
  );
}

async function deleteResources(work: GuestWork, flags: Flags, words: readonly string[]): Promise<void> {
  const { drafts, faults } = await readSources(await read(work, flags), () => '');
  if (faults.length > 0) throw refuseFaults(faults);
  const [kind = '', ...names] = words;
  const named = kind.includes('/') || names.length === 0 ? words : names.map((name) => `${kind}/${name}`);
  const ids = [...named, ...drafts.keys()];
  if (ids.length === 0) throw new ClusterError('invalid-options', 'give KIND/NAME or --file PATH');
  await showCommit(work, flags, await ask(work, 'delete', ids));
}

function toFilter(kind: string | undefined, name: string | undefined): { readonly filter?: string } {
  if (kind === undefined) return {};
  if (/^\d+$/.test(kind)) {
    throw new ClusterError('invalid-options', `${kind} is no kind; to restore a revision, use rollback --to ${kind}`);
  }
  return { filter: name === undefined ? kind : `${kind}/${name}` };
}

function toRevision(text: string | undefined): number | undefined {
  if (text === undefined) return undefined;
  if (/^\d+$/.test(text)) return Number(text);
  throw new ClusterError('invalid-options', `--to is ${JSON.stringify(text)}; expected a revision of the history`);
}
