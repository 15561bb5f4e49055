/**
 * Keeps a YAML document that a user submits from exhausting the heap or blocking the event loop of a node. Tokens are
 * counted while the text is parsed, and the size with all aliases expanded is checked afterwards. A slice is a few
 * milliseconds of parsing, after which other events may run.
 */
import { type CST, type Document, isAlias, isCollection, isNode, isPair, isScalar, Lexer, type Parser } from 'yaml';
import { countSteps } from '../base/time/slices.ts';
import { shareOfHeap } from '../base/heap-table.ts';
import { FlowLists } from './yaml-flow-lists.ts';

/** Resource limits for one untrusted YAML document. A token takes up to 500 bytes while its document is parsed. */
export interface YamlLimits {
  /**
   * Maximum number of names, values, punctuation marks, comments, line ends and escapes. It also limits the number of
   * nodes after aliases are expanded.
   */
  readonly tokensMax: number;
  /** Maximum number of characters, before and after aliases are expanded. */
  readonly lengthMax: number;
  /** Maximum number of aliases and tags together. Each of them can cause a search of the whole document. */
  readonly marksMax: number;
}

/** Aborts parsing at an offset of the text. `excess` describes the limit that was exceeded. */
export type RefuseExcess = (offset: number, excess: string) => never;

/** Nesting limit, because the parser and most readers of its tree are recursive. */
const depthMax = 100;
/** Number of tokens per slice. Parsing them takes a few milliseconds. */
const stepsPerSlice = 2000;
const bytesPerToken = 512;

/**
 * Returns the limits for a submitted document, which grow with the heap of the node. A heap limit of 0 means unknown,
 * and is treated as a small heap.
 */
export function findYamlLimits(heapLimitBytes: number): YamlLimits {
  const tokensMax = Math.max(100_000, Math.floor(shareOfHeap('yamlDocument', heapLimitBytes) / bytesPerToken));
  return { tokensMax, lengthMax: 4_000_000, marksMax: 10_000 };
}

/**
 * Like `parser.parse`, but counts each token before the parser gets it, so that no tree is built for a document beyond
 * the limits. Yields `undefined` at the end of each slice.
 */
export function* parseWithin(
  parser: Parser,
  text: string,
  limits: YamlLimits | undefined,
  refuse: RefuseExcess,
): Generator<CST.Token | undefined> {
  const { tokensMax, lengthMax, marksMax } = limits ?? noLimits;
  // The stack also has the document, and the value that is being read.
  const stackMax = limits === undefined ? Infinity : depthMax + 2;
  const isSliceOver = countSteps(stepsPerSlice);
  let [documentStart, tokens, aliasAndTagCount] = [0, 0, 0];
  // True if the current token is the text of an unquoted scalar. Its first character then has no syntactic meaning.
  let isScalarText = false;
  const lists = new FlowLists();
  for (const token of new Lexer().lex(text)) {
    const { offset } = parser;
    tokens += weigh(token, isScalarText);
    if (!isScalarText && isAliasOrTag(token)) aliasAndTagCount += 1;
    if (offset + token.length - documentStart > lengthMax) refuse(offset, `${lengthMax} characters`);
    if (tokens > tokensMax) refuse(offset, `${tokensMax} tokens (names, values, signs and line ends)`);
    if (aliasAndTagCount > marksMax) refuse(offset, `${marksMax} aliases and tags`);
    if (parser.stack.length > stackMax) refuse(offset, `${depthMax} levels`);
    isScalarText = !isScalarText && token === scalarMark;
    for (const parsedToken of parser.next(token)) {
      if (parsedToken.type === 'document') [documentStart, tokens, aliasAndTagCount] = [offset, 0, 0];
      yield parsedToken;
    }
    // A long token counts as one more step for each 64 characters.
    if (!isSliceOver(1 + token.length / 64)) continue;
    // Convert the items of open `[a, b]` lists now. The parser would otherwise do it for all of them at the closing
    // bracket.
    lists.convertFinishedItems(parser.stack);
    yield;
  }
  yield* parser.end();
}

const noLimits: YamlLimits = { tokensMax: Infinity, lengthMax: Infinity, marksMax: Infinity };

function isAliasOrTag(token: string): boolean {
  return token.startsWith('*') || token.startsWith('!');
}

/** The control token that the lexer emits before each unquoted scalar. */
const scalarMark = '\u001F';

/**
 * Returns the cost of a token. A long scalar is one token for the lexer, but each of its lines and escapes costs as
 * much as a token.
 */
function weigh(token: string, isScalarText: boolean): number {
  if (!isScalarText && (token === scalarMark || token.startsWith(' '))) return 0;
  const costlyCharacters = !isScalarText && token.startsWith('"') ? /[\n\\]/g : /\n/g;
  let weight = 1;
  if (token.length > 1) while (costlyCharacters.test(token)) weight += 1;
  return weight;
}

interface Size {
  nodes: number;
  length: number;
  depth: number;
}

/**
 * Checks the size that a document has with its aliases expanded. The parser's own alias limit overlooks long strings
 * and empty lists.
 */
export function checkAliases(
  { contents }: Document.Parsed,
  { tokensMax, lengthMax }: YamlLimits,
  refuse: RefuseExcess,
): void {
  const anchors = new Map<string, Size>();
  function measure(node: unknown): Size {
    if (isAlias(node)) return anchors.get(node.source) ?? { nodes: 1, length: 0, depth: 0 };
    const size = { nodes: 1, length: lengthOf(node), depth: 0 };
    if (isNode(node) && node.anchor !== undefined) anchors.set(node.anchor, size);
    if (!isCollection(node)) return size;
    const offset = node.range?.[0] ?? 0;
    for (const part of partsOf(node.items)) {
      const { nodes, length, depth } = measure(part);
      size.nodes += nodes;
      size.length += length;
      size.depth = Math.max(size.depth, depth + 1);
      if (size.nodes > tokensMax) refuse(offset, `${tokensMax} names and values, with those that aliases repeat`);
      if (size.length > lengthMax) refuse(offset, `${lengthMax} characters, with those that aliases repeat`);
      if (size.depth > depthMax) refuse(offset, `${depthMax} levels`);
    }
    return size;
  }
  measure(contents);
}

function lengthOf(node: unknown): number {
  return isScalar(node) ? (node.source?.length ?? 0) : 0;
}

function* partsOf(items: readonly unknown[]): Generator {
  for (const item of items) {
    if (isPair(item)) yield item.key;
    yield isPair(item) ? item.value : item;
  }
}
