import { ClusterError, withoutCode } from '../../base/errors.ts';
import type { WeakPoint } from '../node-health.ts';

/** The result of one check of `scalebus doctor`. */
export interface Finding {
  readonly check: string;
  readonly result: 'ok' | 'warning' | 'failed';
  /** The observation. */
  readonly text: string;
  /** The suggested fix. */
  readonly advice?: string;
}

/** Creates a finding that is `ok` if `isGood`, and otherwise a warning with the advice. */
export function warnUnless(isGood: boolean, check: string, text: string, advice: string): Finding {
  return isGood ? { check, result: 'ok', text } : { check, result: 'warning', text, advice };
}

/** Converts a single point of failure to a finding. It is only a warning, because the node works. */
export function weakPointToFinding({ subject, message, remedy }: WeakPoint): Finding {
  return { check: subject, result: 'warning', text: message, advice: remedy };
}

/** Creates the finding of a check that ended with an error. */
export function failure(check: string, error: unknown, advice: string): Finding {
  return { check, result: 'failed', text: withoutCode(ClusterError.from(error, 'internal').message), advice };
}
