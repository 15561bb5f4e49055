import { base64ToBytes, bytesToBase64 } from '../../../base/base64.ts';
import { ClusterError } from '../../../base/errors.ts';
import { bytesToText, textToBytes } from '../../../base/text.ts';
import { readingLimits } from '../intake/reading-limits.ts';
import type { TimeRange } from './query-fields.ts';

/**
 * The position at which the next page of a history query begins. Pages list either points (readings, by device and then
 * by time) or timeline entries (by time). The position includes the resolved range, because a relative time such as
 * `2h` moves between two pages.
 */
export interface PagePosition extends TimeRange {
  /** The time of the last item of the previous page. */
  readonly timeMs: number;
  /** For points, the last device. For entries, the number of entries at `timeMs` that were already returned. */
  readonly mark: string | number;
}

/** Encodes a position as a URL-safe token. The token grants no permission: each page authorizes the caller again. */
export function positionToToken({ fromMs, toMs, timeMs, mark }: PagePosition): string {
  const base64 = bytesToBase64(textToBytes(JSON.stringify([fromMs, toMs, timeMs, mark])));
  return base64.replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');
}

/** Decodes a token of `positionToToken`. Returns `undefined` for the first page. Throws `invalid-options`. */
export function readToken(token: string | undefined, markType: 'string' | 'number'): PagePosition | undefined {
  if (token === undefined || token === '') return undefined;
  const message = 'after: give the value next of the page before';
  let parts: unknown;
  try {
    const base64 = token.replaceAll('-', '+').replaceAll('_', '/');
    parts = JSON.parse(bytesToText(base64ToBytes(base64.padEnd(Math.ceil(base64.length / 4) * 4, '='))));
  } catch (cause) {
    throw new ClusterError('invalid-options', message, { cause });
  }
  const [fromMs, toMs, timeMs, mark]: readonly unknown[] = Array.isArray(parts) ? parts : [];
  const isMark = (typeof mark === 'string' || isWhole(mark)) && typeof mark === markType;
  if (isWhole(fromMs) && isWhole(toMs) && isWhole(timeMs) && isMark && fromMs <= timeMs && timeMs < toMs) {
    return { fromMs, toMs, timeMs, mark };
  }
  throw new ClusterError('invalid-options', message);
}

function isWhole(value: unknown): value is number {
  return Number.isSafeInteger(value) && Number(value) >= 0 && Number(value) <= readingLimits.timeMsMax;
}
