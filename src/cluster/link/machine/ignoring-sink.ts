import type { StreamSink } from '../api.js';

/** Ignores everything: for streams that were refused, or whose answers are not needed. */
export const ignoringSink: StreamSink = {
  onNext: () => undefined,
  onComplete: () => undefined,
  onFail: () => undefined,
  onCredit: () => undefined,
  onCancel: () => undefined,
};
