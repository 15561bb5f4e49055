import { isAlias, isMap, isScalar, isSeq, type LineCounter, type ParsedNode, Scalar } from 'yaml';
import { findSpelling, suggestName } from '../../config/similar-names.js';
import type { PlacedText, ReportFault, TextPlace } from '../../expression/api.js';

/** The fields of a map in a YAML file. */
export interface YamlFields {
  readonly place: TextPlace;
  find(name: string): ParsedNode | undefined;
}

/** Reads nodes of a YAML document. Whatever is not as expected is reported with its position. */
export class YamlReader {
  readonly #text: string;
  readonly #lines: LineCounter;
  readonly #report: ReportFault;

  constructor(text: string, lines: LineCounter, report: ReportFault) {
    this.#text = text;
    this.#lines = lines;
    this.#report = report;
  }

  /** A map with these fields and no others; `undefined` if the node is something else. */
  fields(node: ParsedNode | null | undefined, what: string, known: readonly string[]): YamlFields | undefined {
    const place = this.place(node);
    if (!isMap(node)) {
      this.#report(place, what, describe(node));
      return undefined;
    }
    const found = new Map<string, ParsedNode>();
    for (const { key, value } of node.items) {
      const given = isScalar(key) ? String(key.value) : '';
      const name = findSpelling(given, known);
      if (name === undefined) this.#report(this.place(key), `one of ${known.join(', ')}`, suggestName(given, known));
      else if (found.has(name)) this.#report(this.place(key), `the field ${name} once`, `${given} as well`);
      else if (value !== null) found.set(name, value);
    }
    return { place, find: (name) => found.get(name) };
  }

  /** A text. A number or a word such as `true` counts as the text that the file has, because an expression may look like that. */
  text(node: ParsedNode, what: string): PlacedText | undefined {
    const text = isScalar(node) ? scalarText(node) : '';
    if (text.trim() !== '') {
      return { text, place: (offset) => this.#placeIn(node, text, offset) };
    }
    this.#report(this.place(node), what, describe(node));
    return undefined;
  }

  /** One text or a list of them. */
  texts(node: ParsedNode, what: string): PlacedText[] {
    const nodes = isSeq(node) ? node.items : [node];
    if (nodes.length === 0) this.#report(this.place(node), what, 'an empty list');
    return nodes.map((item) => this.text(item, what)).filter((text) => text !== undefined);
  }

  /** A whole number of at least 1. */
  count(node: ParsedNode, what: string): number | undefined {
    // Some programs write every number in quotes.
    const value = isScalar(node) && /^\d+$/.test(String(node.value)) ? Number(node.value) : 0;
    if (Number.isSafeInteger(value) && value >= 1) return value;
    this.#report(this.place(node), what, describe(node));
    return undefined;
  }

  /** A time with its unit, in whole milliseconds. */
  duration(node: ParsedNode, what: string): number | undefined {
    const ms = findDurationMs(isScalar(node) ? scalarText(node) : '');
    if (ms !== undefined) return ms;
    this.#report(this.place(node), `${what} (a number above 0 with ms, s, m, h or d)`, describe(node));
    return undefined;
  }

  /** One of a few words. Without a node, the first of them. */
  choice<T extends string>(node: ParsedNode | undefined, words: readonly [T, ...T[]]): T {
    if (node === undefined) return words[0];
    const found = words.find((word) => isScalar(node) && scalarText(node).toLowerCase() === word.toLowerCase());
    if (found === undefined) this.#report(this.place(node), `one of ${words.join(', ')}`, describe(node));
    return found ?? words[0];
  }

  /** The text of the document that this node is the content of, with its comments. */
  documentOf(node: ParsedNode | null): string {
    const [start = 0, , end = 0] = node?.range ?? [];
    return this.#text.slice(this.#text.lastIndexOf('\n---', start) + 1, end).replace(/^---\s*?\n/, '');
  }

  /** The position where a node begins; the beginning of the file for no node. */
  place(node: ParsedNode | null | undefined): TextPlace {
    return this.placeAt(node?.range[0] ?? 0);
  }

  /** The line and column of an offset in the file. */
  placeAt(offset: number): TextPlace {
    const { line, col } = this.#lines.linePos(offset);
    return { line: Math.max(1, line), column: Math.max(1, col) };
  }

  /** Exact unless an escape comes before the offset. */
  #placeIn(node: ParsedNode, text: string, offset: number): TextPlace {
    const [begin] = node.range;
    const isQuoted = isScalar(node) && (node.type === Scalar.QUOTE_DOUBLE || node.type === Scalar.QUOTE_SINGLE);
    const start = isQuoted ? begin + 1 : begin;
    if (this.#text.startsWith(text, start)) return this.placeAt(start + Math.min(offset, text.length));
    const isBlock = isScalar(node) && (node.type === Scalar.BLOCK_LITERAL || node.type === Scalar.BLOCK_FOLDED);
    return this.placeAt(this.#findFolded(isBlock ? this.#text.indexOf('\n', begin) : start, text, offset) ?? begin);
  }

  /** A text over several lines differs from the file only in its white space. */
  #findFolded(start: number, text: string, offset: number): number | undefined {
    const visible = /\S/g;
    visible.lastIndex = start;
    for (const own of text.matchAll(/\S/g)) {
      const found = visible.exec(this.#text);
      if (found?.[0] !== own[0]) return undefined;
      if (own.index >= offset) return found.index;
    }
    return visible.lastIndex;
  }
}

/** The whole milliseconds of a time above 0, such as `30s`. */
export function findDurationMs(text: string): number | undefined {
  const [, amount = '', unit = ''] = /^(\d+(?:\.\d+)?)\s?([a-z]+)$/i.exec(text) ?? [];
  // `M` may mean months.
  const unitMs = unit === 'M' ? undefined : units.find(([spelling]) => spelling.test(unit))?.[1];
  const ms = Math.round(Number(amount) * (unitMs ?? 0));
  return Number.isSafeInteger(ms) && ms >= 1 ? ms : undefined;
}

const units: readonly (readonly [RegExp, number])[] = [
  [/^ms$/i, 1],
  [/^(s|secs?|seconds?)$/i, 1000],
  [/^(m|mins?|minutes?)$/i, 60_000],
  [/^(h|hours?)$/i, 3_600_000],
  [/^(d|days?)$/i, 86_400_000],
];

function scalarText({ value, source }: Scalar.Parsed): string {
  if (value === null) return '';
  return typeof value === 'string' ? value : source;
}

/** A node as an error message shows it. */
export function describe(node: ParsedNode | null | undefined): string {
  if (node === null || node === undefined) return 'nothing';
  if (isMap(node)) return node.items[0]?.value === null ? 'a map; a text that begins with { needs quotes' : 'a map';
  if (isSeq(node)) return 'a list';
  if (isAlias(node)) return 'an alias; rules take none';
  const { value, source } = node;
  if (value === null || value === '') return 'nothing';
  return typeof value === 'string' ? JSON.stringify(value) : `${typeof value} ${source}`;
}
