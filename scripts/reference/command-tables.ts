/** The generated parts of the reference of commands. */
import { commonFlags, loadCommands } from '../../src/cli/add-commands.js';
import type { configFields, flagFields } from '../../src/cli/config-fields.js';
import { type Field, formOf, type Shape, findShortName } from '../../src/config/field.js';
import { findSettings, isRepeated } from '../../src/config/settings.js';
import type { Command, CommandGroup } from '../../src/host/commands/command.js';
import { loadDescribed } from '../described-fields.js';
import { describeField, listRows, withDefault } from '../option-tables.js';
import { toCode, toMarkdownTable } from './markdown-table.js';

type Entry = Command | CommandGroup;

/** Each first word of a command, with a link to its section. */
export async function createCommandList(): Promise<string> {
  const entries = (await loadSorted()).filter((entry) => !nameOf(entry).includes(' '));
  const rows = entries.map((entry) => [
    `[\`${nameOf(entry)}\`](#scalebus-${nameOf(entry)})`,
    toSentence(entry.summary),
  ]);
  return toMarkdownTable(['command', 'what it does'], rows);
}

/** The flags that all commands have that connect to a node. */
export function createCommonFlagTable(): string {
  return toFlagTable(Object.values(commonFlags));
}

/** A section for each command except `node`. */
export async function createCommandSections(): Promise<string> {
  return (await loadSorted()).map(toSection).join('\n\n');
}

/** Each setting of `scalebus node` that has a flag, a variable or a short field. */
export async function createNodeSettingTable(): Promise<string> {
  const [module] = await loadDescribed(['src/cli/config-fields.ts']);
  const declared = module as { readonly configFields: typeof configFields; readonly flagFields: typeof flagFields };
  const names = new Map(listRows(declared.configFields, '').map(({ name, field }) => [field, name]));
  const shape: Shape = { ...declared.flagFields.shape, ...declared.configFields.shape };
  const rows = findSettings(shape).map(({ path, field }) => {
    const { flag, variable, key, about } = field.traits;
    const [first = ''] = path;
    const inFile =
      first in declared.flagFields.shape ? undefined : (names.get(field) ?? findShortName(shape, first, field));
    const { fallback, meaning } = describeField(field);
    const repeated = flag !== undefined && isRepeated(field) ? ' The flag can be repeated.' : '';
    const inEnvironment = variable === undefined ? '' : ` **Variable:** ${toCode(variable)}.`;
    const description = (meaning === about ? toSentence(meaning) : meaning) + repeated + inEnvironment;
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

function toSection(entry: Entry): string {
  const name = nameOf(entry);
  const heading = `${name.includes(' ') ? '###' : '##'} scalebus ${name}`;
  if (entry.kind === 'group') return `${heading}\n\n${toSentence(entry.summary)}`;
  const flags = Object.values(entry.inputs);
  const common = entry.usesNode ? ' It takes the [common flags](#common-flags).' : '';
  return [
    heading,
    ['```text', `scalebus ${entry.usage}`, '```'].join('\n'),
    toSentence(entry.summary) + common,
    ...(flags.length === 0 ? [] : [toFlagTable(flags)]),
  ].join('\n\n');
}

function toFlagTable(flags: readonly Field[]): string {
  const rows = flags.map((field) => {
    const { fallback, takes } = describeField(field);
    const form = formOf(field);
    const notes = [
      toMeaning(field.traits.about ?? ''),
      ...(form.kind === 'choice' ? [`One of ${takes}.`] : []),
      ...(form.kind === 'duration' ? bareUnits[form.bare ?? 'ms'] : []),
    ];
    return [toCode(field.traits.flag), fallback === '`false`' ? '' : fallback, notes.join(' ')];
  });
  return toMarkdownTable(['flag', 'default', 'description'], rows);
}

const bareUnits = { ms: ['A bare number counts milliseconds.'], s: ['A bare number counts seconds.'], refused: [] };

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
