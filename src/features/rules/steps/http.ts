import { expectedOf } from '../../../config/field-errors.ts';
import type { Shape } from '../../../config/field.ts';
import { ClusterError } from '../../../base/errors.ts';
import { toJson } from '../../../base/plain-json.ts';
import { toKeyHeaders } from '../../../cluster/rpc/idempotency-key.ts';
import type { HttpResponse } from '../api/rule-services.ts';
import type { RuleContext, RuleMessage, RuleStep, RuleValue } from '../api.ts';
import type { FileField, FileMap } from '../fields/file-field.ts';
import { checkServer, secretMark, type SecretText, toOutline } from '../fields/read-secret.ts';
import { headerField, httpFields } from '../options.ts';
import { toRetryAfter } from './retry-after.ts';
import { createAction, findActionId, selectedValue, servicesOf } from './step-parts.ts';
import { UsedSecrets } from './used-secrets.ts';
import { readStepTls, type StepTls } from './step-tls.ts';

/**
 * The `http` step of a rule: sends a request, and passes `{ status, body }` to the next step. A status outside 200 to
 * 299 fails the step. The `notify` step uses the same functions for webhooks.
 *
 * `read` parses the field in the rule file, where `refuse(expected, found)` reports an error. A URL or header is a
 * template with `{expressions}` and references to secrets.
 */
export const http: RuleStep<HttpTarget & { readonly body: RuleValue | undefined }> = {
  read: (field: FileField) => {
    const fields = field.open(httpFields);
    const method = fields.get('method');
    if (method === 'GET') fields.optional('body')?.refuse('no body with the method GET', 'one');
    const target = readHttpTarget(fields, 'url');
    return { ...target, method, timeoutMs: fields.get('timeoutMs'), body: fields.get('body') };
  },
  compile: (target, context) => {
    const hasBody = target.method !== 'GET' && target.method !== 'DELETE';
    const body: RuleValue = target.body ?? ((message) => (hasBody ? selectedValue(context, message) : undefined));
    return createAction('http', (message) => sendRequest(target, context, message, body(message)));
  },
};

/** The destination and settings of an HTTP request. */
export interface HttpTarget {
  readonly method: string;
  /** Evaluates the URL for a message, as a list of strings and of references to secrets that are not resolved yet. */
  readonly url: SecretText['partsOf'];
  readonly headers: readonly (readonly [string, SecretText])[];
  readonly timeoutMs: number;
  readonly tls: StepTls;
}

/** Reads the URL, `headers` and `tls` of a request. */
export function readHttpTarget(
  fields: Pick<FileMap<Shape>, 'optional' | 'required'>,
  urlName: string,
): Omit<HttpTarget, 'method' | 'timeoutMs'> {
  const headers = (fields.optional('headers')?.entries('a map of headers', true) ?? []).map(([name, headerValue]) => {
    const field = hideInErrors(headerValue);
    if (!/^[\w.-]+$/.test(name)) field.refuse('a header name of letters, digits and -', 'another name');
    // `reach` lists the servers that a tenant may call, and is set only for a new rule of a tenant.
    if (name.toLowerCase() === 'host' && field.scope.fileSettings.reach !== undefined) {
      field.refuse('no header host in the rule of a tenant', 'one');
    }
    return [name.toLowerCase(), field.read(headerField)] as const;
  });
  return { url: readUrl(fields.required(urlName)), headers, tls: readStepTls(fields.optional('tls')) };
}

/**
 * Keeps the contents of a header out of error messages. A secret in a header may contain braces, which start an
 * expression, or a comma, after which YAML reads a new name.
 */
function hideInErrors(field: FileField): FileField {
  const { report, expressions } = field.scope;
  if (field.node === undefined) {
    const found = 'a name alone; put a string with a comma in quotes';
    return field.with({ report: (position) => report(position, 'a header with its text', found) });
  }
  const expected = `an expression with one of ${expressions.names.join(', ')}`;
  const found = 'something else in the braces; give a secret with braces as ${NAME} or !file';
  return field.with({ expressions: expressions.withReport((position) => report(position, expected, found)) });
}

/**
 * Sends the request of a step. Rejects with `unavailable` for a transient status, and with `rejected` for any other
 * status outside 200 to 299.
 */
export async function sendRequest(
  target: HttpTarget,
  context: RuleContext,
  message: RuleMessage,
  value: unknown,
): Promise<HttpResponse> {
  const services = servicesOf(context);
  const { method, timeoutMs } = target;
  const { body, headers } = encodeBody(value);
  const id = findActionId(context, message);
  if (id !== undefined) Object.assign(headers, toKeyHeaders(encodeURI(id)));
  const { traceparent = '' } = message.headers;
  // Forward the W3C trace context only if it has the standard length and characters.
  if (/^[\da-f-]{55}$/.test(traceparent)) headers['traceparent'] = traceparent;
  const secrets = new UsedSecrets(services);
  for (const [name, text] of target.headers) headers[name] = await secrets.resolve(text.partsOf(message));
  const url = await secrets.resolve(target.url(message));
  // The path of a webhook is a secret, even if it does not come from a variable.
  secrets.add(url.replace(/^\w+:\/\/[^/?]*/, ''));
  const tlsOptions = await target.tls(message, new UsedSecrets(services));
  const response = await services.fetch({ method, url, headers, body, timeoutMs, ...tlsOptions }, context.cancel);
  const { status } = response;
  if (status >= 200 && status < 300) return response;
  const code = status >= 500 || status === 408 || status === 429 ? 'unavailable' : 'rejected';
  const reason =
    status < 400
      ? 'redirects are not followed, so give the final URL'
      : secrets.redact(toJson(response.body)).slice(0, 200);
  const details = { status, ...toRetryAfter(response, context.clock.wallMs()).details };
  throw new ClusterError(code, `the server answered ${method} with status ${status}: ${reason}`, { details });
}

function encodeBody(value: unknown): { body: string | Uint8Array | undefined; headers: Record<string, string> } {
  if (value === undefined) return { body: undefined, headers: {} };
  if (typeof value === 'string') return { body: value, headers: { 'content-type': 'text/plain; charset=utf-8' } };
  if (value instanceof Uint8Array) return { body: value, headers: { 'content-type': 'application/octet-stream' } };
  return { body: toJson(value), headers: { 'content-type': 'application/json' } };
}

/** Reads the URL. The host must not contain expressions, so that no device can choose where a request goes. */
function readUrl(field: FileField): HttpTarget['url'] {
  const url = field.read(httpFields.shape.url);
  // `outline` is the URL as written, with `secretMark` in place of each secret. A leading secret is assumed to contain
  // the scheme and host.
  const text = url.outline.startsWith(secretMark) ? `https://${url.outline}` : url.outline;
  if (!/^https?:\/\/[^\s/\\?#{}@]+([/?]|$)/i.test(text)) field.refuse(expectedOf(httpFields.shape.url), 'another text');
  else checkServer(field, url.outline);
  const literalDotSegments = countDotSegments(url.outline.replaceAll(/\{[^{}]*\}/g, 'x'));
  return (message) => {
    const parts = url.partsOf(message);
    if (countDotSegments(toOutline(parts)) === literalDotSegments) return parts;
    throw new ClusterError('invalid-value', 'an empty text, "." or ".." cannot be a part of a URL before its ?');
  };
}

/**
 * Counts the empty, `.` and `..` segments of a URL. An expression must not add one, because no escaping keeps it from
 * changing the path: with an empty id, `/meters/{id}` would mean all meters.
 */
function countDotSegments(url: string): number {
  return url
    .replace(/[?#].*/s, '')
    .split('/')
    .filter((segment) => /^\.{0,2}$/.test(segment)).length;
}
