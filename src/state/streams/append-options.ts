import { ClusterError } from '../../base/errors.ts';
import { headersBytesMax, headersMax } from '../../base/limits.ts';
import { isWellFormed, utf8Length } from '../../base/text.ts';
import { findTopicError } from '../../base/topic.ts';
import { isRecord } from '../../config/field-errors.ts';
import type { Given, Resolved } from '../../config/field.ts';
import { code, count } from '../../config/kinds.ts';
import { methodOptions, signal } from '../../config/method-options.ts';
import { recordNameBytesMax } from './machine/record-head.ts';

// These limits reject options with which a record could be stored but not read back.
const recordName = code<string>(`a string of at most ${recordNameBytesMax} bytes`, isRecordName);

const publishAtShape = {
  /** String headers that are sent with the value. */
  headers: code<Readonly<Record<string, string>>>(
    `an object of at most ${headersMax} strings, each of at most ${headersBytesMax} bytes`,
    areHeaders,
  ),
  /** Ends the wait with `cancelled`. Unless it was aborted before the call, the value may still be stored. */
  signal: signal(),
};

/** The options of `streams.publishAt`. */
export const publishAtOptions = methodOptions(publishAtShape);

/** Options of `publishAt`. */
export interface LaterOptions extends Given<typeof publishAtOptions> {}

export const appendOptions = methodOptions({
  /** The topic of the record, which readers see and can select by. @defaultValue `/stream/` and the stream's name */
  topic: code<string>('a string, such as /orders/new', (value) => typeof value === 'string'),
  /**
   * An id for deduplication. If the stream has stored this id before, it stores nothing and returns the original
   * receipt.
   */
  id: recordName,
  /**
   * Rejects with `conflict` if the topic has a record after this sequence: two writers cannot overwrite each other
   * unseen. 0: the topic must have no record.
   */
  expect: count({ min: 0 }),
  /**
   * Events with the same key are consumed in order, and share a partition. In a stream with partitions it cannot be
   * combined with `expect`.
   * @defaultValue the topic
   */
  key: recordName,
  ...publishAtShape,
});

/** Options of `append`. */
export interface AppendOptions extends Given<typeof appendOptions> {}

/** The checked options of `append`. */
export type CheckedAppendOptions = Resolved<typeof appendOptions>;

/** Throws `invalid-options` or `invalid-topic`. */
export function checkAppendOptions(options: AppendOptions | undefined): CheckedAppendOptions {
  const checked = appendOptions.isResolved(options) ? options : appendOptions.read('append', options);
  const { topic } = checked;
  const why = topic === undefined ? undefined : findTopicError(topic);
  if (why === undefined) return checked;
  throw new ClusterError('invalid-topic', `topic ${JSON.stringify(topic?.slice(0, 120))}: ${why}`);
}

/** Throws `invalid-options` for the journal of a job, which only the jobs feature writes. */
export function checkWritable(stream: string): void {
  if (!stream.startsWith('scalebus-job.')) return;
  throw new ClusterError('invalid-options', `only its job writes to stream ${stream}: start a run instead`);
}

function isRecordName(value: unknown): boolean {
  return isStorable(value, recordNameBytesMax);
}

function areHeaders(headers: unknown): boolean {
  if (!isRecord(headers) || Symbol.iterator in headers) return false;
  const names = Object.keys(headers);
  const isValid = (name: string): boolean =>
    isStorable(name, headersBytesMax) && isStorable(Reflect.get(headers, name), headersBytesMax);
  return names.length <= headersMax && names.every(isValid);
}

function isStorable(text: unknown, bytesMax: number): boolean {
  if (typeof text !== 'string') return false;
  // A UTF-16 code unit takes at most three bytes, so a short string needs no count.
  return (text.length * 3 <= bytesMax || utf8Length(text) <= bytesMax) && isWellFormed(text);
}
