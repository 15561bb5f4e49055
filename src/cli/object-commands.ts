import type { Command } from 'commander';
import pc from 'picocolors';
import { ClusterError, errorText } from '../core/errors.js';
import { toJson } from '../core/plain-json.js';
import { timeToText } from '../core/date-text.js';
import { type ObjectInfo, objectsContract, type TypeInfo } from '../features/objects/objects-contract.js';
import type { StreamCommandParts } from './add-stream-commands.js';
import { type GuestFlags, type GuestWork, textToValue } from './guest-commands.js';
import { createGuestClient } from './guest-client.js';

const { ask } = createGuestClient(objectsContract);

type TypeRow = TypeInfo & { readonly node: string };

/** Adds `scalebus objects …`. */
export function addObjectCommands(
  program: Command,
  { command, run }: Pick<StreamCommandParts, 'command' | 'run'>,
): void {
  const objects = program.command('objects').description('inspect and call keyed objects');
  command(objects, 'ls', 'list the types, with their objects and slots on each node').action((flags: GuestFlags) =>
    run(flags, async (work) => printRows(work, await readRows(work))),
  );
  command(objects, 'info <type> [key]', 'show a type, or who owns one object and why').action(
    (type: string, key: string | undefined, flags: GuestFlags) =>
      run(flags, async (work) => {
        const rows = await rowsOfType(work, type);
        if (key === undefined) printRows(work, rows);
        else await showObject(work, rows[0], key);
      }),
  );
  const call = command(objects, 'call <type> <key> <method> [input]', 'call a method of an object');
  call.action((type: string, key: string, method: string, text: string | undefined) =>
    run(call.opts<GuestFlags>(), async (work) => {
      const input = text === undefined ? undefined : textToValue(text, (note) => work.terminal.note(note));
      const nodes = await findNodes(work);
      const node = nodes.find((name) => name === work.guest.host.name) ?? (await rowsOfType(work, type))[0].node;
      work.terminal.line(toJson((await ask({ ...work, node }, 'call', { type, key, method, input })) ?? null));
    }),
  );
}

async function findNodes({ guest }: GuestWork): Promise<readonly string[]> {
  return (await guest.instances(objectsContract.name)).map(({ node }) => node).toSorted();
}

/** A node that does not answer is named, and the others are still shown. */
async function readRows(work: GuestWork): Promise<readonly TypeRow[]> {
  const nodes = await findNodes(work);
  const answers = await Promise.allSettled(nodes.map((node) => ask({ ...work, node }, 'types', undefined)));
  const rows: TypeRow[] = [];
  for (const [index, answer] of answers.entries()) {
    const node = nodes[index] ?? '';
    if (answer.status === 'rejected') work.terminal.note(`node ${node} did not answer: ${errorText(answer.reason)}`);
    else for (const info of answer.value) rows.push({ node, ...info });
  }
  return rows.toSorted((left, right) => left.type.localeCompare(right.type));
}

async function rowsOfType(work: GuestWork, type: string): Promise<readonly [TypeRow, ...TypeRow[]]> {
  const [first, ...others] = (await readRows(work)).filter((row) => row.type === type);
  if (first !== undefined) return [first, ...others];
  throw new ClusterError('not-found', `no node defines the object type ${type}; see scalebus objects ls`);
}

function printRows({ terminal, json }: GuestWork, rows: readonly TypeRow[]): void {
  if (rows.length === 0 && !json) terminal.note('no node defines a type of objects; see node.objects.define');
  for (const row of rows) terminal.line(json ? toJson(row) : rowToLine(row));
}

function rowToLine({
  type,
  node,
  records,
  loaded,
  owned,
  slots,
  copies,
  moving,
  incomplete,
  partial,
}: TypeRow): string {
  const notes = Object.entries({ moving, 'without a complete copy': incomplete, partial })
    .filter(([, count]) => count > 0)
    .map(([what, count]) => pc.yellow(`, ${count} ${what}`));
  return `${pc.cyan(type)} on ${node}: ${records} stored, ${loaded} loaded; owns ${owned} of ${slots} slots${notes.join('')}; copies ${copies}`;
}

async function showObject(work: GuestWork, { node, type }: TypeRow, key: string): Promise<void> {
  const seen = await ask({ ...work, node }, 'info', { type, key });
  const info =
    seen.owner === undefined || seen.owner === node
      ? seen
      : await ask({ ...work, node: seen.owner }, 'info', { type, key });
  const lines = work.json ? [toJson({ type, key, ...info })] : objectToLines(info);
  for (const line of lines) work.terminal.line(line);
}

function objectToLines({ slot, owner, copy, ranked, state, stored }: ObjectInfo): readonly string[] {
  const reasons = {
    placed: 'the first one owns it',
    moving: 'it moves to the first one',
    'taking-over': 'a node is taking it over',
    'no-nodes': 'no node can own it',
  };
  const size = stored === undefined ? 'nothing' : `${stored.bytes} bytes`;
  return [
    `owner     ${pc.cyan(owner ?? 'none')}`,
    `copy      ${copy ?? 'none'}`,
    `why       the key is in slot ${slot}, which prefers the nodes ${ranked.join(', ')}; ${reasons[state]}`,
    `stored    ${owner === undefined ? 'unknown' : size}`,
    ...(stored?.reminders ?? []).map(
      ({ name, atMs, failures }) =>
        `reminder  ${name} at ${timeToText(atMs)}${failures > 0 ? `, failures: ${failures}` : ''}`,
    ),
  ];
}
