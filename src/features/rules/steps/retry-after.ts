import { textToTime } from '../../../base/date-text.js';
import { readField } from '../../../base/errors.js';
import type { HttpAnswer } from '../api/rule-services.js';

/** A wrong header must not silence an address for days. */
const retryAfterMaxMs = 3_600_000;

/** The part of an error that has the pause which the server has asked for, in seconds or as a date. */
export function toRetryAfter({ retryAfter = '' }: HttpAnswer, wallMs: number): { readonly details?: unknown } {
  const pauseMs = /^\d+$/.test(retryAfter) ? Number(retryAfter) * 1000 : (textToTime(retryAfter) ?? 0) - wallMs;
  return pauseMs > 0 ? { details: { retryAfterMs: Math.min(pauseMs, retryAfterMaxMs) } } : {};
}

/** That pause, or 0. */
export function readRetryAfterMs(error: unknown): number {
  const pauseMs = readField(readField(error, 'details'), 'retryAfterMs');
  return typeof pauseMs === 'number' ? pauseMs : 0;
}

/** The addresses for which a mail server has answered "try later", while it took the mail for others. */
export function readDeferred(error: unknown): readonly string[] | undefined {
  const deferred = readField(readField(error, 'details'), 'deferred');
  return Array.isArray(deferred) && deferred.length > 0 ? deferred.map(String) : undefined;
}
