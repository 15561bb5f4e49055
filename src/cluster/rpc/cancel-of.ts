import type { CallContext } from './service-types.ts';
import { CancelSource, type CancelToken } from '../../base/cancel.ts';

/** Converts the signal of a served call to a `CancelToken`, for the calls and requests that its handler makes. */
export function cancelOf({ signal }: Pick<CallContext, 'signal'>): CancelToken {
  const source = new CancelSource();
  if (signal.aborted) source.cancel(signal.reason);
  else signal.addEventListener('abort', () => source.cancel(signal.reason), { once: true });
  return source;
}
