import { ClusterError, withoutCode } from '../../base/errors.js';
import type { WeakPoint } from '../../host/concerns.js';

/** The result of one check of `scalebus doctor`. */
export interface Finding {
  readonly check: string;
  readonly result: 'ok' | 'warning' | 'failed';
  /** What was seen. */
  readonly text: string;
  /** What to do. */
  readonly advice?: string;
}

/** `ok`, or a warning with the advice. */
export function warnUnless(isGood: boolean, check: string, text: string, advice: string): Finding {
  return isGood ? { check, result: 'ok', text } : { check, result: 'warning', text, advice };
}

/** A single point of failure has the level of a warning, because the node works. */
export function weakPointToFinding({ subject, message, remedy }: WeakPoint): Finding {
  return { check: subject, result: 'warning', text: message, advice: remedy };
}

/** A check that ended with an error. */
export function failure(check: string, error: unknown, advice: string): Finding {
  return { check, result: 'failed', text: withoutCode(ClusterError.from(error, 'internal').message), advice };
}
