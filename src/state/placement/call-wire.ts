/**
 * The wire format of `Placement.call`. A call to the owner of a key is one RSocket request. Its data is the input of
 * the handler, and `role` names the kind of keys, such as the objects of one type.
 *
 *     request metadata    text role, text key, varints remainingMs, number, oldestOpen unless the number is 0,
 *                         series, u8 follows; if relayed: text owner, text caller, varint epoch of the caller
 *     response metadata   none: the data is the response
 *                         or text owner: the call did not run and belongs to that node; empty if it is unknown
 */
import { BytePool } from '../../base/byte-pool.ts';
import { ByteReader } from '../../base/bytes.ts';
import type { NodeId } from '../../base/ids.ts';
import { nodeNameBytesMax } from '../../base/limits.ts';
import type { PayloadView } from '../../base/payload-view.ts';
import { RepeatedStringReader } from '../../base/repeated-string-reader.ts';
import { keyBytesMax, roleNameBytesMax } from './machine/placement-wire.ts';
import type { CallId } from './arrived-call.ts';

/** The request metadata that accompanies the body of a call. */
export interface CallHead {
  readonly role: string;
  readonly key: string;
  readonly remainingMs: number;
  /**
   * For a call that the caller may resend (a *repeatable* call), its number, by which the owner applies it only once. 0
   * for other calls.
   */
  readonly number: number;
  /** The lowest number among the caller's open calls. It never repeats a call with a lower number. */
  readonly oldestOpen: number;
  /**
   * Ordered calls to a key that are in flight together form a series. A later series has a higher number. 0 if the call
   * is not ordered.
   */
  readonly series: number;
  /** True unless the call is the first of its series. */
  readonly follows: boolean;
  /** Set if the caller has no link to the owner, so that another node relays the call. */
  readonly relay: { readonly owner: string; readonly caller: NodeId } | undefined;
}

/** The metadata of a request. */
export function writeCallHead(head: CallHead): Uint8Array {
  const writer = pool.begin(headBytes + 3 * head.key.length);
  writer.text(head.role);
  writer.text(head.key);
  writer.varint(Math.max(0, Math.ceil(head.remainingMs)));
  writer.varint(head.number);
  if (head.number > 0) writer.varint(head.oldestOpen);
  writer.varint(head.series);
  writer.u8(head.follows ? 1 : 0);
  if (head.relay !== undefined) {
    writer.text(head.relay.owner);
    writer.text(head.relay.caller.name);
    writer.varint(head.relay.caller.epoch);
  }
  return pool.end();
}

/** Decodes the metadata of a request. Returns `undefined` if it is malformed. */
export function readCallHead({ bytes, metadataStart, metadataEnd }: PayloadView): CallHead | undefined {
  const reader = new ByteReader(bytes, metadataStart, metadataEnd);
  const role = roleName.read(reader, bytes, roleNameBytesMax);
  const key = reader.text(keyBytesMax);
  const remainingMs = reader.varint();
  const number = reader.varint();
  const head = {
    role,
    key,
    remainingMs,
    number,
    oldestOpen: number > 0 ? reader.varint() : 0,
    series: reader.varint(),
    follows: reader.u8() === 1,
    relay: reader.remaining === 0 ? undefined : readRelay(reader),
  };
  return reader.ok ? head : undefined;
}

function readRelay(reader: ByteReader): CallHead['relay'] {
  const owner = reader.text(nodeNameBytesMax);
  return { owner, caller: { name: reader.text(nodeNameBytesMax), epoch: reader.varint() } };
}

/** The id of a repeatable call, which is the same for each attempt. `undefined` for other calls. */
export function callId({ name, epoch }: NodeId, number: number, oldestOpen: number): CallId | undefined {
  return number === 0 ? undefined : { caller: `${name} ${epoch}`, number, oldestOpen };
}

/** Encodes the metadata of a response that redirects the caller to the owner. */
export function writeOwner(owner: string | undefined): Uint8Array {
  const writer = pool.begin(headBytes);
  writer.text(owner ?? '');
  return pool.end();
}

/** The owner that a redirect names; `undefined` if it names none. */
export function readOwner({ bytes, metadataStart, metadataEnd }: PayloadView): string | undefined {
  const owner = new ByteReader(bytes, metadataStart, metadataEnd).text(nodeNameBytesMax);
  return owner === '' ? undefined : owner;
}

/** The data of a request or response, copied if necessary so that the bytes never change. */
export function takeData(payload: PayloadView): Uint8Array {
  return payload.isOwned ? payload.data() : pool.copy(payload.bytes, payload.dataStart, payload.dataEnd);
}

const pool = new BytePool();
const roleName = new RepeatedStringReader();
/** Initial buffer size, which normally fits all metadata except the key. */
const headBytes = 256;
