import { isRecord } from '../../../config/field-errors.ts';
import type { DirectoryAnswer } from '../api/device.ts';
import type { DeviceServiceRequest } from '../api/service-requests.ts';

/**
 * The requests that the cluster answers itself: for the desired values (`wanted`), a chunk of a file, the pending firmware
 * update, and a secret of the device's own (`provision`). A responder of the program answers all others.
 */
export const builtInRequests: ReadonlySet<string> = new Set(['wanted', 'file', 'firmware', 'provision']);

const ticketLengthMax = 4096;

/** Returns the request with this name, or the reason why its input is wrong. A `ticket` grants access to one file. */
export function toServiceRequest(name: string, input: unknown): DeviceServiceRequest | string {
  if (!builtInRequests.has(name)) return { kind: 'request', name, input };
  if (name === 'wanted' || name === 'firmware') return { kind: name };
  const { token, ticket, offset = 0, length } = isRecord(input) ? input : {};
  if (name === 'provision') return { kind: name, secretName: token === true ? 'accessToken' : 'password' };
  if (typeof ticket === 'string' && ticket.length <= ticketLengthMax && isCount(offset) && isCount(length)) {
    if (length > 0) return { kind: 'file', ticket, offset, length };
  }
  return 'ask for a file with a ticket, an offset from 0 and a length from 1';
}

/** The value with which a named request was answered. That of `file` is its bytes. */
export function toOutput(answer: DirectoryAnswer): unknown {
  return 'output' in answer ? answer.output : (answer.wanted ?? answer.firmware ?? answer.issued ?? answer.part?.bytes);
}

function isCount(value: unknown): value is number {
  return typeof value === 'number' && Number.isSafeInteger(value) && value >= 0;
}
