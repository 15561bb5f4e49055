/**
 * Size of a subscription's queue that absorbs a burst such as a batch import. NestJS runs even a synchronous method
 * asynchronously if it has enhancers or belongs to a microservice, so its events queue. The queue stays bounded, because
 * the method may also be slow, and its events must not fill the heap.
 */
export const burstQueueMax = 100_000;
