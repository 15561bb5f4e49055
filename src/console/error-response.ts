import type { ErrorCode } from '../base/errors.ts';
import { errorToStatus } from '../base/http-status.ts';
import { toJson } from '../base/plain-json.ts';
import { errorToBody } from '../host/operations/live.ts';
import { findPageJson } from '../host/operations/paging.ts';
import type { PlainResponse } from './http-message.ts';

/** Converts an error to a JSON response. Its field `ran` says whether the work may have been done. */
export function errorToResponse(error: unknown): PlainResponse {
  return jsonResponse({ error: errorToBody(error) }, errorToStatus(error));
}

export function jsonResponse(value: unknown, status = 200): PlainResponse {
  return bodyToResponse(`${toJson(value)}\n`, status);
}

/** Creates the JSON response for the result of an operation. */
export function resultToResponse(value: unknown): PlainResponse {
  // The result may be a page of a list whose JSON was already built while measuring its size.
  return bodyToResponse(`${findPageJson(value) ?? toJson(value)}\n`, 200);
}

function bodyToResponse(body: string, status: number): PlainResponse {
  return { status, type: 'application/json; charset=utf-8', body };
}

/** Creates a plain text response, for people and probes. */
export function textResponse(text: string, status = 200): PlainResponse {
  return { status, type: 'text/plain; charset=utf-8', body: `${text}\n` };
}

/** Creates the response for an HTTP-level error, in the same form as all other errors. */
export function refusal(status: 401 | 403 | 404 | 405 | 413 | 415 | 503, message: string): PlainResponse {
  return jsonResponse({ error: { code: refusalCodes[status] ?? 'invalid-options', message } }, status);
}

const refusalCodes: Readonly<Record<number, ErrorCode>> = {
  401: 'unauthorized',
  403: 'unauthorized',
  404: 'not-found',
  413: 'too-large',
  503: 'overloaded',
};
