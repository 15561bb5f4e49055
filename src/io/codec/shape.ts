/**
 * Shapes are the fastest encoding of events between nodes. The sender defines the keys and types of a frequent value
 * once, and then sends only the leaves. This file infers shapes from values, and serializes their definitions.
 *
 * An encoded value has a header and three sections: the *columns*, with a fixed size for each leaf; the *run*, with the
 * short strings back to back; and the *tail*, with everything else.
 */
import { type ByteReader, ByteWriter } from '../../base/bytes.ts';
import { isWellFormed } from '../../base/text.ts';

/**
 * The shape of a plain object: its keys in order, and the type of the value of each. Nested plain objects are part of
 * the shape, so that one number on the wire replaces all keys of an event.
 */
export interface ObjectShape {
  readonly keys: readonly string[];
  readonly nodes: readonly ShapeNode[];
}

/** The type of the value of one key. */
export type ShapeNode = LeafKind | ObjectShape;

/**
 * The type of a leaf, which is any value other than a nested object. `int` has 32 bits and is not -0. `any` is every
 * value that is data.
 */
export type LeafKind = 'int' | 'float' | 'text' | 'flag' | 'any';

/** One leaf of a shape, in the order of its keys. */
export interface ShapeLeaf {
  readonly kind: LeafKind;
  /** Offset of this leaf's column in the encoded value. */
  readonly offset: number;
}

/** The position of each leaf's column in the encoded values of a shape. */
export interface ShapeLayout {
  readonly leaves: readonly ShapeLeaf[];
  /** Size of the header and the columns, which every value of the shape has. */
  readonly fixedBytes: number;
}

/**
 * Maximum number of shapes that a sender may define. One byte identifies a shape, and receivers hold a reader for each.
 */
export const shapesMax = 128;

/**
 * Marker that begins the definition of a shape. The other kind of definition, a plain list of keys, begins with its
 * number of keys, which is at most 128.
 */
export const shapeMark = 255;

/** Size of the header: one byte that names this encoding, and one with the number of the shape. */
export const shapeHeadBytes = 2;

/**
 * Maximum length of a string in the run. A program that retains one string retains the whole run, so the run must stay
 * short.
 */
export const runStringMax = 64;

/** Value of the length column for a string that is in the tail. */
export const inTailMark = 255;

/**
 * Returns the shape of a value, or `undefined` if it is not a plain object, has no leaf, or is too large for a shape.
 */
export function describeShape(value: unknown): ObjectShape | undefined {
  const budget = { nodes: nodesMax, text: keysLengthMax };
  const node = isPlainObject(value) ? describeObject(value, 0, budget) : undefined;
  return node !== undefined && layoutOf(node).leaves.length > 0 ? node : undefined;
}

/** Returns a string that is equal for shapes with the same keys in the same order, regardless of their leaf types. */
export function signatureOf(shape: ObjectShape): string {
  let text = '{';
  for (const [index, key] of shape.keys.entries()) {
    const node = shape.nodes[index];
    // The length prefix ensures that different key lists never give the same signature.
    text += `${key.length}:${key}`;
    if (typeof node === 'object') text += signatureOf(node);
  }
  return `${text}}`;
}

/**
 * Returns the narrowest shape that fits the values of both shapes, which MUST have the same signature. Returns `left`
 * itself if it already fits.
 */
export function joinShapes(left: ObjectShape, right: ObjectShape): ObjectShape {
  const nodes = left.nodes.map((node, index) => joinNodes(node, right.nodes[index] ?? 'any'));
  return nodes.some((node, index) => node !== left.nodes[index]) ? { keys: left.keys, nodes } : left;
}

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

/**
 * Reads the definition that follows `shapeMark`. Returns `undefined` if it is malformed, too large, or has the key
 * `__proto__`.
 */
export function readShape(reader: ByteReader): ObjectShape | undefined {
  const budget = { nodes: nodesMax, text: keysLengthMax };
  const node = readNode(reader, 0, budget);
  const isFullyRead = reader.ok && reader.remaining === 0;
  return isFullyRead && typeof node === 'object' && layoutOf(node).leaves.length > 0 ? node : undefined;
}

/** How many more nodes and key characters a shape may have. */
interface Budget {
  nodes: number;
  text: number;
}

/** Maximum number of objects and leaves in a shape. Larger shapes would need long generated code and save little. */
const nodesMax = 96;
/** Maximum total length of all keys, in characters. */
const keysLengthMax = 2048;
/** Maximum nesting. Deeper objects are leaves of type `any`. */
const depthMax = 8;

const columnBytes: Readonly<Record<LeafKind, number>> = { int: 4, float: 8, text: 1, flag: 1, any: 0 };

/** In a definition, the index in this list is the code of a leaf type, and `objectCode` begins a nested object. */
const leafKinds: readonly LeafKind[] = ['any', 'int', 'float', 'text', 'flag'];
const objectCode = leafKinds.length;

function describeObject(value: object, depth: number, budget: Budget): ObjectShape | undefined {
  const keys: string[] = [];
  const nodes: ShapeNode[] = [];
  for (const key in value) {
    if (!chargeKey(key, budget) || !isWellFormed(key) || !Object.hasOwn(value, key)) return undefined;
    const item: unknown = Reflect.get(value, key);
    const node = isPlainObject(item) && depth + 1 < depthMax ? describeObject(item, depth + 1, budget) : kindOf(item);
    if (node === undefined) return undefined;
    keys.push(key);
    nodes.push(node);
  }
  return { keys, nodes };
}

function chargeKey(key: string, budget: Budget): boolean {
  budget.nodes -= 1;
  budget.text -= key.length;
  return budget.nodes >= 0 && budget.text >= 0 && key !== '__proto__';
}

function kindOf(value: unknown): LeafKind {
  if (typeof value === 'number') return (value | 0) === value && !Object.is(value, -0) ? 'int' : 'float';
  if (typeof value === 'string') return 'text';
  return typeof value === 'boolean' ? 'flag' : 'any';
}

/** Whether a value can have a shape: its prototype is the `Object.prototype` of this realm. */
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
    if (!reader.ok || !chargeKey(key, budget) || keys.has(key)) return undefined;
    const node = readNode(reader, depth + 1, budget);
    if (node === undefined) return undefined;
    keys.add(key);
    nodes.push(node);
  }
  return { keys: [...keys], nodes };
}
