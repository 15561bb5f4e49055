/** Checks that every command and flag in the documents exists. No command is run. */
import assert from 'node:assert/strict';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { stripVTControlCharacters } from 'node:util';
import type { Command } from 'commander';
import { benches } from '../../bench/catalogue.ts';
import { parseOptions } from '../../bench/options.ts';
import { others } from '../../bench/others.ts';
import { listRows } from '../../scripts/option-tables.ts';
import { explanationToLines } from '../../src/node/commands/explain-lines.ts';
import { configFileFields } from '../../src/cli/config-fields.ts';
import type { Flags } from '../../src/config/settings.ts';
import { resolveNodeConfig } from '../../src/cli/node-config.ts';
import { addCommands, loadCommands } from '../../src/cli/add-commands.ts';
import { buildCommands } from '../../src/cli/commands.ts';
import { errorText, readField } from '../../src/base/errors.ts';
import { simScenarios } from '../testing/sim-scenarios.ts';
import { KeptTerminal } from '../cli/cli-fixture.ts';
import { findAllBlocks, findDocuments, readNamedBlock } from './snippets.ts';

const documents = findDocuments();
const idleCommands = loadCommands().then((entries) => entries.map((entry) => ({ ...entry, run: () => undefined })));
const reference = readFileSync('docs/reference/commands.md', 'utf8');
const { scripts } = JSON.parse(readFileSync('package.json', 'utf8')) as { scripts: Record<string, string> };
/** Parts of the shell's own language that begin a line of ours. */
const shellWords: ReadonlySet<string> = new Set([
  'for',
  'do',
  'done',
  'case',
  'esac',
  '3)',
  '4)',
  'kill',
  'cd',
  'mkdir',
]);
/** Programs of others. */
const foreign: ReadonlySet<string> = new Set([
  'git',
  'curl',
  'mosquitto',
  'mosquitto_passwd',
  'mosquitto_pub',
  'mosquitto_sub',
  'coap-client',
  'coap-client-openssl',
  'socat',
  'python3',
  'go',
  'java',
  './worker',
  'thingsboard-gateway',
  'export',
  'printf',
  'od',
  'nc',
  'openssl',
  'jq',
  'psql',
  'echo',
  'sha256sum',
  'mv',
  'cp',
]);

describe('commands in the docs', () => {
  const found = documents.flatMap(commandsOf);

  it('are found', () => {
    for (const name of ['scalebus', 'npm', 'npx', 'mosquitto_pub', 'openssl']) {
      assert.ok(
        found.some(({ words }) => words[0] === name),
        name,
      );
    }
  });

  for (const { place, words } of found) {
    it(`are valid: ${words.join(' ')} (${place})`, async () => assert.equal(await faultOf(words), undefined));
  }

  it('would be rejected if they had a mistake', async () => {
    for (const line of [
      'scalebus subs /x',
      'scalebus sub /x --cuont 1',
      'scalebus sub /x --count many',
      'scalebus retained copy FROM',
      'scalebus node --prot 1',
      'npm run tests',
      'npm run bench -- rcp',
      'rm -rf /',
    ]) {
      assert.notEqual(await faultOf(line.split(' ')), undefined, line);
    }
  });
});

describe('the command reference', () => {
  it('has a section for each command, with exactly the flags of its help', async () => {
    const sections = new Map(
      reference.split(/^#{2,3} /m).map((section) => [section.slice(0, section.indexOf('\n')), section]),
    );
    const commands = findCommands(
      await buildCommands({ terminal: new KeptTerminal(), connect: () => assert.fail('a command has run') }),
    );
    assert.ok(commands.length > 50);
    assert.deepEqual(
      [...sections.keys()].filter((title) => title.startsWith('scalebus ')).toSorted(),
      commands.map(([name]) => name).toSorted(),
    );
    const common = sections.get('Common flags') ?? '';
    for (const [name, command] of commands) {
      const section = sections.get(name) ?? '';
      const isExempt = command.commands.length > 0 || common.includes(`(#${name.replaceAll(' ', '-')})`);
      const [, other, shared = ''] = /^It shares these flags with \[`(.+?)`\].*?: (.+)/m.exec(section) ?? [];
      const ofOther = flagsOf(sections.get(`scalebus ${other}`) ?? '').filter((flag) => shared.includes(`\`${flag}\``));
      const listed = [...flagsOf(section), ...ofOther, ...(isExempt ? [] : flagsOf(common))];
      const flags = command.options.map((option) => option.flags);
      assert.deepEqual(new Set(name === 'scalebus node' ? [...listed, '--json'] : listed), new Set(flags), name);
    }
  });

  it('lists exactly the environment variables that the source uses', () => {
    const source = readdirSync('src', { recursive: true, encoding: 'utf8' })
      .filter((name) => name.endsWith('.ts'))
      .map((name) => readFileSync(`src/${name}`, 'utf8'));
    assert.deepEqual(variablesOf(reference), variablesOf(source.join('\n')));
  });

  it('and the options reference list each field of a config file', () => {
    const pages = reference + readFileSync('docs/reference/options.md', 'utf8');
    assert.deepEqual(
      listRows(configFileFields, '').filter(({ name }) => !name.includes('.') && !pages.includes(`| \`${name}\` `)),
      [],
    );
  });
});

describe('the CLI guide', () => {
  it('shows a valid config file', () => {
    const folder = mkdtempSync(join(tmpdir(), 'scalebus-docs-'));
    try {
      const file = join(folder, 'node.yaml');
      writeFileSync(file, readNamedBlock('docs/guide/cli.md', 'node.yaml'));
      const config = resolveNodeConfig({ config: file }, {});
      assert.deepEqual([config.node.name, config.rules], ['gateway', [join(folder, 'rules/climate.yaml')]]);
      assert.deepEqual(config.node.seeds, ['10.0.0.2:7700', 'dns:nodes.example:7700']);
    } finally {
      rmSync(folder, { recursive: true });
    }
  });

  it('shows what `explain` prints', () => {
    const shown = explanationToLines({
      topic: '/alarm/b1',
      node: 'gateway',
      subscriptions: [{ id: 'log', patterns: ['/alarm/*'], group: undefined, priority: 0, local: true, broker: true }],
      nodes: [{ node: 'rules', epoch: 1, because: ['/alarm/**'], linked: true, suspect: false, inFlight: 0 }],
      groups: [
        {
          name: 'siren',
          strategy: 'oldest',
          members: [
            { node: 'gateway', members: 1, usable: true },
            { node: 'rules', members: 2, usable: true },
          ],
          winner: 'gateway',
        },
      ],
      responders: [{ node: 'rules', plain: 1, groups: [] }],
    });
    const text = shown.map(stripVTControlCharacters).join('\n');
    assert.equal(readNamedBlock('docs/guide/cli.md', 'explain'), text);
  });
});

/** The flags in the tables of a section. */
function flagsOf(section: string): string[] {
  return Array.from(section.matchAll(/^\| `(-[^`]+)`/gm), ([, flag = '']) => flag.replaceAll(String.raw`\|`, '|'));
}

interface Typed {
  readonly place: string;
  readonly words: readonly string[];
}

/** Commands in blocks of `sh`, and those between back quotes in the text. */
function commandsOf(document: string): Typed[] {
  const blocks = findAllBlocks(document)
    .filter(({ info }) => info === 'sh')
    .flatMap(({ place, text }) => linesOf(text).map((line) => ({ place, line })));
  const text = readFileSync(document, 'utf8').replaceAll(/^```[^]*?^```/gm, '');
  const inline = [...text.matchAll(/`((?:npm|npx|scalebus|\w+=\S+ npm) [^`]+)`/g)].map(([, line = '']) => ({
    place: document,
    line,
  }));
  return [...blocks, ...inline].flatMap(({ place, line }) =>
    split(line)
      .filter((words) => words.length > 0 && !shellWords.has(words[0] ?? ''))
      .map((words) => ({ place, words })),
  );
}

/** Lines without comments, with continued ones joined. */
function linesOf(text: string): string[] {
  return text.replaceAll('\\\n', ' ').split('\n');
}

/** The commands of one line, each as its words: quotes taken off, variables in front dropped, redirections and comments left out. */
function split(line: string): string[][] {
  const commands: string[][] = [[]];
  for (const [word] of line.matchAll(/#.*|'[^']*'|"[^"]*"|\|\||&&|[|;]|(?:[^\s'"|;&]|'[^']*')+/g)) {
    if (word.startsWith('#') || word === '<') break;
    if (['|', '||', '&&', ';'].includes(word)) commands.push([]);
    else commands.at(-1)?.push(word.replaceAll(/^['"]|['"]$/g, ''));
  }
  return commands.map((words) => words.slice(words.findIndex((word) => !/^[A-Z_]+=/.test(word))));
}

async function faultOf(words: readonly string[]): Promise<string | undefined> {
  const [first = '', ...rest] = words;
  if (first === 'node' && rest.some((word) => /\.m?ts$/.test(word))) return faultOfNode(rest);
  if (foreign.has(first)) return undefined;
  if (first === 'scalebus') return faultOfScalebus(rest);
  if (first === 'npx' && rest[0] === 'scalebus') return rest.length === 1 ? undefined : faultOfScalebus(rest.slice(1));
  if (first === 'npx') return faultOfNpx(rest);
  return first === 'npm' ? faultOfNpm(rest) : `${first} is not known`;
}

/** Our own command, or a tool of others. */
async function faultOfNpx([program, ...rest]: readonly string[]): Promise<string | undefined> {
  if (program === 'scalebus') return rest.length === 0 ? undefined : faultOfScalebus(rest);
  return program === 'esbuild' || program === 'mocha' ? undefined : `${program} is not known`;
}

/** Node.js runs a file of the checkout, or one that a document tells to write. */
function faultOfNode(words: readonly string[]): string | undefined {
  const file = words.find((word) => !word.startsWith('-')) ?? '';
  const isTold = documents.some((document) => readFileSync(document, 'utf8').includes(`\`${file}\``));
  return existsSync(file) || isTold ? undefined : `${file} is no file`;
}

function faultOfNpm([verb = '', ...rest]: readonly string[]): string | undefined {
  if (['ci', 'init', 'install', 'pack'].includes(verb)) return undefined;
  const script = verb === 'run' ? (rest[0] ?? '') : verb;
  if (scripts[script] === undefined) return `there is no script ${script}`;
  const args = rest.includes('--') ? rest.slice(rest.indexOf('--') + 1) : [];
  if (script === 'bench') return faultOfBench(args);
  return script === 'sim' ? faultOfSim(args) : undefined;
}

function faultOfBench(args: readonly string[]): string | undefined {
  const known = ['all', 'report', ...[...benches, ...others].map(({ name }) => name)];
  const words = args.map((word) => (/^(<\w+>|NAME)$/.test(word) ? 'rpc' : word));
  const own = others.some(({ name, ownArguments }) => ownArguments && name === words[0]);
  const parsed = parseOptions(own ? words.slice(0, 1) : words, known);
  return parsed.kind === 'text' && parsed.exitCode !== 0 ? parsed.text : undefined;
}

function faultOfSim(args: readonly string[]): string | undefined {
  const known = new Set(simScenarios.map(({ name }) => name));
  const flags = new Set(['--from', '--seeds', '--twice', '--json', '--help']);
  return args.find((word) => !/^\d+$/.test(word) && !known.has(word) && !flags.has(word));
}

/** Reads the words and flags, and runs no command: examples name files and addresses that are not ours. */
async function faultOfScalebus(args: readonly string[]): Promise<string | undefined> {
  const terminal = new KeptTerminal();
  const context = { terminal, connect: () => assert.fail('a command has run') };
  const program = await buildCommands(context, true);
  for (const node of program.commands) node.action(readNodeFlags);
  addCommands(program, await idleCommands, context);
  try {
    await program.parseAsync([...args], { from: 'user' });
    return undefined;
  } catch (error) {
    return readField(error, 'exitCode') === 0 ? undefined : errorText(error);
  }
}

function readNodeFlags(flags: Flags): void {
  assert.throws(() => resolveNodeConfig({ ...flags, config: '/no/such/file.yaml' }, {}), /ENOENT/);
}

/** The commands below one, each with all its words. */
function findCommands(parent: Command, words = 'scalebus'): (readonly [string, Command])[] {
  return parent.commands.flatMap((command) => {
    const name = `${words} ${command.name()}`;
    return [[name, command] as const, ...findCommands(command, name)];
  });
}

/** Leaves out the variables that one process of ours sets for another. */
function variablesOf(text: string): readonly string[] {
  const names = new Set(text.match(/SCALEBUS_[A-Z_]+/g));
  return [...names].filter((name) => !/^SCALEBUS_(?:PROCESS(?:_|$)|DEV_CHILD)/.test(name)).toSorted();
}
