import { textToBytes } from '../../../base/text.js';
import type { Decoded, DecodedItem, TransportMessage } from '../api/device.js';
import { findJsonBody, payloadError } from '../protocols/payloads.js';
import { readCbor } from './cbor.js';
import { readSenml, type SenmlReport } from './senml.js';

type Decode = (message: TransportMessage) => Decoded;

/**
 * Lets a device protocol that decodes JSON also read CBOR and SenML messages, by converting the payload before it calls
 * `decode`. A SenML pack is a list of named measurements, and becomes one report for each time in it.
 */
export function decodeFormats(decode: Decode, message: TransportMessage, nowMs: number): Decoded {
  const { format, payload } = message;
  // A string is the error message of the CBOR decoder.
  const read = format === 'senml+json' ? { value: findJsonBody(payload) } : readCbor(payload);
  if (typeof read === 'string' || read.value === undefined) {
    // Some devices send JSON, or an empty payload, regardless of the declared format.
    const plain = decode(message);
    const isUnread = typeof read === 'string' && 'fault' in plain && plain.fault === 'payload-invalid';
    return isUnread ? { ...plain, why: read } : plain;
  }
  const decodeValue = (value: unknown): Decoded => decode({ ...message, payload: textToBytes(JSON.stringify(value)) });
  // Only a report is split into named values, and an event gets the SenML pack unchanged. Decoding an empty object
  // shows which of the two this topic is for.
  if (format === 'cbor' || !Array.isArray(read.value) || !hasReport(decodeValue({}))) return decodeValue(read.value);
  const reports = readSenml(read.value, nowMs);
  return typeof reports === 'string' ? payloadError(reports) : decodeReports(decodeValue, reports);
}

/**
 * Decodes each report of a pack. Other items, such as a response to the device, are emitted only once, for the last
 * report.
 */
function decodeReports(decodeValue: (value: unknown) => Decoded, reports: readonly SenmlReport[]): Decoded {
  const items: DecodedItem[] = [];
  for (const [index, { timeMs, properties }] of reports.entries()) {
    const decoded = decodeValue(properties);
    if ('fault' in decoded) return decoded;
    for (const item of [decoded].flat()) {
      if (item.kind === 'report') items.push({ ...item, timeMs });
      else if (index === reports.length - 1) items.push(item);
    }
  }
  return items;
}

function hasReport(decoded: Decoded): boolean {
  return !('fault' in decoded) && [decoded].flat().some(({ kind }) => kind === 'report');
}
