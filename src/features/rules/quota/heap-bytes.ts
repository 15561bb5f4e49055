import { toHeapBytes } from '../../../base/heap-bytes.js';
import type { RuleMessage } from '../api.js';

/** The message itself, its headers and captures, and the entries of the queues and promises that hold it. */
const messageBytes = 400;

/** At least the heap that a message takes while it waits. It counts objects, because `{}` is 2 bytes of JSON and 64 of the heap. */
export function messageToHeapBytes({ topic, value, headers, variables = {}, facts, output }: RuleMessage): number {
  let bytes = messageBytes + 2 * topic.length + toHeapBytes(headers) + toHeapBytes(value);
  if (facts !== undefined) bytes += toHeapBytes(facts);
  // Steps add variables, so the size of the whole map cannot be remembered.
  for (const one of Object.values(variables)) bytes += 16 + toHeapBytes(one);
  return output === value ? bytes : bytes + toHeapBytes(output);
}
