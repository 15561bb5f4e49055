/**
 * The tables of options in the documents. A table stands between `<!-- options FILE EXPORT [NAME…] -->` and `<!-- end -->`. Names select rows or
 * groups, and `-NAME` leaves one out. `NAME!` gives a group one row, without its parts.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { expectedOf } from '../src/config/faults.js';
import { type Field, formOf, isData, type Shape, unitNameOf } from '../src/config/field.js';
import { usualOf } from '../src/config/json-schema.js';
import { durationToText, sizeToText } from '../src/config/units.js';
import { loadDescribed } from './described-fields.js';
import { toCode, toMarkdownTable } from './reference/markdown-table.js';

const marked = /^(<!-- options (\S+) (\w+)([^>]*)-->\n)[^]*?^(<!-- end -->)/gm;

/** The documents that have such tables, each with the text that it should have. */
export async function createOptionTables(): Promise<ReadonlyMap<string, string>> {
  const pages = readdirSync('docs', { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.md'))
    .map((name) => [`docs/${name}`, readFileSync(`docs/${name}`, 'utf8')] as const)
    .filter(([, text]) => text.search(marked) >= 0);
  const files = [...new Set(pages.flatMap(([, text]) => [...text.matchAll(marked)].map(([, , file = '']) => file)))];
  const modules = await loadDescribed(files);
  const fill = (...[, begin, file = '', name = '', selection = '', end]: string[]): string => {
    const field = modules[files.indexOf(file)]?.[name] as Field | undefined;
    if (field === undefined) throw new Error(`${file} does not export ${name}`);
    return `${begin}${toTable(field, selection.split(' ').filter(Boolean))}\n${end}`;
  };
  return new Map(pages.map(([path, text]) => [path, text.replaceAll(marked, fill)]));
}

function toTable(field: Field, selection: readonly string[]): string {
  const all = listRows(field, '');
  const wanted = selection.filter((word) => !word.startsWith('-'));
  const covered = (word: string): readonly Row[] => {
    const name = word.replaceAll(/^-|!$/g, '');
    const rows = all.filter((row) => row.name === name || (!word.endsWith('!') && row.name.startsWith(`${name}.`)));
    if (rows.length === 0) throw new Error(`there is no option ${name}`);
    return rows;
  };
  const left = new Set(selection.filter((word) => word.startsWith('-')).flatMap(covered));
  const rows = (wanted.length === 0 ? all : wanted.flatMap(covered)).filter((row) => !left.has(row));
  return toMarkdownTable(['option', 'takes', 'default', 'meaning'], rows.map(toCells));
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
    const name = prefix + (unitNameOf(shape, own, field) ?? own);
    return [{ name, field }, ...listRows(field, `${name}.`)];
  });
}

function shapeOf(field: Field): Shape {
  const form = formOf(field);
  if (form.kind === 'either') return Object.assign({}, ...form.choices.map(shapeOf)) as Shape;
  return form.kind === 'group' ? form.shape : {};
}

function toCells({ name, field }: Row): readonly string[] {
  const { takes, fallback, meaning } = describeField(field);
  return [toCode(name), takes, fallback, meaning];
}

/** What a table says of a field. `fallback` is its default. */
export function describeField(field: Field): Readonly<Record<'takes' | 'fallback' | 'meaning', string>> {
  const [meaning = '', told] = (field.traits.doc ?? field.traits.about ?? '').split(/\s*@defaultValue\s+/);
  const usual = usualOf(field, true);
  const shown = typeof usual === 'string' ? usual : JSON.stringify(usual);
  const declared = usual === undefined || /^(?:\{\}|\[\])$/.test(shown) ? '' : toCode(shown);
  return { takes: takenBy(field), fallback: field.traits.required === true ? 'required' : (told ?? declared), meaning };
}

/** Shorter than the words of an error. */
function takenBy(field: Field): string {
  const form = formOf(field);
  if (!isData(field)) return 'code';
  if (form.kind === 'either') {
    return [...new Set(form.choices.filter((one) => isData(one) && one.traits.isOld !== true).map(takenBy))].join(
      ', or ',
    );
  }
  if (form.kind === 'choice') return form.words.map((word) => `\`${word}\``).join(', ');
  if (form.kind === 'duration' || form.kind === 'size' || form.kind === 'count' || form.kind === 'number') {
    const show = { duration: durationToText, size: sizeToText, count: String, number: String }[form.kind];
    const word = { duration: 'time', size: 'size', count: 'number', number: 'number' }[form.kind];
    if (form.most < Number.MAX_SAFE_INTEGER) return `${word}, ${show(form.least)} to ${show(form.most)}`;
    return form.least > 1 ? `${word}, from ${show(form.least)}` : word;
  }
  if (form.kind === 'data') return expectedOf(field).replace(/(?:,| that| with) .*/, '');
  if (form.kind === 'path' && form.takesPem) return 'PEM or path';
  return words[form.kind] ?? expectedOf(field);
}

const words: Readonly<Record<string, string>> = {
  text: 'text',
  name: 'text',
  boolean: '`true`, `false`',
  address: '`host:port`',
  path: 'path',
  secret: 'secret',
  list: 'list',
  map: 'names with values',
  group: 'fields',
  union: 'fields',
};
