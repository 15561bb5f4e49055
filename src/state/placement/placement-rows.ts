/**
 * Rows of the shared table `placement`, in which each node publishes which keys it can own and which it owns now. NAME
 * is a *role*: one kind of keys, such as the objects of one type. Its keys are grouped into *slots*, and a *term* is
 * one node's period of owning a slot. A *strict* role uses the registry so that a slot never has two owners.
 *
 *     node              whether it takes part in placement; see `host/placement-node-row.ts`
 *     degraded          present while the node is degraded; empty, or while it is starved of CPU time:
 *                       u8 percent of the time that it waits, u8 percent of the periods that its cgroup is throttled
 *     cpu               varint thousandths of the time that it waits for a processor, or would under its CPU limit;
 *                       present if the node measures that
 *     sync              varint milliseconds that its fsyncs take; present if that is long
 *     role NAME         u8 version, varint slots, u8 copies, varint format, u8 phase, u8 1 if strict,
 *                       u8 1 if its disk fails, and the stance: u8 flags, u8 standing
 *                       flags: 1 requests strict, 2 firm, 4 only holds replicas, 16 its store is full,
 *                       32 counts as no replica, 64 recruits data nodes, 128 needs two disks
 *                       then, if the role has one: text `PlacementRole.sharedPrefix`
 *     owned PART NAME   for each of 256 slots from PART * 256 on: varint counter of its term, 0 if not owned
 *     successor NAME    empty; the node is shutting down, and needs another node in the role
 *     methods NAME      varint hash of each of `PlacementRole.methods`
 */
import { ByteReader, ByteWriter, emptyBytes } from '../../base/bytes.ts';
import { hashText } from '../../base/hash.ts';
import { settledRoleFlagOf040 } from '../../host/upgrade-from-0.4.ts';
import { type Standing, standings } from './machine/record-union.ts';

/** The row that is present while a node is degraded, see `DegradedNodes`. */
export const degradedRow = 'degraded';
/** The row with the duration of a node's slow fsyncs, against which the other nodes compare their own disks. */
export const syncRow = 'sync';
/** The row that says how much a node waits for a processor, against which the other nodes compare themselves. */
export const cpuRow = 'cpu';
/** Slots in one row of owned slots. */
export const slotsPerRow = 256;
/** Max slots of a role. */
export const slotsMax = 16_384;
/** Max methods listed for a role. Their hashes must fit into one row. */
const listedMethodsMax = 3000;

/**
 * The phase of a node in a role. `new`: it has just joined, and gets slots when it has served for a while. `settled`:
 * it can own slots. `leaving`: it hands its slots over, because it is stopping or its disk is failing.
 */
export type RolePhase = 'new' | 'settled' | 'leaving';

/** The state that a node publishes about itself in a role. */
export interface RoleRow {
  readonly slots: number;
  readonly copies: number;
  /** The newest record format that the node can read. */
  readonly format: number;
  readonly phase: RolePhase;
  readonly strict: boolean;
  /** True while the node's disk fails to store anything. */
  readonly isFailing?: boolean;
  readonly stance: RoleStance;
  /** The role's `sharedPrefix`, for the data nodes that only hold replicas. */
  readonly sharedPrefix?: string;
}

/** The mode that a node requests, and its further status. `RoleRow.strict` is the mode in effect. */
export interface RoleStance {
  readonly wantsStrict: boolean;
  /**
   * True if the registry has listed replicas since the role became strict. Only a write to the registry then ends
   * strict mode.
   */
  readonly isFirm: boolean;
  /** The node only holds replicas for the others, and owns no slot. */
  readonly isCopyOnly?: true;
  /** The node's state store is full, so the slots that it holds should not grow. */
  readonly isFull?: true;
  /** The node has no data directory although others have, so it counts as no replica. */
  readonly isVolatile?: true;
  /** The node requests that data nodes join the role to hold replicas. */
  readonly isRecruiting?: true;
  /** The node has two or three replicas. Nodes without a data directory learn that from it. */
  readonly hasReplication?: true;
  /**
   * Whether the node was recently with a majority or a minority of the role's nodes. A merge after a partition uses it.
   */
  readonly standing: Standing;
}

/** The parsed key of a row about a role. `part` is set for a row of owned slots. */
export interface RoleKey {
  readonly role: string;
  readonly part: number | undefined;
}

/** The key of a `RoleRow`. */
export function roleKey(role: string): string {
  return `role ${role}`;
}

/** The key of the row with which a node requests a successor. */
export function successorKey(role: string): string {
  return `successor ${role}`;
}

/** The key of the row with a part of the owned slots. */
export function ownedKey(role: string, part: number): string {
  return `owned ${part} ${role}`;
}

/** The key of the row with the methods that a node has. */
export function methodsKey(role: string): string {
  return `methods ${role}`;
}

/**
 * Encodes the `methods` row, from which other nodes learn that this node can serve a method. Methods beyond
 * `listedMethodsMax` are omitted, so calls to them do not wait for this node.
 */
export function writeMethods(methods: readonly string[]): Uint8Array {
  const writer = new ByteWriter(64);
  for (const method of methods.slice(0, listedMethodsMax)) writer.varint(hashText(method) >>> 0);
  return writer.view();
}

/** True if the value of a `methods` row lists a method. */
export function listsMethod(value: Uint8Array | undefined, method: string): boolean {
  const reader = new ByteReader(value ?? emptyBytes);
  const hash = hashText(method) >>> 0;
  while (reader.ok && reader.remaining > 0) if (reader.varint() === hash) return true;
  return false;
}

/** Reads the key of a row about a role; `undefined` for other rows. */
export function readRoleKey(key: string): RoleKey | undefined {
  if (key.startsWith('role ')) return { role: key.slice(5), part: undefined };
  const match = /^owned (\d{1,3}) /.exec(key);
  return match === null ? undefined : { role: key.slice(match[0].length), part: Number(match[1]) };
}

/** The value of a row about a role. */
export function writeRoleRow(row: RoleRow): Uint8Array {
  const { slots, copies, format, phase, strict, isFailing, stance, sharedPrefix } = row;
  const writer = new ByteWriter(16);
  writer.u8(rowVersion);
  writer.varint(slots);
  writer.u8(copies);
  writer.varint(format);
  writer.u8(phases.indexOf(phase));
  writer.u8(strict ? 1 : 0);
  writer.u8(isFailing === true ? 1 : 0);
  writer.u8(stanceToFlags(stance));
  writer.u8(standings.indexOf(stance.standing));
  if (sharedPrefix !== undefined) writer.text(sharedPrefix);
  return writer.take();
}

/** The flags of a role's row, as listed at the top of this file. */
export function stanceToFlags(stance: RoleStance): number {
  let flags = (stance.wantsStrict ? 1 : 0) | (stance.isFirm ? 2 : 0);
  for (const [name, flag] of optionalFlags) if (stance[name] === true) flags |= flag;
  return flags;
}

/** Returns `undefined` if the row is malformed or of a later version. */
export function readRoleRow(value: Uint8Array): RoleRow | undefined {
  const reader = new ByteReader(value);
  const version = reader.u8();
  const row = { slots: reader.varint(), copies: reader.u8(), format: reader.varint() };
  const phase = phases[reader.u8()];
  const strict = reader.u8() === 1;
  const isFailing = reader.u8() === 1;
  // The flags are listed at the top of this file.
  const flags = reader.u8();
  const standing = standings[reader.u8()] ?? 'unknown';
  if (reader.remaining > 0) Object.assign(row, { sharedPrefix: reader.text(reader.remaining) });
  if (!reader.ok || version !== rowVersion || phase === undefined || !isValidSlotCount(row.slots)) return undefined;
  const stance: RoleStance = { wantsStrict: (flags & 1) !== 0, isFirm: (flags & 2) !== 0, standing };
  for (const [name, flag] of optionalFlags) if ((flags & flag) !== 0) Object.assign(stance, { [name]: true });
  return { ...row, phase: (flags & settledRoleFlagOf040) === 0 ? phase : 'settled', strict, isFailing, stance };
}

/** True if a role may have this number of slots: a power of two up to `slotsMax`. */
export function isValidSlotCount(slots: number): boolean {
  return Number.isInteger(slots) && slots > 0 && slots <= slotsMax && (slots & (slots - 1)) === 0;
}

/** The value of a row of owned slots. */
export function writeCounters(counters: readonly number[]): Uint8Array {
  const writer = new ByteWriter(counters.length + 16);
  for (const counter of counters) writer.varint(counter);
  return writer.take();
}

/** Decodes a row of owned slots into exactly `slotsPerRow` counters. A missing or malformed counter is 0. */
export function readCounters(value: Uint8Array | undefined): readonly number[] {
  const counters: number[] = [];
  if (value !== undefined) {
    const reader = new ByteReader(value);
    while (reader.remaining > 0 && reader.ok && counters.length < slotsPerRow) counters.push(reader.varint());
  }
  while (counters.length < slotsPerRow) counters.push(0);
  return counters;
}

const rowVersion = 1;
const optionalFlags = [
  ['isCopyOnly', 4],
  ['isFull', 16],
  ['isVolatile', 32],
  ['isRecruiting', 64],
  ['hasReplication', 128],
] as const;
const phases: readonly RolePhase[] = ['new', 'settled', 'leaving'];

/** How badly a node is starved of CPU time. */
export interface Starvation {
  /** The time in which it had work, but did not run. */
  readonly waitingPercent: number;
  /** The periods in which the CPU limit of its cgroup has stopped it; 0 if Linux reports none. */
  readonly throttledPercent: number;
}

/** Encodes the `degraded` row of a starved node. */
export function starvationToBytes({ waitingPercent, throttledPercent }: Starvation): Uint8Array {
  return Uint8Array.of(waitingPercent, throttledPercent);
}

/** Decodes the `degraded` row. Returns `undefined` if it has another cause. */
export function findStarvation([waitingPercent, throttledPercent]: Uint8Array): Starvation | undefined {
  return waitingPercent === undefined || throttledPercent === undefined
    ? undefined
    : { waitingPercent, throttledPercent };
}
