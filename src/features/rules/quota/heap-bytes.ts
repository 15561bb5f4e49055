import { toHeapBytes } from '../../../base/heap-bytes.ts';
import type { RuleMessage } from '../api.ts';

/**
 * Fixed overhead of a message: the object, its headers and captures, and the queue entries and promises that refer to
 * it.
 */
const messageBytes = 400;

/**
 * Conservative estimate of the heap that a queued message uses. It counts objects, because `{}` is 2 bytes of JSON but
 * 64 bytes of heap.
 */
export function messageToHeapBytes({ topic, value, headers, variables = {}, facts, output }: RuleMessage): number {
  let bytes = messageBytes + 2 * topic.length + toHeapBytes(headers) + toHeapBytes(value);
  // `facts` holds the device attributes that the rule reads.
  if (facts !== undefined) bytes += toHeapBytes(facts);
  // Steps add variables, so the size of the whole map cannot be cached.
  for (const one of Object.values(variables)) bytes += 16 + toHeapBytes(one);
  return output === value ? bytes : bytes + toHeapBytes(output);
}
