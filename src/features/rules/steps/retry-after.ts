import { textToTime } from '../../../base/date-text.ts';
import { readField } from '../../../base/errors.ts';
import type { HttpResponse } from '../api/rule-services.ts';

/** Cap on `Retry-After`, so that a wrong header cannot block an address for days. */
const retryAfterMaxMs = 3_600_000;

/** Converts the `Retry-After` header, in seconds or as a date, to the `details` of an error. */
export function toRetryAfter({ retryAfter = '' }: HttpResponse, wallMs: number): { readonly details?: object } {
  const pauseMs = /^\d+$/.test(retryAfter) ? Number(retryAfter) * 1000 : (textToTime(retryAfter) ?? 0) - wallMs;
  return pauseMs > 0 ? { details: { retryAfterMs: Math.min(pauseMs, retryAfterMaxMs) } } : {};
}

/** Returns the `Retry-After` delay of an error, or 0. */
export function readRetryAfterMs(error: unknown): number {
  const pauseMs = readField(readField(error, 'details'), 'retryAfterMs');
  return typeof pauseMs === 'number' ? pauseMs : 0;
}

/** Returns the addresses that a mail server has temporarily rejected while it accepted the mail for others. */
export function readDeferred(error: unknown): readonly string[] | undefined {
  const deferred = readField(readField(error, 'details'), 'deferred');
  return Array.isArray(deferred) && deferred.length > 0 ? deferred.map(String) : undefined;
}
