/**
 * Writes JSON without blocking the event loop. The cost of a value is first estimated in *steps*, where one step is
 * about the time to write one number. A value that fits the budget of one *chunk* is written synchronously. A longer
 * array, object, string or byte array is split into chunks by a generator that yields after each (`Sliced`). The node's
 * codec queue runs such generators, and lets other events run between the chunks.
 *
 * There are two output styles. Most functions write like this project's `toJson`: bytes as base64, maps and sets as
 * arrays, and bigints as strings. `stringifyInSlices` and `isLongToStringify` follow plain `JSON.stringify`.
 */
import { bytesToBase64 } from '../../base/base64.ts';
import type { Clock } from '../../base/clock.ts';
import { isPlainObject } from '../../base/data.ts';
import { findBytes, stringify, toJson } from '../../base/plain-json.ts';
import type { Sliced } from '../../base/time/slices.ts';
import { findCodecQueue } from './codec-queue.ts';
import { eachChunk, Utf8Builder } from './utf8-builder.ts';
import { wasWide } from './wide-objects.ts';

/** Steps per chunk. Writing a chunk takes a few milliseconds. */
const stepsPerChunk = 16_384;
/** The higher threshold for responses. See `writeResponseJson`. */
const responseStepsMax = 4 * stepsPerChunk;
/**
 * The cost model: the extra steps for each object or array, how many characters or bytes make one step, and the steps
 * for each byte of a typed array that `JSON.stringify` writes as a field with its index.
 */
const [nestedSteps, charactersPerStep, bytesPerStep, stepsPerIndexedByte] = [2, 16, 3, 4];
/**
 * Nesting limit, deeper than any valid data. A value that is nested more deeply is written in one piece, which detects
 * cycles.
 */
const depthMax = 100;

/**
 * `toJson` for a value of any size. A node writes its long values one at a time and in slices, and they MUST NOT change
 * meanwhile.
 */
export function writeJson(clock: Clock, value: unknown): string | Promise<string> {
  return findShortJson(value) ?? findCodecQueue(clock).run(toJsonInSlices(value));
}

/**
 * Like `writeJson`, but writes values of up to four chunks synchronously. A handler may return an object that it keeps
 * changing, and such changes would show up in JSON that is written over several turns. So that is done only for a very
 * long response.
 */
export function writeResponseJson(clock: Clock, value: unknown): string | Promise<string> {
  return findShortJson(value, responseStepsMax) ?? findCodecQueue(clock).run(toJsonInSlices(value));
}

/** The strings to write before and after the JSON of a value. */
export type JsonAffixes = readonly [before: string, after: string];

const noAffixes: JsonAffixes = ['', ''];

/**
 * `writeJson` for a socket. A long value is returned as UTF-8, because the socket would encode a string in one blocking
 * step.
 */
export function writeJsonToSend(clock: Clock, value: unknown, affixes = noAffixes): string | Promise<Uint8Array> {
  return writeToSend(clock, value, affixes, stepsPerChunk);
}

/** Like `writeJsonToSend`, with the threshold of `writeResponseJson`. */
export function writeResponseToSend(clock: Clock, value: unknown, affixes = noAffixes): string | Promise<Uint8Array> {
  return writeToSend(clock, value, affixes, responseStepsMax);
}

function writeToSend(clock: Clock, value: unknown, affixes: JsonAffixes, steps: number): string | Promise<Uint8Array> {
  const json = findShortJson(value, steps);
  return json === undefined
    ? findCodecQueue(clock).run(toJsonBytesInSlices(value, affixes))
    : affixes[0] + json + affixes[1];
}

/** The result of `toJson`, or `undefined` if that would take long. */
export function findShortJson(value: unknown, steps = stepsPerChunk): string | undefined {
  const chunk = new Chunk({ steps, isLikeStringify: false });
  return chunk.add(value, 0) ? chunk.write(value) : undefined;
}

/** Whether `toJson` of a value would take long. */
export function isLongJson(value: unknown): boolean {
  return !new Chunk({ steps: stepsPerChunk, isLikeStringify: false }).add(value, 0);
}

/** Whether `JSON.stringify` of a value would take long, by the threshold for responses. */
export function isLongToStringify(value: unknown): boolean {
  return !new Chunk({ steps: responseStepsMax, isLikeStringify: true }).add(value, 0);
}

/** `toJson` that yields regularly. */
export function* toJsonInSlices(value: unknown, steps = stepsPerChunk): Sliced<string> {
  let json = '';
  yield* writeValue(value, { steps, isLikeStringify: false, put: (part) => void (json += part) }, 0);
  return json;
}

/** Like `toJsonInSlices`, but returns UTF-8. */
export function toJsonBytesInSlices(value: unknown, affixes = noAffixes, steps = stepsPerChunk): Sliced<Uint8Array> {
  return writeUtf8(value, { steps, isLikeStringify: false }, affixes);
}

/**
 * `JSON.stringify` for an object or array, which yields regularly and returns UTF-8. Unlike `toJson`, it writes a
 * number for each byte, leaves maps and sets empty, and throws for a bigint.
 */
export function stringifyInSlices(value: unknown, steps = stepsPerChunk): Sliced<Uint8Array> {
  return writeUtf8(value, { steps, isLikeStringify: true }, noAffixes);
}

interface Style {
  /** Steps per chunk. */
  readonly steps: number;
  /** True to write like `JSON.stringify`, false to write like `toJson`. */
  readonly isLikeStringify: boolean;
}

interface Output extends Style {
  /** Receives the next part of the JSON. */
  readonly put: (part: string) => void;
}

function* writeUtf8(value: unknown, style: Style, [before, after]: JsonAffixes): Sliced<Uint8Array> {
  const bytes = new Utf8Builder();
  bytes.add(before);
  yield* writeValue(value, { ...style, put: bytes.add }, 0);
  bytes.add(after);
  return yield* bytes.finish();
}

function* writeValue(value: unknown, output: Output, depth: number): Sliced<void> {
  const chunk = new Chunk(output);
  if (chunk.add(value, depth)) output.put(chunk.write(value));
  else {
    yield;
    yield* writeLong(value, output, depth);
  }
}

function* writeLong(value: unknown, output: Output, depth: number): Sliced<void> {
  const bytes = output.isLikeStringify ? undefined : findBytes(value);
  if (typeof value === 'string') yield* writeString(value, output);
  else if (bytes !== undefined) yield* writeBytes(bytes, output);
  // A Node `Buffer`.
  else if (value instanceof Uint8Array && hasToJson(value)) yield* writeMembers(value, bufferFormat, output, depth + 1);
  else if (typeof value !== 'object' || value === null || !hasMembers(value, output) || depth > depthMax) {
    output.put(writeWhole(value, output));
  } else if (isList(value, output)) yield* writeMembers(value, listFormat, output, depth + 1);
  else yield* writeMembers(eachField(value), objectFormat, output, depth + 1);
}

function writeWhole(value: unknown, { isLikeStringify: isStandard }: Style): string {
  return isStandard ? stringify(value) : toJson(value);
}

/** Estimates the cost of the values that are written together, up to the budget of one chunk. */
class Chunk {
  readonly #style: Style;
  #stepsLeft: number;
  /** True while plain `JSON.stringify` can write the chunk without a replacer, which is several times faster. */
  #isPlain = true;

  constructor(style: Style) {
    this.#style = style;
    this.#stepsLeft = style.steps;
  }

  /**
   * Adds the cost of a value, and returns false if it does not fit. It traverses no more of the value than would fit.
   */
  add(value: unknown, depth: number): boolean {
    this.#stepsLeft -= typeof value === 'string' ? 1 + value.length / charactersPerStep : 1;
    if (typeof value === 'bigint') this.#isPlain = false;
    else if (typeof value === 'object' && value !== null) return this.#addObject(value, depth);
    return this.#stepsLeft >= 0;
  }

  write(value: unknown): string {
    return this.#isPlain && value !== undefined ? JSON.stringify(value) : writeWhole(value, this.#style);
  }

  #addObject(value: object, depth: number): boolean {
    this.#stepsLeft -= nestedSteps;
    if (depth > depthMax || hasToJson(value)) return this.#addOpaque(value);
    if (Array.isArray(value)) {
      for (let at = 0; at < value.length; at += 1) if (!this.add(value[at], depth + 1)) return false;
    } else if (isPlainObject(value)) {
      // `wasWide` recognizes an object that is already known to have very many fields, so it need not be enumerated.
      if (wasWide(value)) return this.#exceedBudget();
      for (const name in value) {
        this.#stepsLeft -= 1 + name.length / charactersPerStep;
        if (!this.add(Reflect.get(value, name), depth + 1)) return false;
      }
    } else if (isList(value, this.#style)) {
      this.#isPlain = false;
      for (const item of value) if (!this.add(item, depth + 1)) return false;
    } else return this.#addOpaque(value);
    return this.#stepsLeft >= 0;
  }

  #exceedBudget(): boolean {
    this.#stepsLeft = -1;
    return false;
  }

  #addOpaque(value: object): boolean {
    this.#isPlain = false;
    const bytes = findBytes(value);
    if (this.#style.isLikeStringify && ArrayBuffer.isView(value)) {
      this.#stepsLeft -= value.byteLength * stepsPerIndexedByte;
    } else if (bytes !== undefined) this.#stepsLeft -= bytes.length / bytesPerStep;
    else if (ArrayBuffer.isView(value)) this.#stepsLeft -= value.byteLength;
    // Usually a date, which takes as long to format as ten numbers.
    else this.#stepsLeft -= 10;
    return this.#stepsLeft >= 0;
  }
}

/**
 * How the members of a list or an object are written. `toName` returns the JSON before a member's value, and `join`
 * builds a container from a batch of members.
 */
interface ContainerFormat<Member> {
  readonly affixes: JsonAffixes;
  readonly toValue: (member: Member) => unknown;
  readonly toName: (member: Member) => string;
  readonly join: (members: Member[]) => object;
}

const listFormat: ContainerFormat<unknown> = {
  affixes: ['[', ']'],
  toValue: (item) => item,
  toName: () => '',
  join: (items) => items,
};
const bufferFormat: ContainerFormat<unknown> = { ...listFormat, affixes: ['{"type":"Buffer","data":[', ']}'] };
const objectFormat: ContainerFormat<readonly [string, unknown]> = {
  affixes: ['{', '}'],
  toValue: ([, value]) => value,
  toName: ([name]) => `${JSON.stringify(name)}:`,
  join: (fields) => Object.fromEntries(fields),
};

/**
 * Writes the members of an array or object. Short members are batched into chunks, and a long one is written
 * recursively.
 */
function* writeMembers<Member>(
  source: Iterable<Member>,
  format: ContainerFormat<Member>,
  output: Output,
  depth: number,
): Sliced<void> {
  let [comma, chunk, members]: [string, Chunk, Member[]] = ['', new Chunk(output), []];
  const putWithComma = (part: string): void => {
    output.put(comma + part);
    comma = ',';
  };
  const putWithoutBrackets = (json: string): void => {
    if (json.length > 2) putWithComma(json.slice(1, -1));
  };
  const flush = (): void => {
    putWithoutBrackets(chunk.write(format.join(members)));
    [chunk, members] = [new Chunk(output), []];
  };
  output.put(format.affixes[0]);
  for (const member of source) {
    if (chunk.add(member, depth)) {
      members.push(member);
      continue;
    }
    flush();
    yield;
    // The member did not fit into the rest of the last chunk. If it does not fit into an empty one either, write it
    // alone.
    if (chunk.add(member, depth)) members.push(member);
    else {
      const value = format.toValue(member);
      if (canSplit(value, output)) {
        putWithComma(format.toName(member));
        yield* writeValue(value, output, depth);
      } else putWithoutBrackets(writeWhole(format.join([member]), output));
      chunk = new Chunk(output);
    }
  }
  flush();
  output.put(format.affixes[1]);
}

function* writeString(text: string, { put, steps }: Output): Sliced<void> {
  put('"');
  for (const chunk of eachChunk(text, steps * charactersPerStep)) {
    put(JSON.stringify(chunk).slice(1, -1));
    yield;
  }
  put('"');
}

/** Writes bytes as base64. The size of a chunk is a multiple of three, so that only the last one has padding. */
function* writeBytes(bytes: Uint8Array, { put, steps }: Output): Sliced<void> {
  const chunkBytes = steps * bytesPerStep;
  put('{"base64":"');
  for (let from = 0; from < bytes.length; from += chunkBytes) {
    put(bytesToBase64(bytes.subarray(from, from + chunkBytes)));
    yield;
  }
  put('"}');
}

function* eachField(object: object): Iterable<readonly [string, unknown]> {
  if (ArrayBuffer.isView(object)) {
    // Avoid `Object.keys`, which would take long for a typed array with a million numbers.
    for (let at = 0; at in object; at += 1) yield [String(at), Reflect.get(object, at)];
  } else for (const name of Object.keys(object)) yield [name, Reflect.get(object, name)];
}

/**
 * Whether a value can be written in chunks. Any other value is written together with its field name, because it may
 * have no JSON at all, as a function does, and the whole field must then be omitted.
 */
function canSplit(value: unknown, style: Style): boolean {
  if (typeof value !== 'object' || value === null) return typeof value === 'string';
  return findBytes(value) !== undefined || hasMembers(value, style);
}

function hasMembers(value: object, style: Style): boolean {
  return !hasToJson(value) && (isList(value, style) || isPlainObject(value) || ArrayBuffer.isView(value));
}

function hasToJson(value: object): boolean {
  return 'toJSON' in value && typeof value.toJSON === 'function';
}

function isList(value: object, { isLikeStringify: isStandard }: Style): value is Iterable<unknown> {
  return Array.isArray(value) || (!isStandard && (value instanceof Map || value instanceof Set));
}
