/**
 * Wire format of the metadata of an RPC call between nodes. A route is the service, instance and method that a call
 * goes to. The caller numbers its routes on each link (its connection to a peer), so the metadata takes about ten bytes
 * once the receiver knows the route:
 *
 *     u8 version, u8 flags, varint route
 *     [define]    text service, text instance id, text method    remembered as `route`, unless that is 0
 *     varint remainingMs                                         0: no deadline
 *     [depth]     varint depth
 *     [headers]   varint count, (text, text) each
 *
 * Fields in brackets are present only with their flag. Every request defines its route until one of them has received a
 * response. Before that the receiver might not know the number, because a long request may arrive after a short one
 * that was sent later. Trace context and baggage are headers.
 */
import type { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { headersBytesMax, headersMax, serviceNameBytesMax, wireVersionMin } from '../../base/limits.ts';

/** The destination of a call inside a node. */
export interface Route {
  readonly service: string;
  /** Empty for any instance of the service at that node. */
  readonly instanceId: string;
  readonly method: string;
}

/** The metadata that is sent with the input of a call. */
export interface CallHead {
  /** Time left until the deadline. 0 if there is none. */
  readonly remainingMs: number;
  /** Number of nested calls that led to this one, itself included. It is limited, to stop call loops. */
  readonly depth: number;
  readonly headers: Readonly<Record<string, string>> | undefined;
  /** The RSocket client for which another node makes the call. It travels in `callerHeader`. */
  readonly caller?: string;
}

/**
 * Maximum number of routes that one direction of a link remembers. Calls on further routes define their route each
 * time.
 */
export const routesMax = 4096;

/**
 * Extra header space for trace context and baggage, beyond the program's own headers. W3C Baggage requires that up to
 * 8,192 bytes are propagated.
 */
const traceBytesMax = 9216;
const traceHeadersMax = 8;

/**
 * Edges do not announce this capability. Peers without it count trace headers against the ordinary header limits, and reject the call if the
 * total is too long.
 */
export const traceCapability = 'call-trace-1';

/** The request defines its route. */
export const flagDefine = 1;
const flagDepth = 2;
const flagHeaders = 4;
/**
 * The request is not a call. Its data has codec definitions, such as field names, to which later values refer by
 * number. No other flag is set.
 */
export const flagDefinitions = 8;

/**
 * Writes the metadata of a call in the wire version of its link. `define` is the route, when the request must define
 * it.
 */
export function writeCallMetadata(
  writer: ByteWriter,
  route: { readonly number: number; readonly define: Route | undefined; readonly version: number },
  head: CallHead,
): void {
  const { define } = route;
  const hasHeaders = head.headers !== undefined;
  writer.reset();
  writer.u8(route.version);
  writer.u8((define ? flagDefine : 0) | (head.depth > 1 ? flagDepth : 0) | (hasHeaders ? flagHeaders : 0));
  writer.varint(route.number);
  if (define !== undefined) {
    writer.text(define.service);
    writer.text(define.instanceId);
    writer.text(define.method);
  }
  writer.varint(head.remainingMs);
  if (head.depth > 1) writer.varint(head.depth);
  if (head.headers === undefined) return;
  const entries = Object.entries(head.headers);
  writer.varint(entries.length);
  for (const [key, value] of entries) {
    writer.text(key);
    writer.text(value);
  }
}

/** The metadata of a received call. */
export interface RoutedHead extends CallHead {
  readonly route: Route;
}

/**
 * Reads the metadata of a call and remembers its route in `routesByNumber`. Returns `undefined` when it is malformed,
 * has a version above that of the link, or an unknown route.
 */
export function readCallMetadata(
  reader: ByteReader,
  routesByNumber: Map<number, Route>,
  linkVersion: number,
): RoutedHead | undefined {
  const version = reader.u8();
  const flags = reader.u8();
  const number = reader.varint();
  const route = (flags & flagDefine) === 0 ? routesByNumber.get(number) : readRoute(reader);
  const remainingMs = reader.varint();
  const depth = (flags & flagDepth) === 0 ? 1 : reader.varint();
  const headers = (flags & flagHeaders) === 0 ? undefined : readHeaders(reader);
  if (!reader.ok || version < wireVersionMin || version > linkVersion || route === undefined) return undefined;
  if ((flags & flagDefine) !== 0 && number > 0 && number <= routesMax) routesByNumber.set(number, route);
  return { route, remainingMs, depth, headers };
}

function readRoute(reader: ByteReader): Route {
  const service = reader.text(serviceNameBytesMax);
  const instanceId = reader.text(serviceNameBytesMax);
  const method = reader.text(serviceNameBytesMax);
  return { service, instanceId, method };
}

/**
 * Reads the headers. Exceeding their count or size limit fails the reader, which makes the whole metadata malformed.
 */
function readHeaders(reader: ByteReader): Readonly<Record<string, string>> {
  const count = reader.varint();
  const countMax = headersMax + traceHeadersMax;
  // The headers are too long if fewer bytes than this remain in the reader. The size limits count only names and
  // values, so up to four bytes per header are allowed for their length prefixes.
  const remainingMin = reader.remaining - headersBytesMax - traceBytesMax - 4 * countMax;
  const headers: Record<string, string> = {};
  if (count > countMax) reader.fail();
  for (let index = 0; index < count && reader.ok; index += 1) {
    const key = reader.text(headersBytesMax);
    const value = reader.text(headersBytesMax);
    // This name would change the prototype of the object.
    if (key !== '__proto__') headers[key] = value;
    if (reader.remaining < remainingMin) reader.fail();
  }
  return headers;
}
