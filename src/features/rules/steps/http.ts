import { ClusterError } from '../../../core/errors.js';
import { toJson } from '../../../core/plain-json.js';
import type { HttpAnswer } from '../api/rule-services.js';
import type { RuleContext, RuleField, RuleFieldMap, RuleMessage, RuleStep, RuleValue } from '../api.js';
import {
  createAction,
  findActionId,
  readSecretText,
  readTimeout,
  type SecretText,
  selectedValue,
  servicesOf,
} from './step-parts.js';
import { UsedSecrets } from './used-secrets.js';
import { readStepTls, type StepTls } from './step-tls.js';

/** `http`: sends a request and hands on `{ status, body }`. A status outside 200 to 299 fails the step. */
export const http: RuleStep<HttpTarget & { readonly body: RuleValue | undefined }> = {
  read: (field) => {
    const fields = field.fields('a request: a map with url', ['url', 'method', 'headers', 'body', 'timeoutMs', 'tls']);
    const method = fields.optional('method')?.choice(['POST', 'GET', 'PUT', 'PATCH', 'DELETE']) ?? 'POST';
    if (method === 'GET') fields.optional('body')?.refuse('no body with the method GET', 'one');
    return { ...readHttpTarget(fields, 'url'), method, body: fields.optional('body')?.value() };
  },
  compile: (target, context) => {
    const hasBody = target.method !== 'GET' && target.method !== 'DELETE';
    const body: RuleValue = target.body ?? ((message) => (hasBody ? selectedValue(context, message) : undefined));
    return createAction('http', (message) => sendRequest(target, context, message, body(message)));
  },
};

/** Where a request goes. */
export interface HttpTarget {
  readonly method: string;
  readonly url: SecretText;
  readonly headers: readonly (readonly [string, SecretText])[];
  readonly timeoutMs: number;
  readonly tls: StepTls;
}

/** Reads the URL, `headers`, `timeoutMs` and `tls` of a POST. */
export function readHttpTarget(fields: RuleFieldMap, urlName: string): HttpTarget {
  const headers = (fields.optional('headers')?.entries('a map of headers') ?? []).map(([name, field]) => {
    if (!/^[\w.-]+$/.test(name)) field.refuse('a header name of letters, digits and -', JSON.stringify(name));
    return [name.toLowerCase(), readSecretText(field, (plain) => plain.text('the text of the header'))] as const;
  });
  return {
    method: 'POST',
    url: readSecretText(fields.required(urlName), readUrl),
    headers,
    timeoutMs: readTimeout(fields),
    tls: readStepTls(fields.optional('tls')),
  };
}

/** Rejects with `unavailable` for a status that may pass, and with `rejected` for other statuses outside 200 to 299. */
export async function sendRequest(
  target: HttpTarget,
  context: RuleContext,
  message: RuleMessage,
  value: unknown,
): Promise<HttpAnswer> {
  const services = servicesOf(context);
  const { method, timeoutMs } = target;
  const { body, headers } = encodeBody(value);
  const id = findActionId(context, message);
  if (id !== undefined) headers['idempotency-key'] = encodeURI(id);
  const { traceparent = '' } = message.headers;
  if (/^[\da-f-]{55}$/.test(traceparent)) headers['traceparent'] = traceparent;
  const secrets = new UsedSecrets(services);
  for (const [name, text] of target.headers) headers[name] = await text(message, secrets);
  const url = await target.url(message, secrets);
  const secure = await target.tls(message, services);
  const answer = await services.fetch({ method, url, headers, body, timeoutMs, ...secure }, context.cancel);
  const { status } = answer;
  if (status >= 200 && status < 300) return answer;
  const code = status >= 500 || status === 408 || status === 429 ? 'unavailable' : 'rejected';
  const why =
    status < 400
      ? 'redirects are not followed, so give the final URL'
      : secrets.hide(toJson(answer.body)).slice(0, 200);
  throw new ClusterError(code, `the server answered ${method} with status ${status}: ${why}`);
}

function encodeBody(value: unknown): { body: string | Uint8Array | undefined; headers: Record<string, string> } {
  if (value === undefined) return { body: undefined, headers: {} };
  if (typeof value === 'string') return { body: value, headers: { 'content-type': 'text/plain; charset=utf-8' } };
  if (value instanceof Uint8Array) return { body: value, headers: { 'content-type': 'application/octet-stream' } };
  return { body: toJson(value), headers: { 'content-type': 'application/json' } };
}

/** The host is fixed, so that no device can choose where a request goes. */
function readUrl(field: RuleField): RuleValue<string> {
  const what = 'a URL that begins with http:// or https:// and a host without {expressions} or password';
  const text = field.literal(what);
  if (text === '') return () => '';
  if (!/^https?:\/\/[^\s/\\?#{}@]+([/?]|$)/i.test(text)) field.refuse(what, 'another text');
  const urlOf = field.text(what, encodeURIComponent);
  const nameless = countNameless(text.replaceAll(/\{[^{}]*\}/g, 'x'));
  return (message) => {
    const url = urlOf(message);
    if (countNameless(url) === nameless) return url;
    throw new ClusterError('invalid-value', 'an empty text, "." or ".." cannot be a part of a URL before its ?');
  };
}

/** No escape keeps these segments from changing the path: `/meters/{id}` would mean all meters. */
function countNameless(url: string): number {
  return url
    .replace(/[?#].*/s, '')
    .split('/')
    .filter((segment) => /^\.{0,2}$/.test(segment)).length;
}
