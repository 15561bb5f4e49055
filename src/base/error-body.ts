import {
  ClusterError,
  type ErrorCode,
  errorText,
  isError,
  isErrorCode,
  mayHaveRun,
  readField,
  withoutCode,
} from './errors.ts';
import { addMarks, type ErrorMarks, marksOf, readMarks } from './error-marks.ts';
import { stringify } from './plain-json.ts';
import { bytesToText, textToBytes } from './text.ts';
import { remoteStackName, toExpectation, toReceivedCause } from './unexpected-errors.ts';

/**
 * Errors on the wire: JSON in the data of an RSocket ERROR frame, readable by any client.
 * `{ code, message, node, details?, stack?, causes?: [{ name, message, stack? }], blame?, retried?, deliberate?, logId? }`
 */

/** The node that sends an error. */
export interface ErrorOrigin {
  readonly node: string;
  /** Whether stack traces may leave this process. */
  readonly exposeStacks: boolean;
}

const causesMax = 8;
const messageLengthMax = 2048;
const stackLengthMax = 8192;
/** Maximum length of `details` as JSON. Longer details are not sent. */
export const detailsMax = 16_384;
/** Longest error body that is parsed. Of a longer one, only the code of the frame is used. */
const bodyMax = 131_072;

/**
 * Encodes an error, and truncates its strings. Never throws: parts that JSON cannot carry are omitted, because every
 * error must be sendable.
 */
export function writeErrorBody(
  error: ClusterError,
  origin: ErrorOrigin,
  marks: ErrorMarks = marksOf(error),
): Uint8Array {
  const body: Record<string, unknown> = {
    code: error.code,
    message: withoutCode(errorText(error)).slice(0, messageLengthMax),
    node: error.node ?? origin.node,
    ...marks,
    ...toExpectation(error),
  };
  const details = toSendableDetails(error.details);
  if (details !== undefined) body['details'] = details;
  // Read the stack only if it is sent. The engine formats it on first access, which takes longer than a call.
  const stack = origin.exposeStacks ? toTruncatedString(readField(error, 'stack')) : '';
  if (stack !== '') body['stack'] = stack;
  const causes = readCauses(error.cause, origin.exposeStacks);
  if (causes.length > 0) body['causes'] = causes;
  return textToBytes(JSON.stringify(body));
}

/** The body of an error that a connection creates itself, where no `ErrorOrigin` is known. */
export function plainErrorBody(code: ErrorCode, message: string): Uint8Array {
  return textToBytes(JSON.stringify({ code, message }));
}

/** An error that a peer sent. */
export interface ErrorFrame {
  readonly data: Uint8Array;
  /** The name of the peer, used if the body names no node. */
  readonly node: string;
  /** Whether the peer had started the request's handler, so that the request may have had effects. */
  readonly ran: boolean;
  /** The code to use if the body has none that this build knows. */
  readonly code: ErrorCode;
}

/**
 * Decodes an error that a peer sent. Malformed parts are ignored, and a body that is not JSON is taken as the message.
 */
export function readErrorBody({ data, node, ran, code }: ErrorFrame): ClusterError {
  const body = data.length > bodyMax ? {} : parseBody(data);
  const { code: bodyCode } = body;
  const message = toTruncatedString(body['message']).slice(0, messageLengthMax) || 'the other side failed';
  const originNode = typeof body['node'] === 'string' ? body['node'].slice(0, 64) : node;
  const errorCode = typeof bodyCode === 'string' && isErrorCode(bodyCode) ? bodyCode : code;
  // An error that was relayed by several nodes names its origin only once.
  const originSuffix = message.endsWith(`(at ${originNode})`) ? '' : ` (at ${originNode})`;
  const error = new ClusterError(errorCode, `${message}${originSuffix}`, {
    node: originNode,
    ran,
    details: body['details'],
    cause: toReceivedCause(errorCode, message, body, buildCauses(body)),
  });
  return addMarks(error, readMarks(body));
}

/**
 * Converts the error of a local handler to what a caller on another node would get. It keeps its own message and
 * `cause`, which existing programs rely on.
 */
export function toReceivedError(error: ClusterError, origin: ErrorOrigin): ClusterError {
  const data = writeErrorBody(error, origin);
  const ran = mayHaveRun(error);
  const { code, node, details } = readErrorBody({ data, node: origin.node, ran, code: error.code });
  const received = new ClusterError(code, withoutCode(error.message), {
    node: node ?? origin.node,
    ran,
    details,
    cause: error.cause,
  });
  return addMarks(received, marksOf(error));
}

/** Returns a plain copy of the details if JSON can carry them and they are small, and otherwise `undefined`. */
export function toSendableDetails(details: unknown): unknown {
  if (details === undefined) return undefined;
  try {
    const text = stringify(details);
    return text.length > detailsMax ? undefined : JSON.parse(text);
  } catch {
    // A cycle, a bigint, a getter that throws: the error is sent without details.
    return undefined;
  }
}

interface Cause {
  readonly name: string;
  readonly message: string;
  readonly stack?: string;
}

function readCauses(first: unknown, exposeStacks: boolean): readonly Cause[] {
  const causes: Cause[] = [];
  for (let cause = first; isError(cause) && causes.length < causesMax; cause = readField(cause, 'cause')) {
    // These fields may hold anything or throw, because user code created the error.
    const name = toTruncatedString(readField(cause, 'name'));
    const message = errorText(cause).slice(0, messageLengthMax);
    causes.push(
      exposeStacks ? { name, message, stack: toTruncatedString(readField(cause, 'stack')) } : { name, message },
    );
  }
  return causes;
}

/** Rebuilds the chain of causes as plain errors. Returns the outermost. */
function buildCauses(body: Readonly<Record<string, unknown>>): Error | undefined {
  const sentCauses: readonly unknown[] = Array.isArray(body['causes']) ? body['causes'].slice(0, causesMax) : [];
  // The stack of the remote error itself becomes the first cause, because the rebuilt error has a local stack.
  const remoteStackCause =
    typeof body['stack'] === 'string' ? [{ name: remoteStackName, message: '', stack: body['stack'] }] : [];
  return [...remoteStackCause, ...sentCauses].toReversed().reduce<Error | undefined>((inner, item) => {
    const part = isRecord(item) ? item : {};
    const error = new Error(toTruncatedString(part['message']), inner === undefined ? undefined : { cause: inner });
    error.name = toTruncatedString(part['name']) || 'Error';
    error.stack = toTruncatedString(part['stack']) || `${error.name}: ${error.message}`;
    return error;
  }, undefined);
}

function toTruncatedString(value: unknown): string {
  return typeof value === 'string' ? value.slice(0, stackLengthMax) : '';
}

function parseBody(data: Uint8Array): Readonly<Record<string, unknown>> {
  try {
    const body: unknown = JSON.parse(bytesToText(data));
    return isRecord(body) ? body : {};
  } catch {
    // The body is not JSON. Other RSocket servers send plain text.
    return { message: bytesToText(data.subarray(0, messageLengthMax)) };
  }
}

function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}
