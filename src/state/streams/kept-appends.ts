import type { BacklogStreams, ServedStreams } from '../sinks/api.js';
import { AppendQueue } from './append-queue.js';
import type { NodeStreamParts } from './stream-context.js';

/** Appends the events that wait for their acknowledgement on this node. They become the same records as recorded ones, and have an id. */
export function createKeptAppends(parts: NodeStreamParts): ServedStreams['append'] & BacklogStreams['append'] {
  const queues = new Map<string, AppendQueue>();
  return (stream, { topic, value, headers, source, id }, isOnBeat, key?: string) => {
    const queue = queues.get(stream) ?? new AppendQueue(stream, parts);
    queues.set(stream, queue);
    const head = { source, headers, id, key, edge: parts.edge, missed: undefined };
    return queue.append({ topic, head, value: parts.codec.encode(value) }, isOnBeat);
  };
}
