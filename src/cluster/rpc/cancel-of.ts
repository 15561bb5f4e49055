import type { CallContext } from './service-types.js';
import { CancelSource, type CancelToken } from '../../base/cancel.js';

/** The end of a call, for a call or request that its handler makes. */
export function cancelOf({ signal }: Pick<CallContext, 'signal'>): CancelToken {
  const source = new CancelSource();
  if (signal.aborted) source.cancel(signal.reason);
  else signal.addEventListener('abort', () => source.cancel(signal.reason), { once: true });
  return source;
}
