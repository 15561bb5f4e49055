/**
 * Edits YAML by splicing its source text, so that all other lines stay unchanged. The console's forms use it to change
 * documents that people also edit by hand.
 *
 * An edit parses the text, walks to the deepest existing node of the path, and adds, replaces or removes one span. The
 * result is parsed again, and the edit throws if it is invalid. No edit loses a comment: a comment from a removed span
 * moves to a line of its own. A value with the tag `!hidden` or `!file` is read and written as a string that begins
 * with its tag.
 */
import {
  type CST,
  Document,
  isCollection,
  isMap,
  isScalar,
  isSeq,
  type ParsedNode,
  parseDocument,
  Parser,
  type ScalarTag,
  visit,
  type visitor,
} from 'yaml';

/** The path to a value: keys in maps, and indexes in lists. */
export type Path = readonly (string | number)[];

/** Parses a text with one document. An empty text gives an empty map. */
export function readYaml(text: string): { value: unknown } | { error: string } {
  return readWith(text, {});
}

/** Like `readYaml`, but a number that would lose its spelling, such as `007` or `2.10`, stays a string. */
export function readTypedYaml(text: string): ReturnType<typeof readYaml> {
  return readWith(text, {
    Scalar(key, node) {
      const isNumber = key !== 'key' && typeof node.value === 'number';
      if (isNumber && String(node.value) !== node.source) node.value = node.source;
    },
  });
}

function readWith(text: string, transform: visitor): ReturnType<typeof readYaml> {
  try {
    const document = parse(text);
    visit(document, transform);
    visit(document, {
      Alias(_key, alias, ancestors) {
        const target = alias.resolve(document);
        if (target !== undefined && ancestors.includes(target)) {
          throw new Error('An alias stands inside its own anchor.');
        }
      },
    });
    return { value: document.toJS() ?? {} };
  } catch (error) {
    return { error: error instanceof Error ? error.message : String(error) };
  }
}

/** The value at a path, or `undefined`. */
export function valueAt(value: unknown, path: Path): unknown {
  return path.reduce((outer, name) => (isObject(outer) && Object.hasOwn(outer, name) ? outer[name] : undefined), value);
}

/**
 * Sets a value, creating the maps and lists on its path. `undefined` removes the value, and the index after the last
 * item appends. A new key goes before the first key of its map that is in `insertBeforeKeys`, or else at the end.
 * Throws if the text is invalid, or if an alias would lose its anchor.
 */
export function setInYaml(text: string, path: Path, value: unknown, insertBeforeKeys: readonly string[] = []): string {
  return edit(text, (source) => set(source, path, value, insertBeforeKeys));
}

/** Moves an item of a list, with the comments directly above it. Throws as `setInYaml` does. */
export function moveInYaml(text: string, listPath: Path, from: number, to: number): string {
  return edit(text, (source) => {
    const document = parse(source);
    const list = valueAt(document.toJS(), listPath);
    if (!Array.isArray(list) || from === to || !(from in list) || !(to in list)) return source;
    const { node, rest } = walk(source, document.contents, listPath);
    if (rest.length > 0 || !isSeq(node)) return set(source, listPath, withItemMoved(list, from, to));
    const spans = entriesOf(source, node).map((entry) =>
      node.flow === true ? entry : extendSpanToComments(source, entry),
    );
    const sources = spans.map(({ start, end }) => source.slice(start, end));
    const sorted = withItemMoved(sources, from, to);
    return spans.reduceRight((all, { start, end }, at) => splice(all, start, end, sorted[at] ?? ''), source);
  });
}

/** Returns the path of the innermost entry at a line and column, which start at 1. Throws if the text is invalid. */
export function pathInYaml(text: string, line: number, column: number): Path {
  const offset = text.split('\n', line - 1).reduce((sum, one) => sum + one.length + 1, column - 1);
  const find = (node: ParsedNode | null): Path => {
    const entry = entriesOf(text, node).findLast(({ start }) => start <= offset);
    return entry === undefined ? [] : [entry.name, ...find(entry.node)];
  };
  return find(parse(text).contents);
}

interface Span {
  readonly start: number;
  readonly end: number;
}

/** A pair of a map, or an item of a list. */
interface Entry extends Span {
  readonly name: string | number;
  /** Offset just after the entry's colon or dash. */
  readonly head: number;
  readonly node: ParsedNode | null;
}

/** The deepest node of a path that exists in the text. `rest` is the remainder of the path. */
interface PathTarget {
  readonly node: ParsedNode | null;
  readonly rest: Path;
  readonly entry?: Entry;
  /** All entries of the collection that contains `entry`, including it. */
  readonly siblings: readonly Entry[];
  /** True inside a flow collection, which is YAML's inline syntax: `[a, b]` or `{a: 1}`. */
  readonly isInFlow: boolean;
  /**
   * Start of the nearest enclosing entry that is not inside a flow collection. Displaced comments are moved above it.
   */
  readonly blockStart: number;
}

const tagged = /^(!hidden|!file)(?: (.+))?$/;
const customTags = ['!hidden', '!file'].map((tag): ScalarTag => ({
  tag,
  resolve: (text) => (text === '' ? tag : `${tag} ${text}`),
}));

function parse(text: string): Document.Parsed {
  const document = parseDocument(text, { keepSourceTokens: true, customTags, logLevel: 'error' });
  const [error] = document.errors;
  if (error === undefined) return document;
  if (error.code === 'MULTIPLE_DOCS') throw new Error('The text has several documents.');
  throw new Error(error.message.replace(/:\n.*/s, '.'));
}

/** Applies a change to the text with LF line endings, checks that the result is valid, and restores CRLF endings. */
function edit(text: string, change: (text: string) => string): string {
  const usesCrlf = text.includes('\r\n');
  const changed = change(usesCrlf ? text.replaceAll('\r\n', '\n') : text);
  const parsed = readYaml(changed);
  if ('error' in parsed) throw new Error(`Make this change in the text. ${parsed.error}`);
  return usesCrlf ? changed.replaceAll('\n', '\r\n') : changed;
}

function set(text: string, path: Path, value: unknown, insertBeforeKeys: readonly string[] = []): string {
  const document = parse(text);
  const rootValue: unknown = document.toJS();
  const old = valueAt(rootValue, path);
  if (JSON.stringify(old) === JSON.stringify(value)) return text;
  const target = walk(text, document.contents, path);
  const { node, rest } = target;
  const existingPath = path.slice(0, path.length - rest.length);
  const isNonEmptyCollection = isCollection(node) && node.items.length > 0;
  // The path does not exist yet. Add an entry if the deepest node is a collection of the right kind, and otherwise
  // replace that node.
  if (rest.length > 0) {
    return isNonEmptyCollection && isSeq(node) === (typeof rest[0] === 'number')
      ? add(text, target, withValue(undefined, rest, value), insertBeforeKeys)
      : replace(text, target, withValue(valueAt(rootValue, existingPath), rest, value));
  }
  if (value === undefined) return remove(text, target, path);
  const canMerge =
    isNonEmptyCollection && isObject(old) && isObject(value) && Array.isArray(old) === Array.isArray(value);
  return canMerge ? merge(text, path, old, value) : replace(text, target, value);
}

/** Changes only the parts that differ. Removals come last and in reverse order, so that list indexes stay valid. */
function merge(text: string, path: Path, old: Values, value: Values): string {
  const removedKeys = Object.keys(old).filter((name) => valueAt(value, [name]) === undefined);
  return [...Object.keys(value).filter((name) => value[name] !== undefined), ...removedKeys.toReversed()].reduce(
    (all, name) => set(all, [...path, Array.isArray(old) ? Number(name) : name], valueAt(value, [name])),
    text,
  );
}

function walk(text: string, root: ParsedNode | null, path: Path): PathTarget {
  let target: PathTarget = { node: root, rest: path, siblings: [], isInFlow: false, blockStart: root?.range[0] ?? 0 };
  for (const name of path) {
    const siblings = entriesOf(text, target.node);
    const entry = siblings.find((one) => one.name === (isMap(target.node) ? String(name) : name));
    if (entry === undefined) break;
    const isInFlow = target.isInFlow || isFlow(target.node);
    const blockStart = isInFlow ? target.blockStart : entry.start;
    target = { node: entry.node, rest: target.rest.slice(1), entry, siblings, isInFlow, blockStart };
  }
  return target;
}

/**
 * Lists the entries of a map or list with their offsets. The parser's tokens `explicit-key-ind`, `map-value-ind` and
 * `seq-item-ind` are `?`, `:` and `-`.
 */
function entriesOf(text: string, node: ParsedNode | null): Entry[] {
  if (isMap<ParsedNode, ParsedNode | null>(node)) {
    return node.items.map(({ key, value, srcToken }) => {
      const start = findToken(srcToken?.start, 'anchor', 'tag', 'explicit-key-ind') ?? key.range[0];
      const head = (findToken(srcToken?.sep, 'map-value-ind') ?? key.range[1] - 1) + 1;
      const name = String(isScalar(key) ? key.value : key);
      return { name, start, head, end: Math.max(head, endOf(text, value)), node: value };
    });
  }
  if (!isSeq<ParsedNode>(node)) return [];
  const tokens: readonly CST.CollectionItem[] = node.srcToken && 'items' in node.srcToken ? node.srcToken.items : [];
  const dashes = tokens.flatMap(({ start }) => findToken(start, 'seq-item-ind') ?? []);
  return node.items.map((item, name) => {
    const dash = dashes[name];
    const start = dash ?? findToken(tokens[name]?.start, 'anchor', 'tag') ?? item.range[0];
    const head = dash === undefined ? start : dash + 1;
    return { name, start, head, end: Math.max(head, endOf(text, item)), node: item };
  });
}

function findToken(tokens: readonly CST.SourceToken[] | undefined, ...types: string[]): number | undefined {
  return tokens?.find(({ type }) => types.includes(type))?.offset;
}

/** Returns the offset at which a node's content ends. The parser's range may include trailing spaces and comments. */
function endOf(text: string, node: ParsedNode | null): number {
  if (node === null) return 0;
  if (isCollection(node) && !isFlow(node)) return entriesOf(text, node).at(-1)?.end ?? 0;
  return text.slice(0, node.range[1]).trimEnd().length;
}

/** Replaces the value of the target, preserving its anchor. A target without an `entry` is the root of the document. */
function replace(text: string, { node, entry, isInFlow, blockStart }: PathTarget, value: unknown): string {
  if (entry === undefined) {
    const [start, end] = [node?.range[0] ?? 0, endOf(text, node)];
    if (start < end) return replaceSpan(text, { start, end }, serialize(value, false), start);
    return `${text}${text === '' || text.endsWith('\n') ? '' : '\n'}${serialize(value, false)}\n`;
  }
  const span = { start: entry.head, end: entry.end };
  const anchor = node?.anchor === undefined ? '' : `&${node.anchor} `;
  if (isInFlow || anchor !== '') {
    // The separator before the value is nothing for an item of a flow list, and a space after a colon or a dash. A flow
    // key that has no colon yet, as in `{a}`, gets one.
    const gap = entry.head === entry.start ? '' : text[entry.head - 1] === ':' || !isInFlow ? ' ' : ': ';
    return replaceSpan(text, span, `${gap}${anchor}${serialize([value], true)}`, blockStart);
  }
  // Serializes the value in a dummy list or map, and cuts off the `-` or `k:`, so that its spacing and indentation fit
  // an entry.
  const written =
    typeof entry.name === 'number' ? serialize([value], false).slice(1) : serialize({ k: value }, false).slice(2);
  return replaceSpan(text, span, indent(written, columnOf(text, entry.start)), blockStart);
}

/** Adds an entry to a map or a list. `added` is a map or a list that contains only the new entry. */
function add(text: string, { node }: PathTarget, added: unknown, insertBeforeKeys: readonly string[]): string {
  const entries = entriesOf(text, node);
  const beforeIndex = entries.findIndex(({ name }) => insertBeforeKeys.includes(String(name)));
  // Find the neighbour of the new entry. If the new entry comes first, that is the entry after it. Otherwise it is the
  // entry before it, which is the last one if no key matched (`beforeIndex` is -1).
  const { start = 0, end = 0 } = entries.at(beforeIndex > 0 ? beforeIndex - 1 : beforeIndex) ?? {};
  const isFirst = beforeIndex === 0;
  if (isFlow(node)) {
    const written = serialize(added, true);
    return isFirst ? splice(text, start, start, `${written}, `) : splice(text, end, end, `, ${written}`);
  }
  const [written, column] = [serialize(added, false), columnOf(text, start)];
  if (isFirst) return splice(text, start, start, indent(`${written}\n`, column));
  return splice(text, lineEnd(text, end), lineEnd(text, end), indent(`\n${written}`, column));
}

function remove(text: string, { entry, siblings, isInFlow, blockStart }: PathTarget, path: Path): string {
  if (entry === undefined) return set(text, [], {});
  const at = siblings.indexOf(entry);
  const [previous, next] = [siblings[at - 1], siblings[at + 1]];
  // Removing the only entry would turn its collection into `null`, so write an empty collection instead. The root block
  // map is exempt, because an empty text is read as an empty map.
  if (siblings.length === 1 && (path.length > 1 || isInFlow || typeof entry.name === 'number')) {
    return replace(text, walk(text, parse(text).contents, path.slice(0, -1)), typeof entry.name === 'number' ? [] : {});
  }
  const start = entry.start - columnOf(text, entry.start);
  // An entry that begins its line is removed with its whole lines. Any other is removed with one adjacent separator.
  if (!isInFlow && text.slice(start, entry.start).trim() === '') {
    return replaceSpan(text, { start, end: lineEnd(text, entry.end) + 1 }, '', start);
  }
  const span = next ? { start: entry.start, end: next.start } : { start: previous?.end ?? entry.start, end: entry.end };
  return replaceSpan(text, span, '', blockStart);
}

/** Replaces a span, and moves the comments in it above the line that contains the offset `above`. */
function replaceSpan(text: string, { start, end }: Span, written: string, above: number): string {
  const lineStart = above - columnOf(text, above);
  const spaces = /^ */.exec(text.slice(lineStart))?.[0] ?? '';
  const comments = commentsOf([...new Parser().parse(text)])
    .filter(({ offset }) => offset >= start && offset < end)
    .toSorted((left, right) => left.offset - right.offset);
  const lines = comments.map(({ source }) => `${spaces}${source}\n`).join('');
  return splice(splice(text, start, end, written), lineStart, lineStart, lines);
}

function commentsOf(token: unknown): { offset: number; source: string }[] {
  if (!isObject(token)) return [];
  if (token['type'] === 'comment') return [{ offset: Number(token['offset']), source: String(token['source']) }];
  return Object.values(token).flatMap(commentsOf);
}

/** Extends a span to the comment lines directly above it, and to the end of its last line. */
function extendSpanToComments(text: string, { start, end }: Span): Span {
  const column = columnOf(text, start);
  const above = new RegExp(`(?<=^|\\n)(?: {${column}}#.*\\n)+ {${column}}$`).exec(text.slice(0, start));
  return { start: above === null ? start : above.index + column, end: lineEnd(text, end) };
}

/**
 * Serializes a value. With `isFlowContent`, returns flow style without the outer brackets. A string always takes one
 * line, because a block scalar would swallow the comments after it.
 */
function serialize(value: unknown, isFlowContent: boolean): string {
  const document = new Document(value, { flow: isFlowContent, aliasDuplicateObjects: false });
  visit(document, {
    Scalar(key, node) {
      if (typeof node.value !== 'string') return;
      const [, tag, rest] = (key !== 'key' && tagged.exec(node.value)) || [];
      if (tag !== undefined) Object.assign(node, { tag, value: rest ?? '' });
      else if (node.value.includes('\n')) node.type = 'QUOTE_DOUBLE';
    },
  });
  const options = { lineWidth: 0, blockQuote: false, doubleQuotedMinMultiLineLength: Infinity };
  const text = document.toString(options).trimEnd();
  return isFlowContent ? text.slice(1, -1).trim() : text;
}

type Values = Readonly<Record<string | number, unknown>>;

function withValue(outer: unknown, [name, ...rest]: Path, value: unknown): unknown {
  if (name === undefined) return value;
  const inner = withValue(valueAt(outer, [name]), rest, value);
  if (typeof name === 'string') return { ...(isObject(outer) && !Array.isArray(outer) ? outer : {}), [name]: inner };
  return (Array.isArray(outer) ? outer : []).toSpliced(name, 1, ...(inner === undefined ? [] : [inner]));
}

function withItemMoved<T>(list: readonly T[], from: number, to: number): T[] {
  return list.toSpliced(from, 1).toSpliced(to, 0, ...list.slice(from, from + 1));
}

function isObject(value: unknown): value is Values {
  return typeof value === 'object' && value !== null;
}

function isFlow(node: ParsedNode | null): boolean {
  return isCollection(node) && node.flow === true;
}

function splice(text: string, start: number, end: number, written: string): string {
  return text.slice(0, start) + written + text.slice(end);
}

function indent(text: string, column: number): string {
  return text.replaceAll('\n', `\n${' '.repeat(column)}`);
}

function columnOf(text: string, offset: number): number {
  return offset - text.slice(0, offset).lastIndexOf('\n') - 1;
}

function lineEnd(text: string, offset: number): number {
  const end = text.indexOf('\n', offset);
  return end < 0 ? text.length : end;
}
