import { ClusterError, errorText, withoutCode } from '../../../base/errors.js';
import { toOwnText } from '../../../base/tenant-names.js';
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

/** Answers a protocol from the directory. Rejects if records are out of reach. */
export type AskDirectory = (question: DirectoryQuestion) => Promise<DirectoryAnswer>;

/** What the questions of a gateway need. */
export interface QuestionDeps {
  /** The topics of the protocol may also be ordinary topics of a broker. */
  readonly hasPlainTopics: boolean;
  readonly host: GatewayHost;
  readonly sessions: Sessions;
  readonly devices: OnlineDevices;
  readonly counters: GatewayCounters;
  readonly ask?: AskDirectory | undefined;
  readonly services?: ServiceAnswers | undefined;
}

/** The client that asks, and its message. */
export interface Asker {
  readonly client: DeviceClient;
  readonly message: TransportMessage;
  readonly allows: (device: DeviceRef) => boolean;
}

/** A question that got no answer, and what the client is told. Without `why` it is no question, but an ordinary message of a broker. */
export interface Unanswered {
  readonly outcome: MessageOutcome;
  readonly why?: string;
}

/** The address of a sender of datagrams can be forged. */
const datagramBytesMax = 1024;

/** Asks for a client. It learns only about a device that it may speak for, or that it carries as a child. */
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
    // The directory gives no settings to a gateway that is not the parent of the device.
    if (asks === undefined || facts.settings === undefined) return facts;
    return { ...facts, ...(await deps.services?.answer(device, asks, asker.client, 0)) };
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
  // The secret of a product is the only right that these need, and the answer checks it.
  const isEnrolling =
    question.kind === 'provision' && client.pass?.enrol !== undefined && findName(client.user) === refToName(device);
  if (isEnrolling || question.kind === 'provision-by-key') return askService(deps, asker, device, question);
  const name = orderKeyOf(device);
  const isAllowed = speaksFor(deps, asker, device);
  // The topics of ThingsBoard are never those of other clients.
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
    const answer = (await deps.services?.answer(device, question, client, bytesMax)) ?? {};
    deps.counters.questionsAnswered += 1;
    return answer;
  } catch (error) {
    // ThingsBoard has the failure of this question in the body.
    const told = question.kind === 'provision-by-key' ? { client, message: {} } : asker;
    return toFailure(deps, told, device, error);
  }
}

/** A request gets a status, because its body could be taken for the bytes of a file. */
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
  // The text of another error may show what a device must not know.
  const { code, message: text } =
    error instanceof ClusterError ? error : { code: 'internal', message: 'the node failed' };
  const why = withoutCode(tenant === undefined ? text : toOwnText(tenant, text));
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
