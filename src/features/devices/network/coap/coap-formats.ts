/**
 * Content negotiation for CoAP devices. A device protocol that reads and writes JSON can also serve devices that use
 * CBOR, and read SenML, because the bodies are converted. Formats are identified by their CoAP Content-Format numbers.
 */
import { isRecord } from '../../../../config/field-errors.ts';
import { textToBytes } from '../../../../base/text.ts';
import type { TransportMessage } from '../../api/device.ts';
import { valueToCbor } from '../../formats/cbor.ts';
import { findJsonBody } from '../../protocols/payloads.ts';
import { messageToLine } from '../framing/topic-line.ts';

/** The number of `application/octet-stream` in IANA's registry of CoAP Content-Formats. */
export const octets = 42;
const [text, json, cbor] = [0, 50, 60];

const convertedFormats: ReadonlyMap<number, TransportMessage['format']> = new Map([
  [cbor, 'cbor'],
  [110, 'senml+json'],
  [112, 'senml+cbor'],
] as const);

/** Describes the bodies that the protocol of a listener writes. */
export interface BodyKind {
  readonly isJson: boolean;
  /** The body must include the topic. */
  readonly hasTopic: boolean;
}

/** Returns the format of a request body that must be converted to JSON, or `undefined` if it needs no conversion. */
export function findFormat(contentFormat: number | undefined): TransportMessage['format'] {
  return contentFormat === undefined ? undefined : convertedFormats.get(contentFormat);
}

/** Whether a body in this format can be read as JSON. */
export function isReadable(contentFormat: number = json): boolean {
  return [text, octets, json].includes(contentFormat) || convertedFormats.has(contentFormat);
}

/**
 * Chooses the Content-Format of a response from the request's Accept option. Returns `undefined` if the client accepts
 * no supported format.
 */
export function chooseFormat(accept: number | undefined, { isJson, hasTopic }: BodyKind): number | undefined {
  // Only the author of a non-JSON protocol knows its format, so use whatever the client accepts.
  if (!isJson) return accept ?? octets;
  if (accept === undefined) return hasTopic ? text : json;
  return [text, octets, json, cbor].includes(accept) ? accept : undefined;
}

/** The body of a response. In JSON and CBOR, the topic is a field. */
export function writeBody(message: TransportMessage, format: number, { isJson, hasTopic }: BodyKind): Uint8Array {
  const { topic, payload } = message;
  if (!isJson || (format !== json && format !== cbor)) return hasTopic ? messageToLine(message) : payload;
  if (format === json && !hasTopic) return payload;
  const body = findJsonBody(payload) ?? null;
  const value = hasTopic ? { topic, ...(isRecord(body) ? body : { input: body }) } : body;
  return format === json ? textToBytes(JSON.stringify(value)) : valueToCbor(value);
}
