/**
 * The YAML reader for config files and resources, such as rules. It wraps the `yaml` library and adds the tag `!file`
 * (the content of a named file), limits for untrusted input, and errors with line and column that never quote the file,
 * which may hold secrets. The `…InSlices` variants yield after every few milliseconds of work (a slice), so that a
 * large text does not block the event loop.
 */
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
  Parser,
  type Scalar,
  type ScalarTag,
  type YAMLError,
} from 'yaml';
import { Backlog } from '../base/backlog.ts';
import type { Clock } from '../base/clock.ts';
import { ClusterError, readField } from '../base/errors.ts';
import { finishNow, type Sliced, SliceQueue } from '../base/time/slices.ts';
import type { FieldPath } from './field.ts';
import { checkAliases, parseWithin, type RefuseExcess, type YamlLimits } from './yaml-limits.ts';
import { ChunkedComposer } from './yaml-chunked-composer.ts';
import { surveyYaml, type YamlSurvey } from './yaml-survey.ts';
import { findCommonYamlMistake, nanomqBlock, repairYaml } from './yaml-text.ts';
import { unsupportedTree, treeToValue } from './yaml-values.ts';

/** A position in a file. Lines and columns begin at 1. */
export interface FilePosition {
  readonly line: number;
  readonly column: number;
}

/** An error with its position. */
export interface LocatedError extends FilePosition {
  readonly message: string;
}

export interface YamlOptions {
  /** Merges the fields of another map at `<<`, as YAML 1.1 does. */
  readonly merge?: boolean;
  /** With `failsafe`, every scalar is a string. */
  readonly schema?: 'failsafe';
  /**
   * Limits for untrusted input. Omit them for stored documents and the node's own files, which must load whatever their
   * size.
   */
  readonly limits?: YamlLimits | undefined;
  /** File name for the error about an exceeded limit. */
  readonly file?: string;
}

/**
 * A document in two forms. For `id: 0123`, `value` has the number that YAML reads, and `asWritten` has the string
 * `'0123'`.
 */
export interface YamlValues {
  readonly value: unknown;
  readonly asWritten: unknown;
}

const fileTag: ScalarTag = { tag: '!file', resolve: (name) => name };

/** Parsed documents by their source text, cached while the callback of `withYaml` runs. */
const parsedCache = new Map<
  string,
  { readonly documents: readonly YamlDocument[]; readonly merge: boolean | undefined }
>();
/** The parsing queue of each node, by its clock. `backlog` counts the characters that are waiting. */
const queues = new WeakMap<Clock, { readonly queue: SliceQueue; readonly backlog: Backlog }>();
/** Maximum total length of the untrusted texts that `withYaml` has accepted and not yet finished. */
const waitingLengthMax = 8_000_000;
/** Maximum number of documents in a text. Each takes a few kilobytes, however short it is. */
const documentsMax = 10_000;
/** A text up to this length is parsed in a few milliseconds, so it needs no slices. */
const shortLengthMax = 4096;

/** Parses the documents of a YAML or JSON text, one at a time. Throws `too-large` beyond the `limits`. */
export function* parseYaml(text: string, options: YamlOptions = {}): Generator<YamlDocument> {
  const cached = (options.limits ?? options.schema) === undefined ? parsedCache.get(text) : undefined;
  if (cached !== undefined && cached.merge === options.merge) yield* cached.documents;
  else for (const step of parse(text, options, false)) if (step !== undefined) yield step;
}

/** Like `parseYaml`, for a node that must stay responsive. Yields `undefined` at the end of each slice. */
export function parseYamlInSlices(text: string, options: YamlOptions = {}): Generator<YamlDocument | undefined> {
  return parse(text, options, true);
}

/**
 * Parses a long text in slices, caches the result, and calls `use`. Until `use` has finished, `parseYaml` returns the
 * cached documents for the same text and `merge`, so that synchronous readers, such as the validation of a resource
 * kind, do not parse it again.
 *
 * A node parses one text at a time. Throws `overloaded` if too much text with `limits` is queued. Callers must limit
 * the other texts themselves.
 */
export async function withYaml<Result>(
  clock: Clock,
  text: string,
  use: () => Result | Promise<Result>,
  options: Omit<YamlOptions, 'schema'> = {},
): Promise<Result> {
  const isShort = text.length <= shortLengthMax;
  if (isShort && options.limits === undefined) return use();
  const nodeQueue = queues.get(clock) ?? {
    queue: new SliceQueue(clock),
    backlog: new Backlog('too many documents are waiting to be checked: try again when those are done'),
  };
  queues.set(clock, nodeQueue);
  // All callers share one limit, under the empty key.
  const release = options.limits === undefined ? undefined : nodeQueue.backlog.add('', text.length, waitingLengthMax);
  const work = collect(parseYamlInSlices(text, options));
  const entry = { documents: [] as readonly YamlDocument[], merge: options.merge };
  try {
    entry.documents = isShort ? finishNow(work) : await nodeQueue.queue.run(work);
    parsedCache.set(text, entry);
    return await use();
  } finally {
    release?.();
    if (parsedCache.get(text) === entry) parsedCache.delete(text);
  }
}

function* collect(steps: Iterable<YamlDocument | undefined>): Sliced<YamlDocument[]> {
  const documents: YamlDocument[] = [];
  for (const step of steps) {
    if (step === undefined) yield;
    else if (documents.push(step) > documentsMax) {
      throw new ClusterError('too-large', `the text has more than ${documentsMax} documents`);
    }
  }
  return documents;
}

/** The only place that calls the YAML parser. With `isChunked`, large collections are composed in chunks. */
function* parse(
  rawText: string,
  { limits, file = 'text', ...options }: YamlOptions,
  isChunked: boolean,
): Generator<YamlDocument | undefined> {
  const text = repairYaml(rawText);
  const lines = new LineCounter();
  // The pretty errors of the parser quote the line, which may hold a secret.
  const fixed = { prettyErrors: false, stringKeys: true, logLevel: 'error', uniqueKeys: false } as const;
  const settings = { ...fixed, customTags: [fileTag], ...options };
  const composer = new Composer(settings);
  const refuse: RefuseExcess = (offset, excess) => {
    const { line, col: column } = lines.linePos(offset);
    const message = `the document has more than ${excess}: make it smaller`;
    const details = [{ file, line, column, message }];
    throw new ClusterError('too-large', `${file}:${line}:${column}: ${message}`, { details });
  };
  const onUnsplittable = (offset: number): void => {
    if (limits !== undefined) refuse(offset, 'some thousand items in a !!set, !!omap or !!pairs');
  };
  // One entry for each document that the composer has not emitted yet. It emits a document only when it receives the
  // next one.
  const pendingComposers: ChunkedComposer[] = [];
  function* finish(trees: Iterable<Document.Parsed>): Generator<YamlDocument | undefined> {
    for (const tree of trees) {
      pendingComposers.shift()?.graft(tree);
      if (limits !== undefined) checkAliases(tree, limits, refuse);
      yield new YamlDocument(text, tree, lines, yield* surveyYaml(tree));
    }
  }
  lines.addNewLine(0);
  for (const token of parseWithin(new Parser(lines.addNewLine), text, limits, refuse)) {
    if (isChunked && token?.type === 'document') {
      const chunked = new ChunkedComposer(composer, settings, onUnsplittable);
      pendingComposers.push(chunked);
      yield* chunked.cut(token);
    }
    if (token === undefined) yield;
    else yield* finish(composer.next(token));
  }
  yield* finish(composer.end());
}

/** One document of a file. */
export class YamlDocument {
  /** The whole file, with its white space repaired. */
  readonly text: string;
  readonly tree: Document.Parsed;
  readonly lines: LineCounter;
  readonly #survey: YamlSurvey;

  constructor(text: string, tree: Document.Parsed, lines: LineCounter, survey: YamlSurvey) {
    this.#survey = survey;
    this.text = text;
    this.tree = tree;
    this.lines = lines;
  }

  /** Whether the document has nothing but comments. */
  get isEmpty(): boolean {
    const { contents } = this.tree;
    return contents === null || (isScalar(contents) && contents.value === null);
  }

  /**
   * Returns why the document is not valid YAML. The message never quotes the file. `allowsTags` accepts unknown tags,
   * for files that other programs also read.
   */
  findError({ allowsTags = false } = {}): LocatedError | undefined {
    const { errors, warnings } = this.tree;
    const tag = warnings.find(({ code }) => code === 'TAG_RESOLVE_FAILED' && !allowsTags);
    const problem = toOffsetError(errors[0]) ?? findLostValueError(this.#survey) ?? toOffsetError(tag);
    // YAML reads a HOCON file without comments, such as a config of the NanoMQ broker, as one long string, and reports
    // no error.
    const isHocon = !this.isEmpty && isScalar(this.tree.contents) && nanomqBlock.test(this.text);
    const mistake = problem !== undefined || isHocon ? findCommonYamlMistake(this.text) : undefined;
    if (mistake !== undefined) {
      return { ...mistake.place, message: `expected ${mistake.expected}, found ${mistake.found}` };
    }
    if (problem === undefined) return undefined;
    const isPlaceholder = this.text.startsWith('${', problem.offset - 1);
    const message = isPlaceholder ? 'inside { } or [ ], a string with ${NAME} needs quotes' : problem.message;
    return { ...this.positionAt(problem.offset), message };
  }

  /** Returns the node that an alias refers to. */
  resolve(alias: Alias): Node | undefined {
    return alias.resolve(this.tree);
  }

  /** The files that the document names with `!file`. */
  namedFiles(): readonly (FilePosition & { readonly name: string })[] {
    return this.#survey.files.map(({ source = '', range }) => ({ name: source, ...this.positionAt(range?.[0] ?? 0) }));
  }

  /**
   * Returns the value as YAML interprets it, and with each scalar as its source text. A `!file` scalar becomes the
   * result of `findFile` in `value`, and the file name in `typed`.
   */
  values(findFile?: (name: string) => unknown): YamlValues {
    return finishNow(this.valuesInSlices(findFile));
  }

  /** Like the method above, but yields regularly. */
  *valuesInSlices(findFile?: (name: string) => unknown): Sliced<YamlValues> {
    const { values: scalars } = this.#survey;
    const files = scalars.filter(({ tag }) => tag === '!file');
    const contents = new Map(files.map((node) => [node, findFile?.(node.source ?? '') ?? node.value]));
    const read = (node: Scalar): unknown => (contents.has(node) ? contents.get(node) : node.value);
    // The incremental conversion returns `unsupportedTree` for a tree that it cannot handle. The library then converts
    // it in one step.
    const converted = yield* treeToValue(this.tree, read);
    const value = converted === unsupportedTree ? this.#toValue(files, read) : converted;
    yield;
    if (converted === unsupportedTree) return { value, asWritten: this.#toValue(scalars, readSourceText) };
    const typed = yield* treeToValue(this.tree, readSourceText);
    return { value, asWritten: typed === unsupportedTree ? this.#toValue(scalars, readSourceText) : typed };
  }

  /** Converts the tree with the library, while the values of `scalars` are temporarily replaced. */
  #toValue(scalars: readonly Scalar[], replace: (node: Scalar) => unknown): unknown {
    const originalValues = scalars.map(({ value }) => value);
    try {
      for (const node of scalars) node.value = replace(node);
      return this.tree.toJS();
    } finally {
      for (const [index, node] of scalars.entries()) node.value = originalValues[index];
    }
  }

  /** The position of an offset in the file. */
  positionAt(offset: number): FilePosition {
    const { line, col } = this.lines.linePos(offset);
    return { line: Math.max(1, line), column: Math.max(1, col) };
  }

  /**
   * Returns the position of a value, or of its field name. For a missing value, it returns that of the nearest
   * enclosing field.
   */
  positionOf(path: FieldPath, part: 'name' | 'value' = 'value'): FilePosition {
    let node: unknown = this.tree.contents;
    let offset = this.tree.contents?.range[0] ?? 0;
    for (const [index, step] of path.entries()) {
      const { key, value } = findPart(isAlias(node) ? this.resolve(node) : node, step);
      node = value;
      const positionNode = part === 'name' || index < path.length - 1 || !isNode(value) ? key : value;
      if (!isNode(positionNode)) break;
      offset = positionNode.range?.[0] ?? offset;
    }
    return this.positionAt(offset);
  }

  /**
   * Adds positions to the field errors in an error thrown by `read`. Returns `undefined` for any other error. `base` is
   * the path of the value that was read.
   */
  locate(error: unknown, base: FieldPath = [], part?: 'name'): readonly LocatedError[] | undefined {
    const details = readField(error, 'details');
    if (!Array.isArray(details) || details.length === 0) return undefined;
    const errors = details.flatMap((problem: unknown) => {
      const path = readField(problem, 'path');
      if (!Array.isArray(path)) return [];
      const place = this.positionOf([...base, ...path], readField(problem, 'about') === 'name' ? 'name' : part);
      return [{ ...place, message: String(readField(problem, 'message')) }];
    });
    return errors.length === details.length ? errors : undefined;
  }
}

function readSourceText({ source }: Scalar): unknown {
  return source;
}

function findPart(collection: unknown, step: string | number): { readonly key?: unknown; readonly value?: unknown } {
  if (isSeq(collection)) return { key: collection.items[Number(step)], value: collection.items[Number(step)] };
  return (
    (isMap(collection) ? collection.items.find(({ key }) => isScalar(key) && key.value === step) : undefined) ?? {}
  );
}

interface OffsetError {
  readonly offset: number;
  readonly message: string;
}

const quotesHint = 'put a string in single quotes if it begins with a sign such as *, &, !, | or >';

function toOffsetError(error: YAMLError | undefined): OffsetError | undefined {
  if (error === undefined) return undefined;
  // These messages of the parser quote the value.
  const showsValue = ['UNEXPECTED_TOKEN', 'TAG_RESOLVE_FAILED', 'BAD_DQ_ESCAPE'].includes(error.code);
  const message = showsValue ? `this is not valid YAML; check the indentation, and ${quotesHint}` : error.message;
  return { offset: error.pos[0], message };
}

/**
 * Reports a string such as `&secret` that YAML took for an alias, an anchor or a tag. The field would otherwise
 * silently be empty, and a node could start without its cluster key.
 */
function findLostValueError({ lostValueOffset: offset }: YamlSurvey): OffsetError | undefined {
  return offset === undefined ? undefined : { offset, message: `YAML finds no value here; ${quotesHint}` };
}
