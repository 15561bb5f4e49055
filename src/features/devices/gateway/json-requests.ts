/**
 * The requests of the JSON device protocol. A device publishes on `{product}/{device}/ask/{name}`, and the response goes
 * to `{product}/{device}/answer/{name}`, with the offset appended for a file chunk. The input of a request to a service
 * is the field `input`. A built-in request has its fields beside the `id`.
 */
import { deviceTopics } from '../../../cluster/access/device-topics.ts';
import { isRecord } from '../../../config/field-errors.ts';
import { findJsonError, isJsonString } from '../../../base/json-data.ts';
import { textToBytes } from '../../../base/text.ts';
import type { Decoded, DecodedItem, DeviceFault, DeviceRef, DirectoryAnswer } from '../api/device.ts';
import type { DeviceServiceRequest } from '../api/service-requests.ts';
import { builtInRequests, toOutput, toServiceRequest } from '../session/named-requests.ts';

/** Max length of a request id, which is echoed in the response. */
const idLengthMax = 128;

/**
 * Decodes a request into a `more` item: the gateway fetches what `needs` describes, and `read` encodes the result as
 * the response. A malformed request gets an error as its response, unless the transport tells that by a status.
 */
export function decodeRequest(
  device: DeviceRef,
  name: string,
  input: unknown,
  hasStatus: boolean,
): DecodedItem | DeviceFault {
  if (!isRecord(input)) return { fault: 'payload-invalid', why: 'a request is a JSON object, such as {"id":"1"}' };
  const { id } = input;
  if (id !== undefined && typeof id !== 'number' && (typeof id !== 'string' || id.length > idLengthMax)) {
    return { fault: 'payload-invalid', why: `the id of a request is a string of up to ${idLengthMax} characters` };
  }
  const request = readRequest(name, input);
  if (typeof request === 'string' && hasStatus) return { fault: 'payload-invalid', why: request };
  const topic = `${device.product}/${device.id}/${deviceTopics.answer}${name}`;
  return {
    kind: 'more',
    needs: {
      device,
      asks: typeof request === 'string' ? { kind: 'request', name, input: undefined, fault: request } : request,
    },
    read: (result) => (result ? toResponse(topic, id, result) : []),
  };
}

/** Returns the request, or the reason why it is malformed. */
function readRequest(name: string, fields: Readonly<Record<string, unknown>>): DeviceServiceRequest | string {
  if (builtInRequests.has(name)) return toServiceRequest(name, fields);
  // Fields beside `input` would be lost without a trace.
  return Object.keys(fields).every((field) => field === 'id' || field === 'input')
    ? toServiceRequest(name, fields['input'])
    : 'a request has the fields id and input, such as {"id":"1","input":{"a":1}}';
}

function toResponse(topic: string, id: unknown, answer: DirectoryAnswer): Decoded {
  const { part } = answer;
  const message = { qos: 0, headers: {}, isAnswer: true } as const;
  if (part !== undefined) {
    return {
      kind: 'send',
      message: { ...message, topic: `${topic}/${part.offset}`, payload: part.bytes, isBytes: true },
    };
  }
  const output = toOutput(answer) ?? null;
  // JSON would turn a Map into {} and NaN into null.
  const unfit = 'output' in answer ? findJsonError(output, isJsonString) : undefined;
  const error = answer.error ?? (unfit && { code: 'invalid-value', message: `the output is not JSON: ${unfit.why}` });
  const response = error === undefined ? { id, output } : { id, error };
  return { kind: 'send', message: { ...message, topic, payload: textToBytes(JSON.stringify(response)) } };
}
