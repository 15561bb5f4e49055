import { type ByteReader, ByteWriter } from '../../base/bytes.js';
import { isWellFormed } from '../../base/text.js';

/**
 * The shape of a plain object: its keys in order, and the type of the value of each. Nested plain objects are part of the shape, so that
 * one number on the wire replaces all keys of an event.
 */
export interface ObjectShape {
  readonly keys: readonly string[];
  readonly nodes: readonly ShapeNode[];
}

/** The type of the value of one key. */
export type ShapeNode = LeafKind | ObjectShape;

/** The type of a leaf, which is a value that is no nested object. `int` has 32 bits and is not -0. `any` is every value that is data. */
export type LeafKind = 'int' | 'float' | 'text' | 'flag' | 'any';

/** One leaf of a shape, in the order of its keys. */
export interface ShapeLeaf {
  readonly kind: LeafKind;
  /** Start of its part of the columns. */
  readonly offset: number;
}

/** The layout of the bytes of a shape; see `shape-encoder.ts`. */
export interface ShapeLayout {
  readonly leaves: readonly ShapeLeaf[];
  /** Length of the part that every value of the shape has. */
  readonly fixedBytes: number;
}

/** The most shapes that a sender may number. One byte names a shape, and receivers keep a reader for each. */
export const shapesMax = 128;

/** Begins the definition of a shape. Definitions of records begin with their number of keys, which is at most 128. */
export const shapeMark = 255;

/** Form byte and number of the shape. */
export const shapeHeadBytes = 2;

/** The longest text in the run. A program that keeps one text keeps the whole run in memory, so the run must stay short. */
export const runTextMax = 64;

/** The length column of a text that is in the tail. */
export const tailText = 255;

/** Returns the shape of a value; `undefined` when it is no plain object, has no leaf, or is too large for a shape. */
export function describeShape(value: unknown): ObjectShape | undefined {
  const budget = { nodes: nodesMax, text: keyTextMax };
  const node = isPlainObject(value) ? describeObject(value, 0, budget) : undefined;
  return node !== undefined && layoutOf(node).leaves.length > 0 ? node : undefined;
}

/** A text that shapes have in common when they have the same keys in the same order, whatever the types of their leaves. */
export function signatureOf(shape: ObjectShape): string {
  let text = '{';
  for (const [index, key] of shape.keys.entries()) {
    const node = shape.nodes[index];
    // With the lengths two different lists of keys never give the same text.
    text += `${key.length}:${key}`;
    if (typeof node === 'object') text += signatureOf(node);
  }
  return `${text}}`;
}

/** The narrowest shape that fits the values of both, which MUST have the same signature. Returns `left` itself when that is it. */
export function joinShapes(left: ObjectShape, right: ObjectShape): ObjectShape {
  const nodes = left.nodes.map((node, index) => joinNodes(node, right.nodes[index] ?? 'any'));
  return nodes.some((node, index) => node !== left.nodes[index]) ? { keys: left.keys, nodes } : left;
}

/** Works out the layout of a shape. */
export function layoutOf(shape: ObjectShape): ShapeLayout {
  const leaves: ShapeLeaf[] = [];
  let offset = shapeHeadBytes;
  const visit = (node: ShapeNode): void => {
    if (typeof node === 'object') {
      node.nodes.forEach(visit);
      return;
    }
    leaves.push({ kind: node, offset });
    offset += columnBytes[node];
  };
  visit(shape);
  return { leaves, fixedBytes: offset };
}

/** Writes the definition of a shape. */
export function shapeToBytes(shape: ObjectShape): Uint8Array {
  const writer = new ByteWriter(256);
  writer.varint(shapeMark);
  writeNode(writer, shape);
  return writer.take();
}

/** Reads a definition behind `shapeMark`; `undefined` when it is malformed, too large, or has the key `__proto__`. */
export function readShape(reader: ByteReader): ObjectShape | undefined {
  const budget = { nodes: nodesMax, text: keyTextMax };
  const node = readNode(reader, 0, budget);
  const isWhole = reader.ok && reader.remaining === 0;
  return isWhole && typeof node === 'object' && layoutOf(node).leaves.length > 0 ? node : undefined;
}

interface Budget {
  nodes: number;
  text: number;
}

/** The most objects and leaves of a shape. Larger ones would need long generated code and save little. */
const nodesMax = 96;
/** The most characters of all keys together. */
const keyTextMax = 2048;
/** The deepest nesting. Deeper objects are leaves of type `any`. */
const depthMax = 8;

const columnBytes: Readonly<Record<LeafKind, number>> = { int: 4, float: 8, text: 1, flag: 1, any: 0 };

const leafKinds: readonly LeafKind[] = ['any', 'int', 'float', 'text', 'flag'];
const objectCode = leafKinds.length;

function describeObject(value: object, depth: number, budget: Budget): ObjectShape | undefined {
  const keys: string[] = [];
  const nodes: ShapeNode[] = [];
  for (const key in value) {
    if (!takeKey(key, budget) || !isWellFormed(key) || !Object.hasOwn(value, key)) return undefined;
    const item: unknown = Reflect.get(value, key);
    const node = isPlainObject(item) && depth + 1 < depthMax ? describeObject(item, depth + 1, budget) : kindOf(item);
    if (node === undefined) return undefined;
    keys.push(key);
    nodes.push(node);
  }
  return { keys, nodes };
}

function takeKey(key: string, budget: Budget): boolean {
  budget.nodes -= 1;
  budget.text -= key.length;
  return budget.nodes >= 0 && budget.text >= 0 && key !== '__proto__';
}

function kindOf(value: unknown): LeafKind {
  if (typeof value === 'number') return (value | 0) === value && !Object.is(value, -0) ? 'int' : 'float';
  if (typeof value === 'string') return 'text';
  return typeof value === 'boolean' ? 'flag' : 'any';
}

/** Says whether an object may have a shape: it is of no class, and of this realm. */
export function isPlainObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype;
}

function joinNodes(left: ShapeNode, right: ShapeNode): ShapeNode {
  if (typeof left === 'object') return typeof right === 'object' ? joinShapes(left, right) : 'any';
  if (left === right) return left;
  return (left === 'float' && right === 'int') || (left === 'int' && right === 'float') ? 'float' : 'any';
}

function writeNode(writer: ByteWriter, node: ShapeNode): void {
  if (typeof node !== 'object') {
    writer.u8(leafKinds.indexOf(node));
    return;
  }
  writer.u8(objectCode);
  writer.varint(node.keys.length);
  for (const [index, key] of node.keys.entries()) {
    writer.text(key);
    writeNode(writer, node.nodes[index] ?? 'any');
  }
}

function readNode(reader: ByteReader, depth: number, budget: Budget): ShapeNode | undefined {
  const code = reader.u8();
  if (code !== objectCode) return reader.ok ? leafKinds[code] : undefined;
  const count = reader.varint();
  if (depth >= depthMax || count > budget.nodes) return undefined;
  const keys = new Set<string>();
  const nodes: ShapeNode[] = [];
  for (let index = 0; index < count; index += 1) {
    const key = reader.text(budget.text * 3);
    if (!reader.ok || !takeKey(key, budget) || keys.has(key)) return undefined;
    const node = readNode(reader, depth + 1, budget);
    if (node === undefined) return undefined;
    keys.add(key);
    nodes.push(node);
  }
  return { keys: [...keys], nodes };
}
