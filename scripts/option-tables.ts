/**
 * The tables of options in the documents. A table stands between `<!-- options FILE EXPORT [NAME…] -->` and `<!-- end -->`. Names select rows or
 * groups, and `-NAME` leaves one out. `NAME!` gives a group one row, without its parts.
 * A group that the page of common options lists gets one row with a link to that page.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { posix } from 'node:path';
import { expectedOf } from '../src/config/field-errors.ts';
import { type Field, formOf, isAllowedInFile, type Shape, findShortName } from '../src/config/field.ts';
import { defaultOf } from '../src/config/json-schema.ts';
import { durationToText, sizeToText } from '../src/config/units.ts';
import { headingToAnchor } from '../test/docs/links.ts';
import { loadDescribed } from './described-fields.ts';
import { toCode, toMarkdownTable } from './reference/markdown-table.ts';
import { splitIntoSections } from './reference/option-sections.ts';

const marked = /^(<!-- options (\S+) (\w+)([^>]*)-->\n)[^]*?^<!-- end -->/gm;
const commonPage = 'docs/reference/common-options.md';

/** A marked table, with the title and level of the heading above it. */
interface Table {
  readonly declaration: string;
  readonly rows: readonly Row[];
  readonly title: string;
  readonly level: number;
}

/** The documents that have such tables, each with the text that it should have. */
export async function createOptionTables(): Promise<ReadonlyMap<string, string>> {
  const pages = readdirSync('docs', { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.md'))
    .map((name) => [`docs/${name}`, readFileSync(`docs/${name}`, 'utf8')] as const)
    .filter(([, text]) => text.search(marked) >= 0);
  const files = [...new Set(pages.flatMap(([, text]) => [...text.matchAll(marked)].map(([, , file = '']) => file)))];
  const modules = await loadDescribed(files);
  const readTables = (text: string): Table[] =>
    Array.from(text.matchAll(marked), ({ 2: file = '', 3: declaration = '', 4: selection = '', index }) => {
      const field = modules[files.indexOf(file)]?.[declaration] as Field | undefined;
      if (field === undefined) throw new Error(`${file} does not export ${declaration}`);
      const prose = text
        .slice(0, index)
        .replaceAll(marked, '')
        .replaceAll(/^```[^]*?^```/gm, '');
      const [, hashes = '#', title = ''] = [...prose.matchAll(/^(#+) (.+)/gm)].at(-1) ?? [];
      return {
        declaration,
        rows: selectRows(field, selection.split(' ').filter(Boolean)),
        title,
        level: hashes.length,
      };
    });
  const common = new Map(readTables(readFileSync(commonPage, 'utf8')).map((table) => [signatureOf(table.rows), table]));
  return new Map(
    pages.map(([path, text]) => {
      const link = posix.relative(posix.dirname(path.replaceAll('\\', '/')), commonPage);
      const tables = readTables(text).map((table) => toSections(table, common, link));
      return [path, text.replaceAll(marked, (_all, begin: string) => `${begin}${tables.shift()}\n<!-- end -->`)];
    }),
  );
}

/** Groups count as the same if their fields have the same names, and the same ones are required or take a path. */
function signatureOf(rows: readonly Row[]): string {
  return rows
    .map((row) => [ownNameOf(row), row.field.traits.required === true, formOf(row.field).kind === 'path'].join())
    .toSorted()
    .join(' ');
}

function ownNameOf({ name }: Row): string {
  return name.slice(name.lastIndexOf('.') + 1);
}

function toSections({ declaration, rows, level }: Table, common: ReadonlyMap<string, Table>, link: string): string {
  const notes = new Map<string, string>();
  for (const { name, field } of rows) {
    const parts = listRows(field, '');
    const table = common.get(signatureOf(parts));
    if (table !== undefined) notes.set(name, describeCommonGroup(parts, table, link));
  }
  const shown = rows.filter(({ name }) => ![...notes.keys()].some((group) => name.startsWith(`${group}.`)));
  const sections = splitIntoSections(declaration, shown);
  return sections
    .map(([title, own]) => {
      const cells = own.map(({ name, field }) => [toCode(name), toDescription(field) + (notes.get(name) ?? '')]);
      const heading = sections.length === 1 ? '' : `${'#'.repeat(level + 1)} ${title}\n\n`;
      return heading + toMarkdownTable(['option', 'description'], cells);
    })
    .join('\n\n');
}

/** Each use of a common group may have its own defaults and ranges, so those stay beside the link. */
function describeCommonGroup(parts: readonly Row[], { title, rows }: Table, link: string): string {
  const types = new Map(rows.map((row) => [ownNameOf(row), takenBy(row.field)]));
  const defaults = parts
    .filter(({ field }) => field.traits.defaultValue !== undefined)
    .map(({ name, field }) => {
      const { takes, fallback } = describeField(field);
      return `${toCode(name)} defaults to ${fallback}${takes === types.get(name) ? '' : ` (${takes})`}`;
    });
  return ` ${[`For its fields, see [${title}](${link}#${headingToAnchor(title)})`, ...defaults].join('; ')}.`;
}

function selectRows(field: Field, selection: readonly string[]): readonly Row[] {
  const all = listRows(field, '');
  const wanted = selection.filter((word) => !word.startsWith('-'));
  const covered = (word: string): readonly Row[] => {
    const name = word.replaceAll(/^-|!$/g, '');
    const rows = all.filter((row) => row.name === name || (!word.endsWith('!') && row.name.startsWith(`${name}.`)));
    if (rows.length === 0) throw new Error(`there is no option ${name}`);
    return rows;
  };
  const left = new Set(selection.filter((word) => word.startsWith('-')).flatMap(covered));
  return (wanted.length === 0 ? all : wanted.flatMap(covered)).filter((row) => !left.has(row));
}

/** An option, with the names of the groups around it before its own. */
export interface Row {
  readonly name: string;
  readonly field: Field;
}

/** The options of a group and of all groups in it, by the names that a file uses. */
export function listRows(group: Field, prefix: string): readonly Row[] {
  const shape = shapeOf(group);
  return Object.entries(shape).flatMap(([own, field]) => {
    if (field.traits.isOld === true) return [];
    const name = prefix + (findShortName(shape, own, field) ?? own);
    return [{ name, field }, ...listRows(field, `${name}.`)];
  });
}

function shapeOf(field: Field): Shape {
  const form = formOf(field);
  if (form.kind === 'either') return Object.assign({}, ...form.choices.map(shapeOf)) as Shape;
  return form.kind === 'group' ? form.shape : {};
}

/** Type and default share the cell of the description, because four columns do not fit the site on a laptop. */
function toDescription(field: Field): string {
  const { takes, fallback, meaning } = describeField(field);
  return withDefault(`*${takes}*. ${meaning}`, fallback);
}

/** Appends the `fallback` of `describeField` to a description. */
export function withDefault(description: string, fallback: string): string {
  if (fallback === '') return description;
  return `${description} ${fallback === 'required' ? '**Required.**' : `**Default:** ${fallback}.`}`;
}

/** What a table says of a field. `fallback` is its default. */
export function describeField(field: Field): Readonly<Record<'takes' | 'fallback' | 'meaning', string>> {
  const [meaning = '', told] = (field.traits.doc ?? field.traits.about ?? '').split(/\s*@defaultValue\s+/);
  const defaultValue = defaultOf(field, true);
  const shown = typeof defaultValue === 'string' ? defaultValue : JSON.stringify(defaultValue);
  const declared = defaultValue === undefined || /^(?:\{\}|\[\])$/.test(shown) ? '' : toCode(shown);
  return { takes: takenBy(field), fallback: field.traits.required === true ? 'required' : (told ?? declared), meaning };
}

/** The type of a field, with its range. */
function takenBy(field: Field): string {
  const form = formOf(field);
  if (form.kind === 'either') {
    const current = form.choices.filter((one) => one.traits.isOld !== true);
    return [...new Set((isAllowedInFile(field) ? current.filter(isAllowedInFile) : current).map(takenBy))].join(' or ');
  }
  if (form.kind === 'choice') return [...new Set(form.words.map((word) => `\`${word}\``))].join(', ');
  if (form.kind === 'code') return codeTypes[expectedOf(field)] ?? 'object';
  if (form.kind === 'path' && form.takesPem) return 'PEM string or path';
  if (form.kind === 'list' && form.single !== false) return `${takenBy(form.item)} or array`;
  const name = typeNames[form.kind];
  return name === undefined ? expectedToType(expectedOf(field)) : name + rangeOf(field);
}

function rangeOf(field: Field): string {
  const form = formOf(field);
  if (form.kind !== 'duration' && form.kind !== 'size' && form.kind !== 'count' && form.kind !== 'number') return '';
  const show = { duration: durationToText, size: sizeToText, count: String, number: String }[form.kind];
  if (form.max < Number.MAX_SAFE_INTEGER) return `, ${show(form.min)} to ${show(form.max)}`;
  return form.min > 1 ? `, at least ${show(form.min)}` : '';
}

/** A free-form field declares its type only in the wording of its errors, such as `a list of steps with times`. */
function expectedToType(expected: string): string {
  const noun = expected.replace(/(?:,| that| with) .*/, '').replace(/^an? /, '');
  return noun === 'value' ? 'any' : noun.replace(/^list/, 'array');
}

/** Values that only a program can pass are objects, except for these. */
const codeTypes: Readonly<Record<string, string>> = {
  'a function': 'function',
  'a Uint8Array': 'Uint8Array',
  false: '`false`',
  "'start', 'new', { sequence } or { time }": '`start`, `new`, `{ sequence }` or `{ time }`',
};

const typeNames: Readonly<Record<string, string>> = {
  text: 'string',
  name: 'string',
  boolean: 'boolean',
  count: 'integer',
  number: 'number',
  duration: 'duration',
  size: 'size',
  address: '`host:port`',
  path: 'path',
  secret: 'secret',
  list: 'array',
  map: 'object',
  group: 'object',
  union: 'object',
};
