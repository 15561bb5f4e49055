/**
 * Authorizes and serves the requests that devices send to the cluster. A request either reads the directory (the store
 * of known devices, with their settings and latest values), or calls a service: desired values, a file chunk, a
 * firmware update, provisioning, or a responder of the program.
 */
import { ClusterError, errorText, withoutCode } from '../../../base/errors.ts';
import { findUnexpected } from '../../../base/unexpected-errors.ts';
import { stripTenantPrefixes } from '../../../base/tenant-names.ts';
import type { DeviceRef, DirectoryAnswer, DirectoryQuestion, MessageOutcome } from '../api/device.ts';
import type { Products } from '../api/node-products.ts';
import { findName, refToName } from '../directory/device-name.ts';
import type { GatewayHost } from '../directory/gateway-host.ts';
import type { GatewayCounters } from './gateway-counters.ts';
import { orderKeyOf, type OnlineDevices } from './online-devices.ts';
import type { ServiceRequestHandler } from './service-request-handler.ts';
import type { DeviceServiceRequest } from '../api/service-requests.ts';
import type { Envelope, SessionClient } from './session-client.ts';
import type { SessionTable } from './session-table.ts';

/** Looks up what a protocol needs from the device directory. Rejects if the records are unavailable. */
export type QueryDirectory = (request: DirectoryQuestion) => Promise<DirectoryAnswer>;

export interface DirectoryRequestDeps {
  /** True on a broker, where an ordinary topic can match the protocol's topics without belonging to a device. */
  readonly hasOrdinaryTopics: boolean;
  readonly host: GatewayHost;
  readonly products: Products | undefined;
  readonly sessions: SessionTable;
  readonly devices: OnlineDevices;
  readonly counters: GatewayCounters;
  /** The requests that are being served. A stopping node waits for them. */
  readonly openRequests: Set<Promise<unknown>>;
  readonly queryDirectory?: QueryDirectory | undefined;
  readonly services?: ServiceRequestHandler | undefined;
}

/** The client that sent a request, and the message that contained it. */
export interface Requester {
  readonly client: SessionClient;
  readonly message: Envelope;
  /** Whether the client is permitted to send messages for the device. */
  readonly allows: (device: DeviceRef) => boolean;
}

/**
 * A request that was refused or has failed, with the outcome for the client. If `why` is undefined, the message was not
 * a request but an ordinary message of a broker.
 */
export interface RefusedRequest {
  readonly outcome: MessageOutcome;
  readonly why?: string;
}

/** Max bytes of a file in a response to a datagram. It is small because the source address can be spoofed. */
const datagramBytesMax = 1024;

/**
 * Handles a directory request of a client. The client gets data only about a device that it is authorized for, or that
 * it carries as a child.
 */
export async function handleDirectoryRequest(
  deps: DirectoryRequestDeps,
  requester: Requester,
  request: DirectoryQuestion,
): Promise<DirectoryAnswer | RefusedRequest> {
  const { device, asks: serviceRequest } = request;
  // A service request goes straight to its service. The exception is `attributes`, which combines the settings and
  // latest values from the directory with the desired values and pending update from the services.
  if (serviceRequest !== undefined && serviceRequest.kind !== 'attributes') {
    const refusal = await admitRequest(deps, requester, device, serviceRequest);
    return refusal ?? callService(deps, requester, device, serviceRequest);
  }
  const name = orderKeyOf(device);
  if (!isAuthorizedFor(deps, requester, device)) return { outcome: 'not-authorized', why: name };
  try {
    const attributes = (await deps.queryDirectory?.(request)) ?? {};
    // The settings are missing if the request came from a parent device that the child's entry does not name. That
    // parent must get nothing from the services either.
    if (serviceRequest === undefined || attributes.settings === undefined) return attributes;
    // The byte limit is 0, because this response contains no file chunk.
    return { ...attributes, ...(await deps.services?.handle(device, serviceRequest, requester.client, 0)) };
  } catch (error) {
    return { outcome: 'retry', why: `the directory cannot answer for ${name}: ${errorText(error)}` };
  }
}

function isAuthorizedFor(
  { sessions, devices }: DirectoryRequestDeps,
  { allows, client }: Requester,
  device: DeviceRef,
): boolean {
  if (allows(device)) return true;
  const session = sessions.find(device);
  if (session?.client !== client) return false;
  // The permissions of a pooled client can change while it holds the device.
  const parent = devices.find(session)?.via;
  return client.isPooled !== true || (parent !== undefined && allows(parent));
}

/** Resolves with `undefined` if the client may make the request, and otherwise with what it gets instead. */
export async function admitRequest(
  deps: DirectoryRequestDeps,
  requester: Requester,
  device: DeviceRef,
  request: DeviceServiceRequest,
): Promise<DirectoryAnswer | RefusedRequest | undefined> {
  const { client } = requester;
  // Provisioning needs no permission besides the secret of the product, which the provisioning service verifies.
  // `pass.enrol` is set if the client has logged in with that secret.
  const isEnrolling =
    request.kind === 'provision' && client.pass?.enrol !== undefined && findName(client.user) === refToName(device);
  if (isEnrolling || request.kind === 'provision-by-key') return undefined;
  const name = orderKeyOf(device);
  const isAllowed = isAuthorizedFor(deps, requester, device);
  // On a broker, the topic of a request may be an ordinary one that matches by chance. Unless it names a known device
  // that the client may use, `topic-invalid` lets the broker treat the message as ordinary. `firmware-part` is exempt,
  // because only devices of the ThingsBoard platform use its topic.
  const mayBeOrdinaryTopic = deps.hasOrdinaryTopics && request.kind !== 'firmware-part';
  if (mayBeOrdinaryTopic && !(isAllowed && (await isDevice(deps, client, device)))) return { outcome: 'topic-invalid' };
  if (!isAllowed) return { outcome: 'not-authorized', why: name };
  const verdict = deps.sessions.find(device)?.client === client ? 'admitted' : await deps.host.admit(device);
  if (verdict === 'admitted') return undefined;
  if (verdict !== 'unavailable') return { outcome: 'not-authorized', why: `the device directory refuses ${name}` };
  const error = new ClusterError('unavailable', 'the record of the device is out of reach');
  countFailure(deps, device, error);
  return toFailure(requester, request, error);
}

/** Whether a name in a topic is known to belong to a device, rather than being part of an ordinary topic. */
async function isDevice(
  { devices, sessions, host }: DirectoryRequestDeps,
  client: SessionClient,
  device: DeviceRef,
): Promise<boolean> {
  if (client.user === orderKeyOf(device) || devices.isDevice(device)) return true;
  return (sessions.find(device)?.client === client && client.takesCommands === true) || host.isKnown(device);
}

/** Serves an admitted request of a client, and converts an error to what the device may see of it. */
export function callService(
  deps: DirectoryRequestDeps,
  requester: Requester,
  device: DeviceRef,
  request: DeviceServiceRequest,
): Promise<DirectoryAnswer | RefusedRequest> {
  return serveRequest(deps, requester, device, request).catch((error: unknown) => toFailure(requester, request, error));
}

/** Serves an admitted request of a client. Rejects with the error of its service. */
export async function serveRequest(
  deps: DirectoryRequestDeps,
  { client, message }: Requester,
  device: DeviceRef,
  request: DeviceServiceRequest,
): Promise<DirectoryAnswer> {
  // Only connectionless clients have `onlineForMs`. Among them, HTTP and CoAP have a `response`, and plain UDP does
  // not.
  const isDatagram = client.onlineForMs !== undefined && message.response === undefined;
  const bytesMax = isDatagram ? datagramBytesMax : (message.response?.bytesMax ?? Infinity);
  const session = deps.sessions.find(device);
  if (session?.client === client) deps.devices.onMessage(session, { device });
  try {
    const serving =
      deps.services?.handle(device, checkInput(deps, device, request), client, bytesMax) ?? Promise.resolve({});
    deps.openRequests.add(serving);
    const response = await serving.finally(() => deps.openRequests.delete(serving));
    deps.counters.questionsAnswered += 1;
    return response;
  } catch (error) {
    countFailure(deps, device, error);
    throw error;
  }
}

/** Throws `invalid-value` if the product of the device does not allow a request to a service. */
function checkInput(
  { products }: DirectoryRequestDeps,
  device: DeviceRef,
  request: DeviceServiceRequest,
): DeviceServiceRequest {
  if (request.kind !== 'request') return request;
  if (request.fault !== undefined) throw new ClusterError('invalid-value', request.fault);
  const checked = products?.find(device.product)?.checkRequest(request.name, request.input);
  if (checked?.isRefused === true) {
    throw new ClusterError('invalid-value', checked.why ?? 'the model refuses the request');
  }
  return checked === undefined ? request : { ...request, input: checked.value };
}

function countFailure({ counters, host }: DirectoryRequestDeps, device: DeviceRef, error: unknown): void {
  counters.questionsFailed += 1;
  host.localDevices.reportFailedRequest(refToName(device), errorText(error));
}

/**
 * Converts an error to the response for the device. A transport with responses (HTTP, CoAP) gets an error status,
 * because an error in the body could be mistaken for the bytes of a file. But the error of a responder is part of its
 * protocol, and a ThingsBoard device expects that of its provisioning in the body.
 */
function toFailure(
  { client: { tenant }, message }: Requester,
  { kind }: DeviceServiceRequest,
  error: unknown,
): DirectoryAnswer | RefusedRequest {
  // The message of any other error may reveal internals that a device must not see.
  const { code, message: text } =
    error instanceof ClusterError && findUnexpected(error) === undefined
      ? error
      : { code: 'internal', message: 'the node failed' };
  const why = withoutCode(tenant === undefined ? text : stripTenantPrefixes(tenant, text)).replace(nodeSuffix, '');
  return message.response === undefined || kind === 'request' || kind === 'provision-by-key'
    ? { error: { code, message: why } }
    : { outcome: outcomeByErrorCode[code] ?? 'retry', why };
}

/** The name of the node at the end of a remote error means nothing to a device. */
const nodeSuffix = / \(at [^\s()]+\)$/;

/** The outcome for each error code. Any other code is treated as transient, and gives `retry`. */
const outcomeByErrorCode: Readonly<Record<string, MessageOutcome>> = {
  'not-found': 'topic-invalid',
  unauthorized: 'not-authorized',
  'invalid-value': 'payload-invalid',
  'invalid-options': 'payload-invalid',
  'too-large': 'payload-invalid',
};
