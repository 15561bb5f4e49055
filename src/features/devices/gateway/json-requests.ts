/**
 * The requests of the JSON device protocol. A device publishes on `{product}/{device}/ask/{name}` to get its desired
 * values (`wanted`), a chunk of a file, its pending firmware update, or a secret of its own (`provision`). The response
 * goes to `{product}/{device}/answer/{name}`, with the offset appended for a file chunk. A `ticket` is the signed token
 * that grants access to one file.
 */
import { deviceTopics } from '../../../cluster/access/device-topics.ts';
import { isRecord } from '../../../config/field-errors.ts';
import { textToBytes } from '../../../base/text.ts';
import type { Decoded, DecodedItem, DeviceFault, DeviceRef, DirectoryAnswer } from '../api/device.ts';
import type { DeviceServiceRequest } from '../api/service-requests.ts';

/** The request names that can follow `{product}/{device}/ask/`. */
export const requestNames: ReadonlySet<string> = new Set(['wanted', 'file', 'firmware', 'provision']);

/** Max length of a request id, which is echoed in the response. */
const idLengthMax = 128;
const ticketLengthMax = 4096;

/**
 * Decodes a request into a `more` item: the gateway fetches what `needs` describes, and `read` encodes the result as
 * the response.
 */
export function decodeRequest(device: DeviceRef, name: string, input: unknown): DecodedItem | DeviceFault {
  if (!isRecord(input)) return { fault: 'payload-invalid', why: 'a request is a JSON object, such as {"id":"1"}' };
  const { id } = input;
  if (id !== undefined && typeof id !== 'number' && (typeof id !== 'string' || id.length > idLengthMax)) {
    return { fault: 'payload-invalid', why: `the id of a request is a string of up to ${idLengthMax} characters` };
  }
  const request = readInput(name, input);
  if ('fault' in request) return request;
  const topic = `${device.product}/${device.id}/${deviceTopics.answer}${name}`;
  return {
    kind: 'more',
    needs: { device, asks: request },
    read: (result) => (result ? toResponse(topic, id, result) : []),
  };
}

function readInput(name: string, input: Readonly<Record<string, unknown>>): DeviceServiceRequest | DeviceFault {
  if (name === 'wanted' || name === 'firmware') return { kind: name };
  if (name === 'provision') return { kind: name, secretName: input['token'] === true ? 'accessToken' : 'password' };
  const { ticket, offset = 0, length } = input;
  if (typeof ticket === 'string' && ticket.length <= ticketLengthMax && isCount(offset) && isCount(length)) {
    if (length > 0) return { kind: 'file', ticket, offset, length };
  }
  return { fault: 'payload-invalid', why: 'ask for a file with a ticket, an offset from 0 and a length from 1' };
}

function isCount(value: unknown): value is number {
  return typeof value === 'number' && Number.isSafeInteger(value) && value >= 0;
}

function toResponse(topic: string, id: unknown, { error, part, wanted, firmware, issued }: DirectoryAnswer): Decoded {
  const message = { qos: 0, headers: {}, isAnswer: true } as const;
  if (part !== undefined) {
    return {
      kind: 'send',
      message: { ...message, topic: `${topic}/${part.offset}`, payload: part.bytes, isBytes: true },
    };
  }
  const response = error === undefined ? { id, output: wanted ?? firmware ?? issued ?? null } : { id, error };
  return { kind: 'send', message: { ...message, topic, payload: textToBytes(JSON.stringify(response)) } };
}
