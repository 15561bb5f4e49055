/** The default size of the queue of a bridge. */
export const defaultQueueSize = '1GiB';
