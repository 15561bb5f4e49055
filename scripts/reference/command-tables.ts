/** The generated parts of the reference of commands. */
import { readFileSync } from 'node:fs';
import { isDeepStrictEqual } from 'node:util';
import { commonFlags, loadCommands } from '../../src/cli/add-commands.ts';
import type { configFields, flagFields } from '../../src/cli/config-fields.ts';
import { type Field, formOf, type Shape, findShortName } from '../../src/config/field.ts';
import { findSettings, isRepeated } from '../../src/config/settings.ts';
import type { Command, CommandGroup } from '../../src/host/commands/command.ts';
import { loadDescribed } from '../described-fields.ts';
import { describeField, listRows, withDefault } from '../option-tables.ts';
import { toCode, toMarkdownTable } from './markdown-table.ts';

type Entry = Command | CommandGroup;
type FlagRow = readonly [flag: string, description: string];
/** The rows in the table of each command that already has its section. */
type FlagTables = Map<string, readonly FlagRow[]>;

const flagHeads = ['flag', 'description'];
/** Fewer shared flags than this are quicker to read again than to look up. */
const sharedFlagsMin = 3;

/** Each first word of a command, with a link to its section. */
export async function createCommandList(): Promise<string> {
  const names = (await loadSorted()).map(nameOf).filter((name) => !name.includes(' '));
  return `${names.map(toLink).join(', ')}.`;
}

/** The flags that all commands have that connect to a node, and the commands without them. */
export async function createCommonFlagTable(): Promise<string> {
  const others = (await loadSorted()).filter((entry) => entry.kind === 'command' && !entry.usesNode).map(nameOf);
  const table = toMarkdownTable(flagHeads, Object.values(commonFlags).map(toFlagRow));
  return `${table}\n\nThese commands have only their own flags: ${['node', ...others].toSorted().map(toLink).join(', ')}.`;
}

/** A section for each command except `node`. */
export async function createCommandSections(): Promise<string> {
  const tables: FlagTables = new Map();
  return (await loadSorted()).map((entry) => toSection(entry, tables)).join('\n\n');
}

/** Each setting of `scalebus node` that has a flag, a variable or a short field. One that the page of options explains gets only its help text. */
export async function createNodeSettingTable(): Promise<string> {
  const [module] = await loadDescribed(['src/cli/config-fields.ts']);
  const declared = module as { readonly configFields: typeof configFields; readonly flagFields: typeof flagFields };
  const names = new Map(listRows(declared.configFields, '').map(({ name, field }) => [field, name]));
  const shape: Shape = { ...declared.flagFields.shape, ...declared.configFields.shape };
  const optionsPage = readFileSync('docs/reference/options.md', 'utf8');
  const rows = findSettings(shape).map(({ path, field }) => {
    const { flag, variable, key, about } = field.traits;
    const [first = ''] = path;
    const inFile =
      first in declared.flagFields.shape ? undefined : (names.get(field) ?? findShortName(shape, first, field));
    const { fallback, meaning } = describeField(field);
    const repeated = flag !== undefined && isRepeated(field) ? ' The flag can be repeated.' : '';
    const inEnvironment = variable === undefined ? '' : ` **Variable:** ${toCode(variable)}.`;
    const isBrief = about !== undefined && (meaning === about || optionsPage.includes(meaning));
    const description = (isBrief ? toMeaning(about.replace(/; default \w+$/, '')) : meaning) + repeated + inEnvironment;
    return [
      toCode(flag),
      [key, inFile].flatMap((name) => (name === undefined ? [] : toCode(name))).join(' or '),
      // A field of a group is required only if that group is used.
      withDefault(description, field.traits.required === true ? '' : fallback),
    ];
  });
  return toMarkdownTable(['flag', 'field', 'description'], rows);
}

async function loadSorted(): Promise<readonly Entry[]> {
  return (await loadCommands()).toSorted((left, right) => (nameOf(left) < nameOf(right) ? -1 : 1));
}

/** The words of a command without its arguments. */
function nameOf({ usage }: Entry): string {
  return usage.replace(/ [<[].*/, '');
}

function toLink(name: string): string {
  return `[${toCode(name)}](#scalebus-${name.replaceAll(' ', '-')})`;
}

function toSection(entry: Entry, tables: FlagTables): string {
  const name = nameOf(entry);
  const heading = `${name.includes(' ') ? '###' : '##'} scalebus ${name}`;
  if (entry.kind === 'group') return `${heading}\n\n${toSentence(entry.summary)}`;
  const positionals = entry.usage.slice(name.length).trim();
  return [
    heading,
    toSentence(entry.summary) + (positionals === '' ? '' : ` **Arguments:** ${toCode(positionals)}.`),
    ...describeFlags(name, Object.values(entry.inputs).map(toFlagRow), tables),
  ].join('\n\n');
}

/** Refers to an earlier command for the flags that it has in common with this one, and adds the others to `tables`. */
function describeFlags(name: string, rows: readonly FlagRow[], tables: FlagTables): readonly string[] {
  const [best] = [...tables]
    .map(([other, listed]) => ({
      other,
      shared: rows.filter((row) => listed.some((one) => isDeepStrictEqual(one, row))),
    }))
    .filter(({ shared }) => shared.length >= sharedFlagsMin)
    .toSorted((left, right) => right.shared.length - left.shared.length);
  const own = rows.filter((row) => best?.shared.includes(row) !== true);
  tables.set(name, own);
  return [
    ...(best === undefined
      ? []
      : [`It shares these flags with ${toLink(best.other)}: ${best.shared.map(([flag]) => flag).join(', ')}.`]),
    ...(own.length === 0 ? [] : [toMarkdownTable(flagHeads, own)]),
  ];
}

function toFlagRow(field: Field): FlagRow {
  const { fallback, takes } = describeField(field);
  const form = formOf(field);
  const notes = [
    toMeaning(field.traits.about ?? ''),
    ...(form.kind === 'choice' ? [`One of ${takes}.`] : []),
    ...(form.kind === 'duration' ? bareUnits[form.bare ?? 'ms'] : []),
  ];
  return [toCode(field.traits.flag), withDefault(notes.join(' '), fallback === '`false`' ? '' : fallback)];
}

/** The page says once that a bare number counts milliseconds. */
const bareUnits = { ms: [], s: ['A bare number counts seconds.'], refused: ['It needs a unit.'] };

/** Makes a sentence of a text for `--help`. */
function toSentence(text: string): string {
  return toMarkdown(text).replace(/^[a-z]/, (letter) => letter.toUpperCase());
}

/** The text of a flag can begin with one of its values, as in `start, new, …`. That word keeps its case. */
function toMeaning(text: string): string {
  return /^[a-z-]+(?::|, (?!or )| or )/.test(text) ? toMarkdown(text) : toSentence(text);
}

function toMarkdown(text: string): string {
  const escaped = text.replaceAll(/[<*]/g, String.raw`\$&`);
  return `${escaped.replaceAll(/(?<![\w-])(?:--[a-z][a-z-]*|SCALEBUS_\w+)/g, (name) => toCode(name))}.`;
}
