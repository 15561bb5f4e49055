import { bytesToBase64 } from '../../core/base64.js';
import type { Clock } from '../../core/clock.js';
import { isPlainObject } from '../../core/data.js';
import { toJson } from '../../core/plain-json.js';
import type { Sliced } from '../../core/time/slices.js';
import { findCodecQueue } from './codec-queue.js';
import { wasWide } from './wide-objects.js';

/** A step is about one number. A piece takes a few milliseconds. */
const stepsPerPiece = 16_384;
const answerSteps = 4 * stepsPerPiece;
const [nestedSteps, charactersPerStep, bytesPerStep, stepsPerNumberedField] = [2, 16, 3, 4];
/** Deeper than any data. What lies below is left to `toJson`, which finds a cycle. */
const depthMax = 100;

/** `toJson` for a value of any size. Long values of one node are written one at a time and in slices, and MUST NOT change meanwhile. */
export function writeJson(clock: Clock, value: unknown): string | Promise<string> {
  return findShortJson(value) ?? findCodecQueue(clock).run(toJsonInSlices(value));
}

/** The same for an answer. A program may answer with an object that it goes on changing, so only a very long one is written later. */
export function writeAnswerJson(clock: Clock, value: unknown): string | Promise<string> {
  return findShortJson(value, answerSteps) ?? findCodecQueue(clock).run(toJsonInSlices(value));
}

/** The result of `toJson`, or `undefined` if that would take long. */
export function findShortJson(value: unknown, steps = stepsPerPiece): string | undefined {
  const piece = new Piece({ steps, isStandard: false });
  return piece.add(value, 0) ? piece.write(value) : undefined;
}

/** Says whether `toJson` of a value would take long. */
export function isLongJson(value: unknown): boolean {
  return !new Piece({ steps: stepsPerPiece, isStandard: false }).add(value, 0);
}

/** The same for `JSON.stringify`, with the limit of an answer. */
export function isLongToStringify(value: unknown): boolean {
  return !new Piece({ steps: answerSteps, isStandard: true }).add(value, 0);
}

/** `toJson` with pauses. */
export function toJsonInSlices(value: unknown, steps = stepsPerPiece): Sliced<string> {
  return writeValue(value, { steps, isStandard: false }, 0);
}

/** `JSON.stringify` with pauses, for an object or a list. It writes a number for each byte, leaves maps and sets empty, and throws for a big integer. */
export function stringifyInSlices(value: unknown, steps = stepsPerPiece): Sliced<string> {
  return writeValue(value, { steps, isStandard: true }, 0);
}

interface Style {
  /** The size of a piece. */
  readonly steps: number;
  /** The text is that of `JSON.stringify`, and not that of `toJson`. */
  readonly isStandard: boolean;
}

function* writeValue(value: unknown, style: Style, depth: number): Sliced<string> {
  const { steps, isStandard } = style;
  const piece = new Piece(style);
  if (piece.add(value, depth)) return piece.write(value);
  yield;
  if (typeof value === 'string') return yield* writeText(value, steps * charactersPerStep);
  if (value instanceof Uint8Array && !isStandard) return yield* writeBytes(value, steps * bytesPerStep);
  // Node's own class for bytes.
  if (value instanceof Uint8Array && hasOwnJson(value)) {
    return `{"type":"Buffer","data":[${yield* writeMembers(value, listForm, style, depth + 1)}]}`;
  }
  if (typeof value !== 'object' || value === null || !hasMembers(value, style) || depth > depthMax) {
    return writeWhole(value, style);
  }
  if (isList(value, style)) return `[${yield* writeMembers(value, listForm, style, depth + 1)}]`;
  return `{${yield* writeMembers(eachField(value), objectForm, style, depth + 1)}}`;
}

function writeWhole(value: unknown, { isStandard }: Style): string {
  return isStandard ? JSON.stringify(value) : toJson(value);
}

/** Counts what is written in one step. */
class Piece {
  readonly #style: Style;
  #left: number;
  /** `JSON.stringify` writes it without help, which is several times faster. */
  #isPlain = true;

  constructor(style: Style) {
    this.#style = style;
    this.#left = style.steps;
  }

  /** Returns false if the value does not fit. It reads no more of it than would fit. */
  add(value: unknown, depth: number): boolean {
    this.#left -= typeof value === 'string' ? 1 + value.length / charactersPerStep : 1;
    if (typeof value === 'bigint') this.#isPlain = false;
    else if (typeof value === 'object' && value !== null) return this.#addObject(value, depth);
    return this.#left >= 0;
  }

  write(value: unknown): string {
    return this.#isPlain && value !== undefined ? JSON.stringify(value) : writeWhole(value, this.#style);
  }

  #addObject(value: object, depth: number): boolean {
    this.#left -= nestedSteps;
    if (depth > depthMax || hasOwnJson(value)) return this.#addOther(value);
    if (Array.isArray(value)) {
      for (let at = 0; at < value.length; at += 1) if (!this.add(value[at], depth + 1)) return false;
    } else if (isPlainObject(value)) {
      if (wasWide(value)) return this.#addTooMuch();
      for (const name in value) {
        this.#left -= 1 + name.length / charactersPerStep;
        if (!this.add(Reflect.get(value, name), depth + 1)) return false;
      }
    } else if (isList(value, this.#style)) {
      this.#isPlain = false;
      for (const item of value) if (!this.add(item, depth + 1)) return false;
    } else return this.#addOther(value);
    return this.#left >= 0;
  }

  #addTooMuch(): boolean {
    this.#left = -1;
    return false;
  }

  #addOther(value: object): boolean {
    this.#isPlain = false;
    if (this.#style.isStandard && ArrayBuffer.isView(value)) this.#left -= value.byteLength * stepsPerNumberedField;
    else if (value instanceof Uint8Array) this.#left -= value.length / bytesPerStep;
    else if (ArrayBuffer.isView(value)) this.#left -= value.byteLength;
    // Mostly a date, whose text takes as long as ten numbers.
    else this.#left -= 10;
    return this.#left >= 0;
  }
}

/** How the members of a list or an object are counted and written. */
interface Form<Member> {
  readonly toValue: (member: Member) => unknown;
  readonly toName: (member: Member) => string;
  readonly join: (members: Member[]) => object;
}

const listForm: Form<unknown> = { toValue: (item) => item, toName: () => '', join: (items) => items };
const objectForm: Form<readonly [string, unknown]> = {
  toValue: ([, value]) => value,
  toName: ([name]) => `${JSON.stringify(name)}:`,
  join: (fields) => Object.fromEntries(fields),
};

/** Writes short members together, and a long one alone. */
function* writeMembers<Member>(all: Iterable<Member>, form: Form<Member>, style: Style, depth: number): Sliced<string> {
  let [text, piece, members]: [string, Piece, Member[]] = ['', new Piece(style), []];
  const append = (part: string): void => {
    text += text === '' || part === '' ? part : `,${part}`;
  };
  const flush = (): void => {
    append(piece.write(form.join(members)).slice(1, -1));
    [piece, members] = [new Piece(style), []];
  };
  for (const member of all) {
    if (piece.add(member, depth)) {
      members.push(member);
      continue;
    }
    flush();
    yield;
    if (piece.add(member, depth)) members.push(member);
    else {
      const value = form.toValue(member);
      if (canCut(value, style)) append(form.toName(member) + (yield* writeValue(value, style, depth)));
      else append(writeWhole(form.join([member]), style).slice(1, -1));
      piece = new Piece(style);
    }
  }
  flush();
  return text;
}

function* writeText(text: string, pieceLength: number): Sliced<string> {
  let json = '';
  for (let from = 0, to = 0; from < text.length; from = to) {
    to = from + pieceLength;
    // The two halves of a character stay together.
    if ((text.codePointAt(to - 1) ?? 0) > 0xffff) to += 1;
    json += JSON.stringify(text.slice(from, to)).slice(1, -1);
    yield;
  }
  return `"${json}"`;
}

/** `pieceBytes` MUST be a multiple of three, so that only the last piece has padding. */
function* writeBytes(bytes: Uint8Array, pieceBytes: number): Sliced<string> {
  let base64 = '';
  for (let from = 0; from < bytes.length; from += pieceBytes) {
    base64 += bytesToBase64(bytes.subarray(from, from + pieceBytes));
    yield;
  }
  return `{"base64":"${base64}"}`;
}

function* eachField(object: object): Iterable<readonly [string, unknown]> {
  if (ArrayBuffer.isView(object)) {
    // A list of the names of a million numbers would take long.
    for (let at = 0; at in object; at += 1) yield [String(at), Reflect.get(object, at)];
  } else for (const name of Object.keys(object)) yield [name, Reflect.get(object, name)];
}

/** Says whether a value can be written in pieces. Others may have no JSON at all, and then their field is left out. */
function canCut(value: unknown, style: Style): boolean {
  if (typeof value !== 'object' || value === null) return typeof value === 'string';
  return value instanceof Uint8Array || hasMembers(value, style);
}

function hasMembers(value: object, style: Style): boolean {
  return !hasOwnJson(value) && (isList(value, style) || isPlainObject(value) || ArrayBuffer.isView(value));
}

function hasOwnJson(value: object): boolean {
  return 'toJSON' in value && typeof value.toJSON === 'function';
}

function isList(value: object, { isStandard }: Style): value is Iterable<unknown> {
  return Array.isArray(value) || (!isStandard && (value instanceof Map || value instanceof Set));
}
