import { textToBytes } from '../../../../base/text.ts';
import type { DeviceRequest, RequestRoute } from '../../api/device.ts';
import { downloadTopic } from './firmware-messages.ts';

/**
 * The MQTT topics of ThingsBoard's device API in one of its forms: long, as in `v1/devices/me/telemetry`, or short, as
 * in `v2/t`. The request id is appended to those that end with a slash.
 */
export interface TopicForm {
  readonly telemetry: string;
  readonly attributes: string;
  readonly attributesRequest: string;
  readonly attributesResponse: string;
  readonly rpcRequest: string;
  readonly rpcResponse: string;
}

/** A parsed topic of the device API. */
export interface DeviceTopic {
  readonly what: keyof TopicForm;
  readonly form: TopicForm;
  readonly id: string;
}

/** Topic on which a device requests its access token. */
export const provisionTopic = '/provision/request';

const deviceBase = 'v1/devices/me';

/** The original form of ThingsBoard, which most devices use. */
export const longForm: TopicForm = {
  telemetry: `${deviceBase}/telemetry`,
  attributes: `${deviceBase}/attributes`,
  attributesRequest: `${deviceBase}/attributes/request/`,
  attributesResponse: `${deviceBase}/attributes/response/`,
  rpcRequest: `${deviceBase}/rpc/request/`,
  rpcResponse: `${deviceBase}/rpc/response/`,
};

const shortForms = ['', '/j'].map((json): TopicForm => ({
  telemetry: `v2/t${json}`,
  attributes: `v2/a${json}`,
  attributesRequest: `v2/a/req${json}/`,
  attributesResponse: `v2/a/res${json}/`,
  rpcRequest: `v2/r/req${json}/`,
  rpcResponse: `v2/r/res${json}/`,
}));

const topicKinds = [
  'telemetry',
  'attributes',
  'attributesRequest',
  'attributesResponse',
  'rpcRequest',
  'rpcResponse',
] as const;
const byPrefix = new Map(
  [longForm, ...shortForms].flatMap((form) => topicKinds.map((what) => [form[what], { what, form }] as const)),
);

/** Whether a topic or filter belongs to the device API or the gateway API. */
export function isThingsBoardTopic(topic: string): boolean {
  return /^(?:v1\/(?:devices\/me|gateway)\/|v2\/(?:[ta](?:\/[jp])?$|(?:[ar]\/re[qs]|fw\/(?:request|response))\/|fw\/error$)|\/provision\/(?:request|response)$)/.test(
    topic,
  );
}

/** Parses a topic of the device API, or a filter with a wildcard for the id. */
export function findDeviceTopic(topic: string): DeviceTopic | undefined {
  const [, prefix = topic, id = ''] = /^(.*\/)(-?\d{1,16}|[+#])$/.exec(topic) ?? [];
  const found = byPrefix.get(prefix);
  return found === undefined || (id === '' && prefix.endsWith('/')) ? undefined : { ...found, id };
}

/** Maps a request of the HTTP and CoAP API to the equivalent MQTT topic. The access token is part of the path. */
export function findThingsBoardRoute(request: DeviceRequest): RequestRoute | undefined {
  const { path, method } = request;
  // `isEnrolling` admits the request without a login, because its proof is in the body.
  if (path === 'api/v1/provision' && method === 'send') return { topic: provisionTopic, isEnrolling: true };
  const [, token, endpoint = ''] = /^api\/v1\/([^/]+)\/(.+)$/.exec(path) ?? [];
  return token === undefined ? undefined : toRoute(token, endpoint, request);
}

function toRoute(token: string, endpoint: string, { method, findQuery }: DeviceRequest): RequestRoute {
  // With `isOwnForm`, a command is sent as its plain payload, without its topic.
  const route = { token, isOwnForm: true };
  if (method === 'send') {
    const [, replyId] = /^rpc\/(.+)$/.exec(endpoint) ?? [];
    // An HTTP request has no request id of its own, so it gets 0.
    const topic = endpoint === 'rpc' ? `${longForm.rpcRequest}0` : `${deviceBase}/${endpoint}`;
    return { ...route, topic: replyId === undefined ? topic : longForm.rpcResponse + replyId };
  }
  if (endpoint === 'attributes' && method === 'fetch') {
    const keys = { clientKeys: findQuery('clientKeys'), sharedKeys: findQuery('sharedKeys') };
    return { ...route, topic: `${longForm.attributesRequest}0`, payload: textToBytes(JSON.stringify(keys)) };
  }
  if (endpoint === 'firmware' && method === 'fetch') return { ...route, ...toDownload(findQuery) };
  // Any other GET is a long poll for commands. Without a timeout, it waits as long as the listener allows.
  const topic =
    endpoint === 'rpc' ? `${deviceBase}/rpc/request` : `${deviceBase}/${endpoint.replace(/\/updates$/, '')}`;
  return { ...route, topic, waitMs: Number(findQuery('timeout') ?? 0) || Infinity };
}

/** Routes a firmware download. Without a `size`, the device gets the whole file. */
function toDownload(findQuery: DeviceRequest['findQuery']): RequestRoute {
  const [title, version] = [findQuery('title'), findQuery('version')];
  const payloadAt = (offset: number, length: number): Uint8Array =>
    textToBytes(JSON.stringify({ title, version, offset, length }));
  const size = Number(findQuery('size') ?? 0);
  const payload = payloadAt(size * Number(findQuery('chunk') ?? 0), size);
  // With `payloadAt`, the HTTP server streams the file, and builds one request for each chunk.
  return { topic: downloadTopic, payload, ...(size === 0 && { payloadAt }) };
}
