/**
 * Reads and writes RSocket's composite metadata, in which clients other than nodes send the route, the media type, the
 * headers and the credentials of a request. It follows the extensions Composite Metadata, Routing Metadata and Per
 * Stream Data MIME Types, each in version 0.
 *
 * The metadata is a list of entries: a type, a `u24` length, and the content. If the first byte of the type has its
 * high bit set, its other seven bits are a well-known id. Otherwise it is the length minus one of an ASCII name that
 * follows.
 */
import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { headersBytesMax } from '../../base/limits.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import type { Route } from './call-metadata.ts';

/** The metadata of a request of an RSocket client. */
export interface RsocketRequest {
  readonly route: Route;
  /** Media type of the data, if the client named one. */
  readonly dataType: string | undefined;
  readonly headers: Readonly<Record<string, string>> | undefined;
}

/** Maximum number of metadata entries in one request. */
const entriesMax = 32;

const routingType = 'message/x.rsocket.routing.v0';
const dataTypeType = 'message/x.rsocket.mime-type.v0';
const authenticationType = 'message/x.rsocket.authentication.v0';
/** The ids from RSocket's list of well-known MIME types that are supported here. */
const wellKnownTypes: Readonly<Record<number, string>> = {
  0x01: 'application/cbor',
  0x05: 'application/json',
  0x06: 'application/octet-stream',
  0x7a: dataTypeType,
  0x7c: authenticationType,
  0x7e: routingType,
};

const wellKnownIds: ReadonlyMap<string, number> = new Map(
  Object.entries(wellKnownTypes).map(([id, type]) => [type, Number(id)]),
);

/** Longest name of a media type. */
const nameBytesMax = 128;

/** Reads composite metadata; `undefined` when it is malformed or has no route. */
export function readCompositeMetadata(bytes: Uint8Array): RsocketRequest | undefined {
  const reader = new ByteReader(bytes);
  let route: Route | undefined;
  let dataType: string | undefined;
  const headers = new Map<string, string>();
  for (let count = 0; reader.remaining > 0; count += 1) {
    const type = readType(reader);
    const content = reader.bytes(reader.u24());
    if (!reader.ok || count >= entriesMax) return undefined;
    if (type === routingType) route ??= readRoute(content);
    else if (type === dataTypeType) dataType ??= readType(new ByteReader(content));
    else if (isHeader(type) && content.length <= headersBytesMax) headers.set(type, bytesToText(content));
  }
  if (route === undefined) return undefined;
  return { route, dataType, headers: headers.size === 0 ? undefined : Object.fromEntries(headers) };
}

/** The login of an RSocket client (Authentication Extension v0). */
export type RsocketCredentials = { readonly user: string; readonly password: string } | { readonly token: string };

const authenticationKinds: Readonly<Record<number, string>> = { 0x00: 'simple', 0x01: 'bearer' };

/** Finds simple or bearer authentication in composite metadata; `undefined` when it has neither, or is malformed. */
export function findCredentials(bytes: Uint8Array): RsocketCredentials | undefined {
  const reader = new ByteReader(bytes);
  for (let count = 0; reader.ok && reader.remaining > 0 && count < entriesMax; count += 1) {
    const type = readType(reader);
    const content = reader.bytes(reader.u24());
    if (type === authenticationType) return readCredentials(new ByteReader(content));
  }
  return undefined;
}

function readCredentials(reader: ByteReader): RsocketCredentials | undefined {
  const kind = readType(reader, authenticationKinds);
  const user = kind === 'simple' ? bytesToText(reader.bytes(reader.u16())) : undefined;
  const secret = bytesToText(reader.bytes(reader.remaining));
  if (!reader.ok) return undefined;
  if (user !== undefined) return { user, password: secret };
  return kind === 'bearer' ? { token: secret } : undefined;
}

/** Writes composite metadata: the route, the media type of the data, and an entry for each header. */
export function writeCompositeMetadata(request: Omit<RsocketRequest, 'route'> & { readonly tag: string }): Uint8Array {
  const writer = new ByteWriter(128);
  const tag = textToBytes(request.tag);
  writeType(writer, routingType);
  writer.u24(tag.length + 1);
  writer.u8(tag.length);
  writer.bytes(tag);
  if (request.dataType !== undefined) {
    const inner = new ByteWriter(32);
    writeType(inner, request.dataType);
    writeType(writer, dataTypeType);
    writer.u24(inner.length);
    writer.bytes(inner.view());
  }
  for (const [name, value] of Object.entries(request.headers ?? {})) {
    if (!isHeader(name)) continue;
    const content = textToBytes(value);
    writeType(writer, name);
    writer.u24(content.length);
    writer.bytes(content);
  }
  return writer.take();
}

/**
 * True if an entry's type is a header name. A header is sent as an entry with its name as the type; real media types
 * contain a slash.
 */
export function isHeader(type: string): boolean {
  return type.length <= nameBytesMax && /^[!-.0-~]+$/.test(type);
}

/** Parses the first tag of the routing metadata. */
function readRoute(content: Uint8Array): Route | undefined {
  const reader = new ByteReader(content);
  const tag = latin1(reader.bytes(reader.u8()));
  return reader.ok ? findRoute(tag) : undefined;
}

/** Parses `service/method`, `service/instance/method` or `service.method`. An empty `instanceId` means any instance. */
export function findRoute(tag: string): Route | undefined {
  const words = tag.split('/').filter((word) => word !== '');
  const [first = '', second = '', third] = words;
  if (words.length > 3) return undefined;
  if (third !== undefined) return { service: first, instanceId: second, method: third };
  if (second !== '') return { service: first, instanceId: '', method: second };
  const dot = first.lastIndexOf('.');
  return dot <= 0 ? undefined : { service: first.slice(0, dot), instanceId: '', method: first.slice(dot + 1) };
}

function readType(reader: ByteReader, names = wellKnownTypes): string {
  const head = reader.u8();
  if (head >= 0x80) return names[head & 0x7f] ?? `well-known ${head & 0x7f}`;
  return latin1(reader.bytes(head + 1));
}

function writeType(writer: ByteWriter, type: string): void {
  const wellKnownId = wellKnownIds.get(type);
  if (wellKnownId !== undefined) {
    writer.u8(0x80 | wellKnownId);
    return;
  }
  const name = textToBytes(type);
  writer.u8(name.length - 1);
  writer.bytes(name);
}

/** Routes and media types are ASCII. Other bytes give a name that no service or codec has. */
function latin1(bytes: Uint8Array): string {
  let text = '';
  for (const byte of bytes) text += String.fromCharCode(byte);
  return text;
}
