/** For nodes up to release 23bcc59, which are recognized by the lack of this tag. */

/** A service that every node has. Its tag says that the release of the node knows the history, whether it keeps one or not. */
export const historyTag = { service: 'scalebus.stream-access', name: 'knows-history' } as const;
