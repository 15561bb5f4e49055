/**
 * Parses and checks large JSON without blocking the event loop. The `…InSlices` functions are generators that yield
 * after a short stretch of work (a slice), so that their caller can let other events run before it resumes them.
 */
import { dataDepthMax, type DataError } from './data.ts';
import { hasLargeNumber, isLongInteger } from './parse-json.ts';
import { countSteps, type IsFull, type Sliced } from './time/slices.ts';

/** An array or object whose closing bracket has not been reached yet. */
interface OpenContainer {
  readonly start: number;
  readonly isList: boolean;
  /** Number of enclosing arrays and objects. */
  readonly depth: number;
  readonly visitChunk: ChunkVisitor | undefined;
  /** Offset of the first member that is not in `value` yet. */
  from: number;
  /** Offset of the most recent member. */
  memberAt: number;
  /** The members parsed so far. Undefined while the container is short enough to be parsed together with its parent. */
  value: Record<string, unknown> | unknown[] | undefined;
}

/**
 * Receives each parsed chunk of a value, with its nesting depth. This lets the caller inspect the value without one
 * long walk over all of it.
 */
export type ChunkVisitor = (chunk: unknown, depth: number) => void;

/** Nesting limit. It is far above the depth of any value that can be sent. */
const depthMax = 1000;
const [quote, backslash, comma, openList, closeList, openObject, closeObject] = [34, 92, 44, 91, 93, 123, 125];

/**
 * `JSON.parse` that yields regularly, so that a long text does not block the event loop.
 *
 * It scans for brackets and commas, and passes the members of long arrays and objects to `JSON.parse` in chunks of
 * about `chunkLength` characters. `JSON.parse` thus validates everything except the punctuation between the chunks.
 * Throws a `SyntaxError`, or a `RangeError` for a long text with more than 1,000 levels.
 */
export function* parseJsonInSlices(text: string, chunkLength = 65_536, visitChunk?: ChunkVisitor): Sliced<unknown> {
  const start = text.search(/[^ \t\n\r]/);
  if (text.length <= chunkLength || !isOpening(text.charCodeAt(start))) {
    return parseChunk(text, { depth: 0, visitChunk });
  }
  const ancestors: OpenContainer[] = [];
  let current = openContainer(text, start, 0, visitChunk);
  for (let at = findDelimiter(text, start + 1); at < text.length; at = findDelimiter(text, at + 1)) {
    const code = text.charCodeAt(at);
    if (isOpening(code)) {
      if (ancestors.push(current) >= depthMax) throw new RangeError(`JSON is nested deeper than ${depthMax}`);
      current = openContainer(text, at, ancestors.length, visitChunk);
    } else if (code === comma) {
      current.memberAt = at + 1;
      if (at - current.from <= chunkLength) continue;
      addRemainingMembers(current, text.slice(current.from, at));
      current.from = at;
      yield;
      // A closing bracket. A long container is parsed now and added to its parent; a short one is left for its parent's
      // chunk.
    } else {
      const outer = ancestors.pop();
      const value = closeContainer(text, current, at, outer === undefined ? -1 : chunkLength);
      if (outer === undefined) return /[^ \t\n\r]/.test(text.slice(at + 1)) ? throwSyntaxError() : value;
      if (value !== undefined) {
        addLongMember(text, outer, current.start, value);
        outer.from = at + 1;
        yield;
      }
      current = outer;
    }
  }
  return throwSyntaxError();
}

/**
 * Like `parseJsonInSlices`, but returns an integer above 2^53 as a string instead of rounding it. `shouldQuote`
 * receives the source text of a long number, and decides whether it becomes a string. `visitChunk` receives only the
 * chunks of the first parse, in which such numbers are still rounded.
 */
export function* parseExactJsonInSlices(
  text: string,
  chunkLength = 65_536,
  visitChunk?: ChunkVisitor,
  shouldQuote: (word: string) => boolean = isLongInteger,
): Sliced<unknown> {
  const found = { hasLargeNumber: false };
  const value = yield* parseJsonInSlices(text, chunkLength, (chunk, depth) => {
    if (hasLargeNumber(chunk, depthMax - depth)) found.hasLargeNumber = true;
    visitChunk?.(chunk, depth);
  });
  if (!found.hasLargeNumber) return value;
  yield;
  // The first parse proved that the text is valid JSON, so every token outside a string is a value and can be quoted.
  return yield* parseJsonInSlices(yield* quoteLongIntegers(text, chunkLength, shouldQuote), chunkLength);
}

/**
 * Returns the first part of parsed JSON that a node must not accept: a `__proto__` key, or nesting beyond
 * `dataDepthMax`. Yields regularly.
 */
export function* findDataErrorInSlices(value: unknown): Sliced<DataError | undefined> {
  if (typeof value !== 'object' || value === null) return undefined;
  const error = yield* findNestedError(value, 0, countSteps(16_384));
  return error && { path: error.path.replace(/^\./, ''), why: error.why };
}

function* findNestedError(value: object, depth: number, isSliceFull: IsFull): Sliced<DataError | undefined> {
  if (depth >= dataDepthMax) return { path: '', why: `it is nested deeper than ${dataDepthMax}` };
  for (const key of Array.isArray(value) ? value.keys() : Object.keys(value)) {
    if (isSliceFull()) yield;
    if (key === '__proto__') return { path: `.${key}`, why: 'this key is refused' };
    const part: unknown = Reflect.get(value, key);
    const error =
      typeof part === 'object' && part !== null ? yield* findNestedError(part, depth + 1, isSliceFull) : undefined;
    if (error !== undefined) return { ...error, path: (typeof key === 'number' ? `[${key}]` : `.${key}`) + error.path };
  }
  return undefined;
}

function* quoteLongIntegers(json: string, chunkLength: number, shouldQuote: (word: string) => boolean): Sliced<string> {
  const isSliceFull = countSteps(chunkLength / 4);
  let [quoted, from, isInString] = ['', 0, false];
  // Matches escapes, quotes, and tokens of at least 16 characters, which is the length of 2^53.
  for (const { 0: token, index } of json.matchAll(/\\[^]|"|[\w.+-]{16,}/g)) {
    if (token === '"') isInString = !isInString;
    else if (!isInString && shouldQuote(token)) {
      quoted += `${json.slice(from, index)}"${token}"`;
      from = index + token.length;
    }
    if (isSliceFull()) yield;
  }
  return quoted + json.slice(from);
}

function isOpening(code: number): boolean {
  return code === openList || code === openObject;
}

/** Returns the offset of the next bracket or comma outside a string literal, or the length of the text. */
function findDelimiter(text: string, from: number): number {
  let isInString = false;
  for (let at = from; at < text.length; at += 1) {
    const code = text.charCodeAt(at);
    if (code === quote) isInString = !isInString;
    else if (isInString) at += code === backslash ? 1 : 0;
    else if (code === comma || code === closeList || code === closeObject || isOpening(code)) return at;
  }
  return text.length;
}

/**
 * Parses one chunk and passes it to the visitor. Despite the return type, an input that was not split can also be a
 * primitive.
 */
function parseChunk(
  text: string,
  { depth, visitChunk }: Pick<OpenContainer, 'depth' | 'visitChunk'>,
): Record<string, unknown> | unknown[] {
  const chunk: Record<string, unknown> | unknown[] = JSON.parse(text);
  visitChunk?.(chunk, depth);
  return chunk;
}

function openContainer(
  text: string,
  start: number,
  depth: number,
  visitChunk: ChunkVisitor | undefined,
): OpenContainer {
  const isList = text.charCodeAt(start) === openList;
  return { start, isList, depth, visitChunk, from: start + 1, memberAt: start + 1, value: undefined };
}

/**
 * Finishes the container that closes at `at`, and returns its value. Returns `undefined` for a container of up to
 * `shortLengthMax` characters, which is parsed with its parent. The root has no parent, so it passes -1.
 */
function closeContainer(text: string, open: OpenContainer, at: number, shortLengthMax: number): unknown {
  if (text.charCodeAt(at) !== (open.isList ? closeList : closeObject)) throwSyntaxError();
  if (open.value === undefined) {
    return at - open.start > shortLengthMax ? parseChunk(text.slice(open.start, at + 1), open) : undefined;
  }
  addRemainingMembers(open, text.slice(open.from, at));
  return open.value;
}

/** Adds the remaining members, if there are any. After a long member, the rest may be only whitespace. */
function addRemainingMembers(open: OpenContainer, chunk: string): void {
  if (open.value === undefined || /[^ \t\n\r]/.test(chunk)) addMembers(open, chunk);
}

/** Parses and adds at least one member. Every chunk except the first of a container begins with a comma. */
function addMembers(open: OpenContainer, chunk: string): void {
  const commaPrefixLength = open.value === undefined ? 0 : (/^[ \t\n\r]*,/.exec(chunk) ?? throwSyntaxError())[0].length;
  const members = chunk.slice(commaPrefixLength);
  if (members.trim() === '') throwSyntaxError();
  const parsed = parseChunk(open.isList ? `[${members}]` : `{${members}}`, open);
  const { value } = open;
  if (value === undefined) open.value = parsed;
  else if (Array.isArray(value)) for (const item of Object.values(parsed)) value.push(item);
  else for (const name of Object.keys(parsed)) setField(value, name, Reflect.get(parsed, name));
}

/** Adds a member that is already parsed. `null` stands in for it, so that `JSON.parse` validates the text before it. */
function addLongMember(text: string, open: OpenContainer, start: number, member: unknown): void {
  addMembers(open, `${text.slice(open.from, start)}null`);
  const { value = [] } = open;
  if (Array.isArray(value)) value[value.length - 1] = member;
  else setField(value, JSON.parse(text.slice(open.memberAt, text.lastIndexOf(':', start))), member);
}

function setField(object: Record<string, unknown>, name: string, value: unknown): void {
  // Like `JSON.parse`, make `__proto__` an own field. An assignment would change the prototype.
  if (name !== '__proto__') object[name] = value;
  else Object.defineProperty(object, name, { value, writable: true, enumerable: true, configurable: true });
}

function throwSyntaxError(): never {
  throw new SyntaxError('a bracket or a comma of this JSON is missing or in a wrong place');
}
