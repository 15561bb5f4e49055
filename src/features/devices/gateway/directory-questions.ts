import { ClusterError, errorText, withoutCode } from '../../../base/errors.js';
import { stripTenantPrefixes } from '../../../base/tenant-names.js';
import type {
  DeviceClient,
  DeviceRef,
  DirectoryAnswer,
  DirectoryQuestion,
  MessageOutcome,
  Sessions,
  TransportMessage,
} from '../api/device.js';
import { findName, refToName } from '../directory/device-name.js';
import type { GatewayHost } from '../directory/gateway-host.js';
import type { GatewayCounters } from './gateway-counters.js';
import { orderKeyOf, type OnlineDevices } from './online-devices.js';
import type { ServiceAnswers } from './service-answers.js';
import type { ServiceQuestion } from '../api/service-questions.js';

/** Looks up what a protocol needs from the device directory. Rejects if the records are unavailable. */
export type AskDirectory = (question: DirectoryQuestion) => Promise<DirectoryAnswer>;

export interface QuestionDeps {
  /** The protocol's topics may also be used as ordinary topics of a broker. */
  readonly hasPlainTopics: boolean;
  readonly host: GatewayHost;
  readonly sessions: Sessions;
  readonly devices: OnlineDevices;
  readonly counters: GatewayCounters;
  readonly ask?: AskDirectory | undefined;
  readonly services?: ServiceAnswers | undefined;
}

/** The client that sent a request, and the message that contained it. */
export interface Asker {
  readonly client: DeviceClient;
  readonly message: TransportMessage;
  readonly allows: (device: DeviceRef) => boolean;
}

/**
 * A request that was refused or has failed, with the outcome for the client. If `why` is undefined, the message was not
 * a request but an ordinary message of a broker.
 */
export interface Unanswered {
  readonly outcome: MessageOutcome;
  readonly why?: string;
}

/** Max bytes of a file in a response to a datagram. It is small because the source address can be spoofed. */
const datagramBytesMax = 1024;

/**
 * Handles a directory request of a client. The client gets data only about a device that it is authorized for, or that
 * it carries as a child.
 */
export async function askFor(
  deps: QuestionDeps,
  asker: Asker,
  question: DirectoryQuestion,
): Promise<DirectoryAnswer | Unanswered> {
  const { device, asks } = question;
  if (asks !== undefined && asks.kind !== 'attributes') return admitAndAsk(deps, asker, device, asks);
  const name = orderKeyOf(device);
  if (!speaksFor(deps, asker, device)) return { outcome: 'not-authorized', why: name };
  try {
    const facts = (await deps.ask?.(question)) ?? {};
    // The directory returns no settings to a gateway that is not the parent of the device.
    if (asks === undefined || facts.settings === undefined) return facts;
    return { ...facts, ...(await deps.services?.handle(device, asks, asker.client, 0)) };
  } catch (error) {
    return { outcome: 'retry', why: `the directory cannot answer for ${name}: ${errorText(error)}` };
  }
}

function speaksFor({ sessions }: QuestionDeps, { allows, client }: Asker, device: DeviceRef): boolean {
  return allows(device) || sessions.find(device)?.client === client;
}

async function admitAndAsk(
  deps: QuestionDeps,
  asker: Asker,
  device: DeviceRef,
  question: ServiceQuestion,
): Promise<DirectoryAnswer | Unanswered> {
  const { client } = asker;
  // Provisioning needs no permission besides the secret of the product, which the provisioning service verifies.
  const isEnrolling =
    question.kind === 'provision' && client.pass?.enrol !== undefined && findName(client.user) === refToName(device);
  if (isEnrolling || question.kind === 'provision-by-key') return askService(deps, asker, device, question);
  const name = orderKeyOf(device);
  const isAllowed = speaksFor(deps, asker, device);
  // `firmware-part` comes from a ThingsBoard topic, which ordinary clients never use.
  const mayBePlain = deps.hasPlainTopics && question.kind !== 'firmware-part';
  if (mayBePlain && !(isAllowed && (await isDevice(deps, client, device)))) return { outcome: 'topic-invalid' };
  if (!isAllowed) return { outcome: 'not-authorized', why: name };
  const verdict = deps.sessions.find(device)?.client === client ? 'admitted' : await deps.host.admit(device);
  if (verdict === 'admitted') return askService(deps, asker, device, question);
  if (verdict !== 'unavailable') return { outcome: 'not-authorized', why: `the device directory refuses ${name}` };
  return toFailure(deps, asker, device, new ClusterError('unavailable', 'the record of the device is out of reach'));
}

async function isDevice(
  { devices, sessions, host }: QuestionDeps,
  client: DeviceClient,
  device: DeviceRef,
): Promise<boolean> {
  if (client.user === orderKeyOf(device) || devices.isDevice(device)) return true;
  return (sessions.find(device)?.client === client && client.takesCommands === true) || host.isKnown(device);
}

async function askService(
  deps: QuestionDeps,
  asker: Asker,
  device: DeviceRef,
  question: ServiceQuestion,
): Promise<DirectoryAnswer | Unanswered> {
  const { client, message } = asker;
  const isDatagram = client.onlineForMs !== undefined && message.response === undefined;
  const bytesMax = isDatagram ? datagramBytesMax : (message.response?.bytesMax ?? Infinity);
  try {
    const answer = (await deps.services?.handle(device, question, client, bytesMax)) ?? {};
    deps.counters.questionsAnswered += 1;
    return answer;
  } catch (error) {
    // ThingsBoard expects the failure of this request in the response body, not as a status.
    const told = question.kind === 'provision-by-key' ? { client, message: {} } : asker;
    return toFailure(deps, told, device, error);
  }
}

/**
 * Converts an error to the response for the device. A transport with responses (HTTP, CoAP) gets an error status,
 * because an error in the body could be mistaken for the bytes of a file.
 */
function toFailure(
  { counters, host }: QuestionDeps,
  {
    client: { tenant },
    message,
  }: { readonly client: DeviceClient; readonly message: Pick<TransportMessage, 'response'> },
  device: DeviceRef,
  error: unknown,
): DirectoryAnswer | Unanswered {
  counters.questionsFailed += 1;
  // The message of any other error may reveal internals that a device must not see.
  const { code, message: text } =
    error instanceof ClusterError ? error : { code: 'internal', message: 'the node failed' };
  const why = withoutCode(tenant === undefined ? text : stripTenantPrefixes(tenant, text));
  host.reportDrop(device, `a question failed: ${errorText(error)}`);
  return message.response === undefined
    ? { error: { code, message: why } }
    : { outcome: outcomes[code] ?? 'retry', why };
}

const outcomes: Readonly<Record<string, MessageOutcome>> = {
  'not-found': 'topic-invalid',
  unauthorized: 'not-authorized',
  'invalid-value': 'payload-invalid',
  'invalid-options': 'payload-invalid',
  'too-large': 'payload-invalid',
};
