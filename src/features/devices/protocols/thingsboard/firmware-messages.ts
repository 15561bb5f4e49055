/**
 * Firmware updates for ThingsBoard devices. A device learns of an update from its shared attributes, the values that
 * the server sets for it, and then requests the file in chunks. Each request is decoded into a `more` item: the gateway
 * fetches what `needs` describes, and `read` builds the response. A chunk size of 0 means the whole file.
 */
import { bytesToText, textToBytes } from '../../../../base/text.ts';
import { readField } from '../../../../base/errors.ts';
import type { FirmwareMetadata } from '../../api/service-requests.ts';
import type { Decoded, DeviceClient, DeviceRef, DirectoryAnswer, TransportMessage } from '../../api/device.ts';
import { findJsonBody, payloadError } from '../payloads.ts';
import type { Body } from './thingsboard-payloads.ts';

/** The topic of a download by HTTP or CoAP. Its payload is JSON with `title`, `version`, `offset` and `length`. */
export const downloadTopic = 'v2/fw/request/download';

/** The shared attributes that announce an update. */
function orderToAttributes({ title, version, size, sha256 }: FirmwareMetadata): Body {
  return {
    fw_title: title,
    fw_version: version,
    fw_tag: `${title} ${version}`,
    fw_size: size,
    fw_checksum_algorithm: 'SHA256',
    fw_checksum: sha256,
  };
}

/**
 * Returns the shared attributes of a device: its settings, its desired values and its pending firmware update. Later
 * ones override earlier ones.
 */
export function toSharedAttributes({ settings, wanted, firmware }: DirectoryAnswer = {}): Body {
  return { ...settings, ...wanted?.values, ...(firmware && orderToAttributes(firmware)) };
}

/** Decodes the requests of devices for firmware chunks. */
export class FirmwareMessages {
  /** Last request id and chunk size of each client. A device needs to send the size only once for each request id. */
  readonly #sizes = new WeakMap<DeviceClient, { readonly id: string; readonly size: number }>();

  decode({ topic, payload, response }: TransportMessage, client: DeviceClient, device: DeviceRef): Decoded {
    if (topic === downloadTopic && response !== undefined) return decodeDownload(device, findJsonBody(payload));
    const [, id, chunk] = /^v2\/fw\/request\/(\d{1,16})\/chunk\/(\d{1,9})$/.exec(topic) ?? [];
    const text = payload.length > 16 ? undefined : bytesToText(payload).trim();
    if (id === undefined || text === undefined || !/^\d{0,9}$/.test(text)) {
      return payloadError('ask on v2/fw/request/ID/chunk/NUMBER, with the size of a chunk as the payload');
    }
    const last = this.#sizes.get(client);
    const size = Number(text) || (last?.id === id ? last.size : 0);
    this.#sizes.set(client, { id, size });
    // A clamped offset is past the end of any file.
    const offset = Math.min(size * Number(chunk), Number.MAX_SAFE_INTEGER);
    // `firmware-part` is the service request for a range of the file. Without a length, it reads to the end.
    const request = { kind: 'firmware-part', offset, length: size || undefined } as const;
    const responseTopic = `v2/fw/response/${id}/chunk/${Number(chunk)}`;
    return { kind: 'more', needs: { device, asks: request }, read: (result) => toResponse(responseTopic, result) };
  }
}

function decodeDownload(device: DeviceRef, body: unknown): Decoded {
  const [title, version, offset, length] = ['title', 'version', 'offset', 'length'].map((name) =>
    readField(body, name),
  );
  if (typeof title !== 'string' || typeof version !== 'string' || !isCount(offset) || !isCount(length)) {
    return payloadError('give title and version, and integers as size and chunk');
  }
  const request = { kind: 'firmware-part', title, version, offset, length: length || undefined } as const;
  return { kind: 'more', needs: { device, asks: request }, read: (result) => toResponse('', result) };
}

function isCount(value: unknown): value is number {
  return typeof value === 'number' && Number.isSafeInteger(value) && value >= 0;
}

/** Builds the response with a chunk or an error. ThingsBoard sends both regardless of the client's subscriptions. */
function toResponse(topic: string, { part, error }: DirectoryAnswer = {}): Decoded {
  const message = { qos: 0, headers: {}, isAnswer: true, isPushed: true } as const;
  if (error !== undefined) {
    return { kind: 'send', message: { ...message, topic: 'v2/fw/error', payload: textToBytes(error.message) } };
  }
  if (part === undefined) return [];
  return {
    kind: 'send',
    message: { ...message, topic, payload: part.bytes, isBytes: true, fileBytes: part.fileBytes },
  };
}
