import {
  type Alias,
  Composer,
  type Document,
  isAlias,
  isMap,
  isNode,
  isScalar,
  isSeq,
  LineCounter,
  type Node,
  type ParsedNode,
  Parser,
  type ScalarTag,
  visit,
  type YAMLError,
  YAMLParseError,
} from 'yaml';
import { ClusterError, readField } from '../core/errors.js';
import type { FieldPath } from './field.js';
import { checkAliases, parseWithin, type RefuseExcess, type YamlLimits } from './yaml-limits.js';
import { findYamlHabit, repairYaml } from './yaml-text.js';

/** A position in a file. Lines and columns begin at 1. */
export interface Place {
  readonly line: number;
  readonly column: number;
}

/** A mistake with its position. */
export interface PlacedFault extends Place {
  readonly message: string;
}

/** How a text is parsed. */
export interface YamlOptions {
  /** Merges the fields of another map at `<<`, as YAML 1.1 does. */
  readonly merge?: boolean;
  /** Every scalar is a text. */
  readonly schema?: 'failsafe';
  /** For a text from outside. What is stored, or is a file of the node, must open whatever its size. */
  readonly limits?: YamlLimits | undefined;
  /** Names the text in the error about a limit. */
  readonly file?: string;
}

const fileTag: ScalarTag = { tag: '!file', resolve: (name) => name };

/** Parses the documents of a YAML or JSON text, one at a time. This is the only call of the parser. Throws `too-large` beyond the `limits`. */
export function* parseYaml(
  given: string,
  { limits, file = 'text', ...options }: YamlOptions = {},
): Generator<YamlDocument> {
  const text = repairYaml(given);
  const lines = new LineCounter();
  // The pretty errors of the parser quote the line, which may hold a secret.
  const settings = { prettyErrors: false, stringKeys: true, logLevel: 'error', uniqueKeys: false } as const;
  const composer = new Composer({ ...settings, customTags: [fileTag], ...options });
  const parser = new Parser(lines.addNewLine);
  const refuse: RefuseExcess = (offset, excess) => {
    const { line, col: column } = lines.linePos(offset);
    const message = `the document has more than ${excess}: make it smaller`;
    const details = [{ file, line, column, message }];
    throw new ClusterError('too-large', `${file}:${line}:${column}: ${message}`, { details });
  };
  // Only `parse` notes the first line.
  if (limits !== undefined) lines.addNewLine(0);
  const tokens = limits === undefined ? parser.parse(text) : parseWithin(parser, text, limits, refuse);
  for (const tree of composer.compose(tokens)) {
    if (limits !== undefined) checkAliases(tree, limits, refuse);
    addRepeatedKeys(tree);
    yield new YamlDocument(text, tree, lines);
  }
}

/** The parser's own check compares each key with all earlier ones, which takes seconds for 10,000 keys. */
function addRepeatedKeys(tree: Document.Parsed): void {
  const { length } = tree.errors;
  visit(tree, {
    Map(_place, { items }) {
      const seen = new Set<unknown>();
      for (const { key } of items) {
        if (!isScalar(key)) continue;
        const offset = key.range?.[0] ?? 0;
        if (seen.has(key.value)) {
          tree.errors.push(new YAMLParseError([offset, offset + 1], 'DUPLICATE_KEY', 'Map keys must be unique'));
        }
        seen.add(key.value);
      }
    },
  });
  if (tree.errors.length > length) tree.errors.sort((left, right) => left.pos[0] - right.pos[0]);
}

/** One document of a file. */
export class YamlDocument {
  /** The whole file, with its white space repaired. */
  readonly text: string;
  readonly tree: Document.Parsed;
  readonly lines: LineCounter;
  #targets: ReadonlyMap<Alias, Node | undefined> | undefined;

  constructor(text: string, tree: Document.Parsed, lines: LineCounter) {
    this.text = text;
    this.tree = tree;
    this.lines = lines;
  }

  /** It has nothing but comments. */
  get isEmpty(): boolean {
    const { contents } = this.tree;
    return contents === null || (isScalar(contents) && contents.value === null);
  }

  /** Why the document is not valid YAML. The message never quotes the file. `allowsTags` is for files that other programs read too. */
  findFault({ allowsTags = false } = {}): PlacedFault | undefined {
    const { errors, warnings } = this.tree;
    const tag = warnings.find(({ code }) => code === 'TAG_RESOLVE_FAILED' && !allowsTags);
    const fault = toFault(errors[0]) ?? findLostValue(this.tree) ?? toFault(tag);
    if (fault === undefined) return undefined;
    const habit = findYamlHabit(this.text);
    if (habit !== undefined) return { ...habit.place, message: `expected ${habit.expected}, found ${habit.found}` };
    const isPlaceholder = this.text.startsWith('${', fault.offset - 1);
    const message = isPlaceholder ? 'inside { } or [ ], a text with ${NAME} needs quotes' : fault.message;
    return { ...this.placeAt(fault.offset), message };
  }

  /** What an alias repeats. The parser's own method searches the document again for each call. */
  resolve(alias: Alias): Node | undefined {
    this.#targets ??= findTargets(this.tree);
    return this.#targets.get(alias);
  }

  /** The files that the document names with `!file`. */
  namedFiles(): readonly (Place & { readonly name: string })[] {
    const found: (Place & { name: string })[] = [];
    visit(this.tree, {
      Scalar: (_key, { tag, source = '', range }) => {
        if (tag === '!file') found.push({ name: source, ...this.placeAt(range?.[0] ?? 0) });
      },
    });
    return found;
  }

  /** The value as YAML reads it, and with each scalar as it was typed. `!file` gives what `findFile` returns, and its name in `typed`. */
  values(findFile?: (name: string) => unknown): { readonly value: unknown; readonly typed: unknown } {
    const scalars: [{ value: unknown; source?: string; tag?: string }, unknown][] = [];
    visit(this.tree, {
      Scalar: (place, node) => {
        if (place !== 'key') scalars.push([node, node.value]);
      },
    });
    try {
      for (const [node] of scalars) if (node.tag === '!file') node.value = findFile?.(node.source ?? '') ?? node.value;
      const value: unknown = this.tree.toJS();
      for (const [node] of scalars) node.value = node.source;
      return { value, typed: this.tree.toJS() };
    } finally {
      for (const [node, value] of scalars) node.value = value;
    }
  }

  /** The position of an offset in the file. */
  placeAt(offset: number): Place {
    const { line, col } = this.lines.linePos(offset);
    return { line: Math.max(1, line), column: Math.max(1, col) };
  }

  /** The position of a value, or of the name of its field. For a missing value it is that of the nearest field around it. */
  placeOf(path: FieldPath, part: 'name' | 'value' = 'value'): Place {
    let node: unknown = this.tree.contents;
    let offset = this.tree.contents?.range[0] ?? 0;
    for (const [index, step] of path.entries()) {
      const { key, value } = findPart(isAlias(node) ? this.resolve(node) : node, step);
      node = value;
      const shown = part === 'name' || index < path.length - 1 || !isNode(value) ? key : value;
      if (!isNode(shown)) break;
      offset = shown.range?.[0] ?? offset;
    }
    return this.placeAt(offset);
  }

  /** The mistakes of an error of `read` with their positions; `undefined` for another error. `base` is the path of what was read. */
  locate(error: unknown, base: FieldPath = [], part?: 'name'): readonly PlacedFault[] | undefined {
    const details = readField(error, 'details');
    if (!Array.isArray(details) || details.length === 0) return undefined;
    const faults = details.flatMap((fault: unknown) => {
      const path = readField(fault, 'path');
      if (!Array.isArray(path)) return [];
      const place = this.placeOf([...base, ...path], readField(fault, 'about') === 'name' ? 'name' : part);
      return [{ ...place, message: String(readField(fault, 'message')) }];
    });
    return faults.length === details.length ? faults : undefined;
  }
}

function findTargets(tree: Document.Parsed): ReadonlyMap<Alias, Node | undefined> {
  const anchors = new Map<string, Node>();
  const targets = new Map<Alias, Node | undefined>();
  visit(tree, {
    Node(_key, node) {
      if (isAlias(node)) targets.set(node, anchors.get(node.source));
      else if (node.anchor !== undefined) anchors.set(node.anchor, node);
    },
  });
  return targets;
}

function findPart(whole: unknown, step: string | number): { readonly key?: unknown; readonly value?: unknown } {
  if (isSeq(whole)) return { key: whole.items[Number(step)], value: whole.items[Number(step)] };
  return (isMap(whole) ? whole.items.find(({ key }) => isScalar(key) && key.value === step) : undefined) ?? {};
}

interface Fault {
  readonly offset: number;
  readonly message: string;
}

const quotesHint = 'put a text in single quotes if it begins with a sign such as *, &, !, | or >';

function toFault(error: YAMLError | undefined): Fault | undefined {
  if (error === undefined) return undefined;
  // These messages of the parser quote the value.
  const showsValue = ['UNEXPECTED_TOKEN', 'TAG_RESOLVE_FAILED', 'BAD_DQ_ESCAPE'].includes(error.code);
  const message = showsValue ? `this is not valid YAML; check the indentation, and ${quotesHint}` : error.message;
  return { offset: error.pos[0], message };
}

/** YAML reads `*secret`, `&secret` and `!secret` as marks without a value. A node must not start without its key because of that. */
function findLostValue(tree: Document<ParsedNode>): Fault | undefined {
  const offsets: (number | undefined)[] = [];
  // `resolve` of an alias would search the document again each time.
  const anchors = new Map<string, Node>();
  visit(tree, {
    Collection(_key, node) {
      if (node.anchor !== undefined) anchors.set(node.anchor, node);
    },
    Alias(_key, node, parents) {
      const target = anchors.get(node.source);
      if (target === undefined || parents.includes(target)) offsets.push(node.range?.[0]);
    },
    Scalar(_key, node) {
      const { type, source, tag, anchor, range } = node;
      if (anchor !== undefined) anchors.set(anchor, node);
      if (type === 'PLAIN' && source === '' && (tag ?? anchor) !== undefined) offsets.push(range?.[0]);
    },
  });
  return offsets.length === 0
    ? undefined
    : { offset: offsets[0] ?? 0, message: `YAML finds no value here; ${quotesHint}` };
}
