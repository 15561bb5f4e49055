import type { StreamSink } from '../api.ts';

/**
 * A stream listener that ignores every event, for RSocket streams that were rejected or whose responses are not needed.
 */
export const ignoringSink: StreamSink = {
  onNext: () => undefined,
  onComplete: () => undefined,
  onFail: () => undefined,
  onCredit: () => undefined,
  onCancel: () => undefined,
};
