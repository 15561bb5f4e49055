import type { ClientInterceptor, OutgoingCall } from '../service-types.ts';
import { ClusterError, type ErrorCode, isErrorCode } from '../../../base/errors.ts';
import { checkFunction, checkOptionNames, optionError } from '../../../base/option-checks.ts';
import { createMethodFilter, type MethodSelection } from './method-filter.ts';

/** Options of `fallbackCalls`. */
export interface FallbackCallsOptions extends MethodSelection {
  /** Returns the result for a failed call, or a promise of it. If it throws, the call fails with that error. */
  readonly answer: (error: ClusterError, call: OutgoingCall) => unknown;
  /** The errors that get a fallback. @defaultValue those that say that the service is missing, overloaded or too slow */
  readonly codes?: readonly ErrorCode[];
}

/**
 * A client interceptor that returns a fallback result when a call has failed after all retries. Throws
 * `invalid-options`.
 */
export function fallbackCalls(options: FallbackCallsOptions): ClientInterceptor {
  checkOptionNames(options, optionNames, 'fallbackCalls');
  const { methods, answer, codes = outageCodes } = options;
  const isSelected = createMethodFilter(methods);
  checkFunction('answer', answer);
  if (!Array.isArray(codes) || !codes.every(isErrorCode)) {
    throw optionError('codes', "give a list of error codes, such as ['unavailable']", codes);
  }
  const callOrFallBack: ClientInterceptor = async (call, next) => {
    try {
      return await next(call);
    } catch (error) {
      if (error instanceof ClusterError && codes.includes(error.code)) return answer(error, call);
      throw error;
    }
  };
  return (call, next) => (call.kind === 'call' && isSelected(call) ? callOrFallBack(call, next) : next(call));
}

const optionNames = new Set<keyof FallbackCallsOptions>(['methods', 'answer', 'codes']);
const outageCodes: readonly ErrorCode[] = [
  'no-responders',
  'unavailable',
  'overloaded',
  'not-executed',
  'link-lost',
  'deadline-exceeded',
];
