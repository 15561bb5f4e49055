import { methodOptions } from '../../../config/method-options.ts';
import { type AppendOptions, appendOptions, checkAppendOptions, checkWritable } from '../append-options.ts';
import { checkStreamName } from '../definition.ts';

const { topic, key, id, headers } = appendOptions.shape;

/** The options of an append that happens later, when nobody waits for its result. */
export const deferredAppendOptions = methodOptions({ topic, key, id, headers });

/**
 * Throws what `append` would for this stream name and these options, for a caller that appends later. It cannot know
 * whether the stream exists, or has partitions.
 */
export function checkAppend(stream: string, options: AppendOptions): void {
  checkStreamName('the name of a stream', stream);
  checkWritable(stream);
  checkAppendOptions(options);
}
