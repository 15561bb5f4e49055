import { type AppendOptions, checkAppendOptions, checkWritable } from '../append-options.ts';
import { checkStreamName } from '../definition.ts';

/**
 * Throws what `append` would for this stream name and these options, for a caller that appends later. It cannot know
 * whether the stream exists, or has partitions.
 */
export function checkAppend(stream: string, options: AppendOptions): void {
  checkStreamName('the name of a stream', stream);
  checkWritable(stream);
  checkAppendOptions(options);
}
