import { ClusterError } from '../../base/errors.ts';
import { headersBytesMax, headersMax } from '../../base/limits.ts';
import { checkInteger, checkObject, checkOptionNames, optionError } from '../../base/option-checks.ts';
import { isWellFormed, utf8Length } from '../../base/text.ts';
import { findTopicError } from '../../base/topic.ts';
import { recordNameBytesMax } from './machine/record-head.ts';
import type { AppendOptions } from './api.ts';

const optionNames: ReadonlySet<string> = new Set<keyof AppendOptions>(['topic', 'id', 'expect', 'headers', 'key']);

/**
 * Rejects options with which a record could be stored but not read back. Throws `invalid-options` or `invalid-topic`.
 */
export function checkAppendOptions(options: AppendOptions): void {
  checkOptionNames(options, optionNames, 'append');
  const { topic, id, key, expect, headers } = options;
  if (topic !== undefined) checkTopic(topic);
  if (id !== undefined) checkText('id', id, recordNameBytesMax);
  if (key !== undefined) checkText('key', key, recordNameBytesMax);
  if (expect !== undefined) checkInteger('expect', expect, 0, Number.MAX_SAFE_INTEGER);
  if (headers === undefined) return;
  checkObject('headers', 'give an object of strings', headers);
  const entries = Object.entries(headers);
  if (entries.length > headersMax) throw optionError('headers', `give at most ${headersMax}`, entries.length);
  for (const text of entries.flat()) checkText('headers', text, headersBytesMax);
}

function checkTopic(topic: unknown): void {
  if (typeof topic !== 'string') throw optionError('topic', 'give a string, such as /orders/new', topic);
  const why = findTopicError(topic);
  if (why !== undefined) {
    throw new ClusterError('invalid-topic', `topic ${JSON.stringify(topic.slice(0, 120))}: ${why}`);
  }
}

function checkText(option: string, text: unknown, bytesMax: number): void {
  if (typeof text === 'string' && utf8Length(text) <= bytesMax && isWellFormed(text)) return;
  throw optionError(option, `give a string of at most ${bytesMax} bytes`, text);
}
