import type { ServedStreams } from '../sinks/api.js';
import { AppendLine } from './append-line.js';
import type { NodeStreamParts } from './stream-context.js';

/** Appends the events that wait for their acknowledgement on this node. They become the same records as recorded ones, and have an id. */
export function createKeptAppends(parts: NodeStreamParts): ServedStreams['append'] {
  const lines = new Map<string, AppendLine>();
  return (stream, { topic, value, headers, source, id }, isOnBeat) => {
    const line = lines.get(stream) ?? new AppendLine(stream, parts);
    lines.set(stream, line);
    const head = { source, headers, id, key: undefined, edge: parts.edge, missed: undefined };
    return line.append({ topic, head, value: parts.codec.encode(value) }, isOnBeat);
  };
}
