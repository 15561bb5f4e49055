import type { ClientInterceptor, OutgoingCall } from '../service-types.ts';
import { ClusterError, type ErrorCode, isErrorCode } from '../../../base/errors.ts';
import type { Given } from '../../../config/field.ts';
import { callback, code, having, list } from '../../../config/kinds.ts';
import { methodOptions } from '../../../config/method-options.ts';
import { createMethodFilter, selectionFields } from './method-filter.ts';

const fallbackOptions = methodOptions({
  ...selectionFields,
  /** Returns the result for a failed call, or a promise of it. If it throws, the call fails with that error. */
  answer: having(callback<(error: ClusterError, call: OutgoingCall) => unknown>(), { required: true }),
  /** The errors that get a fallback. @defaultValue those that say that the service is missing, overloaded or too slow */
  codes: list(
    code<ErrorCode>("an error code, such as 'unavailable'", (one) => typeof one === 'string' && isErrorCode(one)),
  ),
});

/** Options of `fallbackCalls`. */
export interface FallbackCallsOptions extends Given<typeof fallbackOptions> {}

/**
 * A client interceptor that returns a fallback result when a call has failed after all retries. Throws
 * `invalid-options`.
 */
export function fallbackCalls(options: FallbackCallsOptions): ClientInterceptor {
  const { methods, answer, codes = outageCodes } = fallbackOptions.read('fallbackCalls', options);
  const isSelected = createMethodFilter(methods);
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

const outageCodes: readonly ErrorCode[] = [
  'no-responders',
  'unavailable',
  'overloaded',
  'not-executed',
  'link-lost',
  'deadline-exceeded',
];
