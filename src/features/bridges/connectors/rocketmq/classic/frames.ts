/**
 * The frames of RocketMQ's remoting protocol. A frame has a length, the format and length of its header, the header,
 * and a body.
 */
import { createHmac } from 'node:crypto';
import { ByteReader, ByteWriter, emptyBytes } from '../../../../../base/bytes.ts';
import { ClusterError, readField } from '../../../../../base/errors.ts';
import { bytesToText, textToBytes } from '../../../../../base/text.ts';

/** Request codes. */
export const requestCodes = {
  pull: 11,
  readOffset: 14,
  storeOffset: 15,
  lastOffset: 30,
  heartbeat: 34,
  leave: 35,
  members: 38,
  membersChanged: 40,
  lock: 41,
  unlock: 42,
  route: 105,
  resetOffsets: 220,
  send: 310,
  sendBatch: 320,
} as const;

/** Response codes. */
export const responseCodes = {
  ok: 0,
  error: 1,
  busy: 2,
  notSupported: 3,
  forbidden: 16,
  noTopic: 17,
  nothingNew: 19,
  noMatch: 20,
  offsetMoved: 21,
  noOffset: 22,
} as const;

/** Bits of `flag`. */
export const flags = { answer: 1, oneWay: 2 } as const;

/** An outgoing request. */
export interface Request {
  readonly code: number;
  readonly fields?: Readonly<Record<string, string | number | boolean>>;
  readonly body?: Uint8Array;
}

/** An incoming request or response. */
export interface Frame {
  readonly code: number;
  /** The correlation id. A response has the id of its request. */
  readonly id: number;
  readonly flag: number;
  readonly remark: string;
  readonly fields: ReadonlyMap<string, string>;
  readonly body: Uint8Array;
}

/** The access key and the secret key. */
export interface Login {
  readonly username: string | undefined;
  readonly password: string | undefined;
}

/** Maximum size of a frame. A server never sends a larger one, and closes the connection if it receives one. */
export const frameBytesMax: number = 16 * 1024 * 1024;
const headerBytesMax = 256 * 1024;
const remarkLengthMax = 500;
/** The version number of RocketMQ 4.9.8. A broker uses no features of version 5 with such a client. */
const version = 409;

/** Encodes a frame. With a user name, the frame is signed as both versions of RocketMQ's ACL require. */
export function requestToBytes(request: Request, id: number, flag: number, login?: Login): Uint8Array {
  const { code, fields = {}, body = emptyBytes } = request;
  const extFields = Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, String(value)]));
  if (login?.username !== undefined) {
    extFields['AccessKey'] = login.username;
    const signature = createHmac('sha1', login.password ?? '');
    for (const name of Object.keys(extFields).toSorted()) signature.update(extFields[name] ?? '');
    extFields['Signature'] = signature.update(body).digest('base64');
  }
  const header = textToBytes(JSON.stringify({ code, language: 'OTHER', version, opaque: id, flag, extFields }));
  const writer = new ByteWriter(8 + header.length + body.length);
  writer.u32(4 + header.length + body.length);
  writer.u32(header.length);
  writer.bytes(header);
  writer.bytes(body);
  return writer.view();
}

/** Splits a byte stream into frames. It buffers at most one frame, and only the bytes that have arrived. */
export class FrameSplitter {
  #buffer = new ByteWriter();
  /** The length of the current frame, once its first four bytes have arrived. */
  #frameBytes: number | undefined;

  /** Returns the frames that these bytes complete. Throws `protocol`, after which the splitter must not be used. */
  add(bytes: Uint8Array): Frame[] {
    const frames: Frame[] = [];
    for (let at = 0; at < bytes.length;) {
      const end = Math.min(bytes.length, at + (this.#frameBytes ?? 4) - this.#buffer.length);
      this.#buffer.bytes(bytes.subarray(at, end));
      at = end;
      if (this.#buffer.length < (this.#frameBytes ?? 4)) break;
      const reader = new ByteReader(this.#buffer.view());
      if (this.#frameBytes === undefined) {
        this.#frameBytes = reader.u32();
        if (this.#frameBytes < 4 || this.#frameBytes > frameBytesMax) {
          throw new ClusterError('protocol', 'this is not a name server or broker of RocketMQ, or it needs tls');
        }
        this.#buffer.reset();
      } else {
        frames.push(readFrame(reader));
        // The frame still refers to the old buffer, so that cannot be reused.
        this.#buffer = new ByteWriter();
        this.#frameBytes = undefined;
      }
    }
    return frames;
  }
}

/**
 * Parses a frame with a JSON or binary header. A server responds in the format that it was started with, regardless of
 * the request's format.
 */
function readFrame(reader: ByteReader): Frame {
  const headerFormat = reader.u8();
  const header = reader.bytes(reader.u24());
  if (!reader.ok || headerFormat > 1 || header.length > headerBytesMax) throw malformed('frame');
  const frame = headerFormat === 0 ? readJsonHeader(header) : readBinaryHeader(new ByteReader(header));
  return { ...frame, remark: frame.remark.slice(0, remarkLengthMax), body: reader.rest() };
}

function readJsonHeader(bytes: Uint8Array): Omit<Frame, 'body'> {
  const header = readJson(bytes, 'header');
  const [code, id = 0, flag = 0, remark, fields] = ['code', 'opaque', 'flag', 'remark', 'extFields'].map((name) =>
    readField(header, name),
  );
  if (typeof code !== 'number' || typeof id !== 'number' || typeof flag !== 'number') throw malformed('header');
  const entries: [string, unknown][] = typeof fields === 'object' && fields !== null ? Object.entries(fields) : [];
  return {
    code,
    id,
    flag,
    remark: typeof remark === 'string' ? remark : '',
    fields: new Map(entries.flatMap(([name, value]) => (typeof value === 'string' ? [[name, value]] : []))),
  };
}

function readBinaryHeader(reader: ByteReader): Omit<Frame, 'body'> {
  const code = reader.u16();
  // Skip the language and the version.
  reader.skip(3);
  const id = reader.u32();
  const flag = reader.u32();
  const remark = bytesToText(reader.bytes(reader.u32()));
  const pairs = new ByteReader(reader.bytes(reader.u32()));
  const fields = new Map<string, string>();
  while (pairs.ok && pairs.remaining > 0) {
    fields.set(bytesToText(pairs.bytes(pairs.u16())), bytesToText(pairs.bytes(pairs.u32())));
  }
  if (!reader.ok || !pairs.ok) throw malformed('header');
  return { code, id, flag, remark, fields };
}

/** Maximum size of JSON from a server. The route of a topic on 1000 brokers fits. */
export const jsonBytesMax: number = 1024 * 1024;

/** Parses JSON from a server. Before RocketMQ 4.9.4, numeric keys have no quotes. Throws `protocol`. */
export function readJson(bytes: Uint8Array, what: string): unknown {
  if (bytes.length > jsonBytesMax) throw malformed(what);
  // The first alternative skips strings, including an unterminated one, so that no byte is scanned twice.
  const text = bytesToText(bytes).replaceAll(/"(?:[^"\\]+|\\.?)*"?|([{,])(-?\d{1,20}):/gs, (all, before, key) =>
    key === undefined ? all : `${before}"${key}":`,
  );
  try {
    return JSON.parse(text);
  } catch (cause) {
    throw malformed(what, cause);
  }
}

/** Creates a request with a JSON body. */
export function jsonRequest(code: number, value: unknown): Request {
  return { code, body: textToBytes(JSON.stringify(value)) };
}

/** Returns the array in a JSON field, or an empty one if the field is not an array. */
export function readList(value: unknown, name: string): readonly unknown[] {
  const list = readField(value, name);
  return Array.isArray(list) ? list : [];
}

/** Reads a queue offset from a field of a response. Throws `protocol`. */
export function readOffset({ fields }: Frame, name: string): number {
  const text = fields.get(name) ?? '';
  if (!/^\d{1,15}$/.test(text)) throw malformed(name);
  return Number(text);
}

/** Creates the error for data that cannot be parsed. */
export function malformed(what: string, cause?: unknown): ClusterError {
  return new ClusterError('protocol', `RocketMQ has sent a malformed ${what}`, { cause });
}

const remarks = new Map([
  [10, 'the broker did not write to its disk in time'],
  [11, 'the slave of the broker is offline'],
  [12, 'the slave of the broker did not confirm in time'],
]);

/** Formats the error message of a response. */
export function responseToMessage({ code, remark }: Frame): string {
  return `RocketMQ: ${remark === '' ? (remarks.get(code) ?? 'an error without a message') : remark} (code ${code})`;
}

/** True for a permission error. The first version of the ACL has no code of its own for it. */
export function isForbidden({ code, remark }: Frame): boolean {
  return code === responseCodes.forbidden || (code === responseCodes.error && remark.includes('AclException'));
}

/** Converts an unexpected response to an error. */
export function responseToError(response: Frame): ClusterError {
  return new ClusterError(isForbidden(response) ? 'unauthorized' : 'rejected', responseToMessage(response));
}

/** Throws unless the response reports success. */
export function requireOk(response: Frame): Frame {
  if (response.code !== responseCodes.ok) throw responseToError(response);
  return response;
}
