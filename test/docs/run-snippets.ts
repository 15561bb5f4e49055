import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { drawLabel, type Program } from '../integration/process-fixture.ts';
import type { UserFolder } from '../package/user-folder.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { findOutputs, findSnippets, type Snippet } from './snippets.ts';

/** Blocks of a document that run together. */
export interface Example {
  /** Says where it is. */
  readonly name: string;
  readonly snippets: readonly Snippet[];
  /** What each block prints, by its group and number. */
  readonly outputs: ReadonlyMap<string | undefined, readonly string[]>;
}

const startTimeoutMs = 60_000;

/** Finds every marked block of the README and of the pages under `docs`, in a checkout of this project. */
export function findExamples(checkout: string): Example[] {
  const pages = readdirSync(join(checkout, 'docs'), { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.md'))
    .map((name) => join('docs', name));
  return ['README.md', ...pages.toSorted()].flatMap((document) => examplesOf(checkout, document));
}

/**
 * Runs an example as a reader would, in a folder where the package is installed. A block alone must end with 0. Blocks of a group are
 * started in their order, each once the one before has written a line; the last must end with 0, the others serve until they are
 * interrupted, which must end them too. What the document says that they print, they must print.
 */
export async function runExample({ snippets, outputs }: Example, folder: UserFolder): Promise<void> {
  const label = drawLabel();
  const tens = drawTens();
  const running: Program[] = [];
  await folder.isolate();
  for (const [index, snippet] of snippets.entries()) {
    const own = withPorts(withLabel(withPatientJoin(snippet.code, index), label), tens);
    folder.write(`snippet-${index}.mts`, own);
    const program = folder.start(`node snippet-${index}.mts`);
    running.push(program);
    if (index < snippets.length - 1) await program.until(/\n/, 0, startTimeoutMs);
  }
  const printed = (): string => running.map((one) => one.out + one.errors).join('\n');
  assert.equal(await running.at(-1)?.exit(startTimeoutMs), 0, printed());
  for (const [index, program] of running.entries()) {
    for (const line of outputs.get(snippets[index]?.group) ?? []) await program.until(lineToPattern(line));
    if (!program.isRunning) continue;
    program.kill('SIGINT');
    await program.exit();
  }
  // A node may report the faults that an example shows.
  // The stack of a handler is indented below its log line, and belongs to it.
  const errors = running.flatMap((program) => program.errors.split(/\n(?! {2})/));
  assert.deepEqual(
    errors.filter((line) => line !== '' && !/^scalebus \S+: \S+Z (?:error|warning) /.test(line)),
    [],
  );
}

/** The block as it stands, in a cluster of its own: other programs on this machine have the default label. */
export function withLabel(code: string, label: string): string {
  return code
    .replaceAll('createNode()', 'createNode({})')
    .replaceAll(/createNode\(\{(?![^}]*label:)/g, `createNode({ label: '${label}',`);
}

/** The block with a long wait for each seed that is running: a node that it names, or the node of an earlier block of its group. */
export function withPatientJoin(code: string, index: number): string {
  const patient = `$&, joinTimeoutMs: ${joinTimeoutMs}`;
  const named = code.replaceAll(/seeds: \[\w+\.address\](?![^}]*joinTimeout)/g, patient);
  return index === 0 ? named : named.replaceAll(/createNode\(\{ name: '\w+'(?= \})/g, patient);
}

/** A line of a document as a pattern: `...` stands for what differs each time. */
export function lineToPattern(line: string): RegExp {
  const parts = line.split('...').map((part) => part.replaceAll(/[\\^$.*+?()[\]{}|]/g, String.raw`\$&`));
  return new RegExp(`^${parts.join('.*')}$`, 'm');
}

function examplesOf(checkout: string, document: string): Example[] {
  const path = join(checkout, document);
  const outputs = new Map(findOutputs(path).map((output) => [output.group, output.code.split('\n')]));
  const groups = new Map<string, Snippet[]>();
  for (const snippet of findSnippets(path)) {
    const group = snippet.group?.split('/')[0];
    const name = group === undefined ? `${document}:${snippet.line}` : `${document} ${group}`;
    groups.set(name, [...(groups.get(name) ?? []), snippet]);
  }
  return [...groups].map(([name, snippets]) => ({
    name,
    outputs,
    snippets: snippets.toSorted((left, right) => numberOf(left) - numberOf(right)),
  }));
}

function numberOf(snippet: Snippet): number {
  return Number(snippet.group?.split('/')[1] ?? 0);
}

/** Ports 7710 to 7719 stand for ten of this example's own: another run on this machine may be at the same block. */
function withPorts(code: string, tens: number): string {
  return code.replaceAll(/\b771(\d)\b/g, `${tens}$1`);
}

/** A port without its last digit, below those that systems give to outgoing connections. */
function drawTens(): number {
  return 2000 + Math.floor(Math.random() * 1200);
}
