import { isRecord } from '../../config/field-errors.ts';

type Headers = Readonly<Record<string, string>>;

/** The length of `tracestate` that W3C Trace Context expects every system to propagate. */
const traceStateLengthMax = 512;

/** The W3C trace context among the headers of a client. The standard says to ignore a malformed one. */
export function findTrace({ traceparent, tracestate }: Readonly<Record<string, unknown>>): Headers | undefined {
  if (typeof traceparent !== 'string' || !/^[\da-f]{2}-[\da-f]{32}-[\da-f]{16}-[\da-f]{2}$/.test(traceparent)) {
    return undefined;
  }
  const hasState = typeof tracestate === 'string' && tracestate.length <= traceStateLengthMax;
  return hasState ? { traceparent, tracestate } : { traceparent };
}

/** Adds a trace to headers that have none. Malformed headers stay as they are, so that their own check refuses them. */
export function withTrace<Message extends object>(
  message: Message & { readonly headers?: unknown },
  trace: Headers | undefined,
): Message {
  const { headers = {} } = message;
  if (trace === undefined || !isRecord(headers) || 'traceparent' in headers) return message;
  return { ...message, headers: { ...headers, ...trace } };
}
