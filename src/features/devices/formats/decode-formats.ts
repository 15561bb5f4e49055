import { textToBytes } from '../../../base/text.ts';
import type { Decoded, DecodedItem, TransportMessage } from '../api/device.ts';
import { mapDecoded } from '../api/map-decoded.ts';
import { findJsonBody, payloadError } from '../protocols/payloads.ts';
import { readCbor } from './cbor.ts';
import { readSenml, type SenmlReport } from './senml.ts';

type Decoding = Decoded | Promise<Decoded>;
type Decode = (message: TransportMessage) => Decoding;

/**
 * Lets a device protocol that decodes JSON also read CBOR and SenML messages, by converting the payload before it calls
 * `decode`. A SenML pack is a list of named measurements, and becomes one report for each time in it.
 */
export function decodeFormats(decode: Decode, message: TransportMessage, nowMs: number): Decoding {
  const { format, payload } = message;
  // A string is the error message of the CBOR decoder.
  const parsed = format === 'senml+json' ? { value: findJsonBody(payload) } : readCbor(payload);
  if (typeof parsed === 'string' || parsed.value === undefined) {
    // Some devices send JSON, or an empty payload, regardless of the declared format.
    return mapDecoded(decode(message), (plain) => {
      const failsInBothFormats = typeof parsed === 'string' && 'fault' in plain && plain.fault === 'payload-invalid';
      return failsInBothFormats ? { ...plain, why: parsed } : plain;
    });
  }
  const decodeValue = (value: unknown): Decoding => decode({ ...message, payload: textToBytes(JSON.stringify(value)) });
  const pack = parsed.value;
  if (format === 'cbor' || !Array.isArray(pack)) return decodeValue(pack);
  // Only a report is split into named values, and an event gets the SenML pack unchanged. Decoding an empty object
  // shows which of the two this topic is for.
  return mapDecoded(decodeValue({}), (probe): Decoding => {
    if (!hasReport(probe)) return decodeValue(pack);
    const reports = readSenml(pack, nowMs);
    return typeof reports === 'string' ? payloadError(reports) : decodeReports(decodeValue, reports);
  });
}

/**
 * Decodes each report of a pack. Other items, such as a response to the device, are emitted only once, for the last
 * report.
 */
function decodeReports(decodeValue: (value: unknown) => Decoding, reports: readonly SenmlReport[]): Decoding {
  const combine = (results: readonly Decoded[]): Decoded => {
    const items: DecodedItem[] = [];
    for (const [index, decoded] of results.entries()) {
      if ('fault' in decoded) return decoded;
      for (const item of [decoded].flat()) {
        if (item.kind === 'report') items.push({ ...item, timeMs: reports[index]?.timeMs });
        else if (index === reports.length - 1) items.push(item);
      }
    }
    return items;
  };
  const results = reports.map(({ properties }) => decodeValue(properties));
  return results.every((one): one is Decoded => !(one instanceof Promise))
    ? combine(results)
    : Promise.all(results.map(async (one) => one)).then(combine);
}

function hasReport(decoded: Decoded): boolean {
  return !('fault' in decoded) && [decoded].flat().some(({ kind }) => kind === 'report');
}
