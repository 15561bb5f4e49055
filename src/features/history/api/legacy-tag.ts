/** Compatibility with nodes up to release 23bcc59, which are recognized by not having this tag. */

/**
 * A tag on a service that every node has. It means that the node's release supports the history, whether or not the
 * node stores one.
 */
export const historyTag = { service: 'scalebus.stream-access', name: 'knows-history' } as const;
