import { readField } from '../../base/errors.ts';
import type { FeatureHost } from '../../host/feature.ts';
import type { AdaptedRequest } from '../edge/api/hub-files.ts';
import { findFileUrl } from './file-url.ts';
import { filesRef } from './files-ref.ts';

/** The file to which a device command from the hub refers. */
interface FileReference {
  /** The signed token that grants access to the file. */
  readonly ticket: string;
  readonly url: string | undefined;
  /**
   * Whether the command also has the token in a separate field, `value.ticket`. The device can then fetch the file over
   * its own protocol, such as MQTT, without a URL.
   */
  readonly hasTokenField: boolean;
}

/**
 * Error codes which mean that the hub does not know the token or cannot be reached. The URL may then just look like one
 * of ours and belong to another server, so the command is passed on unchanged.
 */
const unconfirmedTokenCodes: ReadonlySet<unknown> = new Set(['not-found', 'unavailable']);

/**
 * On an edge, rewrites a device command from the hub, so that the device downloads a file from the edge's cache instead
 * of from the hub. This applies if `value` is a signed URL, has one in its field `url`, or is a firmware command with a
 * token but no URL.
 *
 * Returns `undefined` synchronously for all other requests. Rejects if the edge cannot cache the file.
 */
export function redirectDownloadToEdge(
  host: FeatureHost,
  topic: string,
  value: unknown,
): Promise<AdaptedRequest> | undefined {
  const file = topic.startsWith('/device/') ? findFileReference(topic, value) : undefined;
  if (file === undefined) return undefined;
  const hasPort = findFileUrl(host.clusterParts.rpc, file.ticket, '') !== undefined;
  // Without a download port, the device can only use the cache if it fetches the file by its token.
  return hasPort || file.hasTokenField ? rewriteCommand(host, file, value) : undefined;
}

function findFileReference(topic: string, value: unknown): FileReference | undefined {
  const url = typeof value === 'string' ? value : readField(value, 'url');
  const ticketField = topic.endsWith('/command/firmware') ? readField(value, 'ticket') : undefined;
  if (url === undefined) {
    return typeof ticketField === 'string' ? { ticket: ticketField, url, hasTokenField: true } : undefined;
  }
  if (typeof url !== 'string' || url.length > 1000) return undefined;
  // A signed URL ends with a token of 32 characters and the base name of the file.
  const token = /^https?:\/\/.+\/([\w-]{32})\/\w[\w.+-]*$/.exec(url)?.[1];
  return token === undefined ? undefined : { ticket: token, url, hasTokenField: ticketField === token };
}

async function rewriteCommand(host: FeatureHost, file: FileReference, value: unknown): Promise<AdaptedRequest> {
  let name: string;
  try {
    // Opening the token makes the edge verify it with the hub, and reserve space in its cache.
    ({ name } = await (await host.use(filesRef)).contents.open(file.ticket, 'hub'));
  } catch (error) {
    if (unconfirmedTokenCodes.has(readField(error, 'code'))) return { value, adaptResponse: (reply) => reply };
    throw error;
  }
  const url = findFileUrl(host.clusterParts.rpc, file.ticket, name);
  const otherFields = Object.entries(isObject(value) ? value : {}).filter(([field]) => field !== 'url');
  return {
    value: typeof value === 'string' ? (url ?? value) : { ...Object.fromEntries(otherFields), ...(url && { url }) },
    // Restore the original URL in the reply. Devices with the Tasmota firmware echo the URL, and the hub compares it
    // with the one that it has sent.
    adaptResponse: (reply) =>
      url === undefined || file.url === undefined ? reply : replaceString(reply, url, file.url),
  };
}

/** Replaces a string that is either the value itself or one of its fields. */
function replaceString(value: unknown, text: string, by: string): unknown {
  if (!isObject(value) || !Object.values(value).includes(text)) return value === text ? by : value;
  return Object.fromEntries(Object.entries(value).map(([field, one]) => [field, one === text ? by : one]));
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype;
}
