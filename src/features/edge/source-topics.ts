import { ClusterError } from '../../base/errors.ts';
import { matchesPattern, topicToSegments } from '../../base/topic.ts';
import { hasRecords, RecordCursor } from '../../io/storage/machine/record-cursor.ts';
import type { StreamSource } from '../../state/streams/api.ts';
import type { Transfer } from '../../state/streams/api/engine.ts';

const cachedTopicsMax = 10_000;

/**
 * On a hub, checks that an edge sends only the topics that the stream `target` collects. `sources` are the entries of
 * that stream's definition that select the edge. Throws `unauthorized` if a record matches none of them, and
 * `invalid-value` for a malformed batch.
 *
 * Nothing is stored in that case. An edge with an outdated plan (the hub's list of the streams and topics to send)
 * therefore loses nothing: it resends according to the new plan.
 */
export function checkSourceTopics({ batches }: Transfer, target: string, sources: readonly StreamSource[]): void {
  if (sources.some(({ topics }) => topics === undefined)) return;
  const patterns = sources.flatMap(({ topics = [] }) => topics);
  const matchedTopics = new Set<string>();
  const cursor = new RecordCursor();
  for (const batch of batches) {
    if (batch.kind === 'gap') continue;
    if (!hasRecords(batch.body, batch.count)) {
      throw new ClusterError('invalid-value', 'a batch of an edge is malformed');
    }
    cursor.open(batch);
    while (cursor.move()) {
      const { topic } = cursor;
      // A record without a topic marks a gap.
      if (topic === '' || matchedTopics.has(topic)) continue;
      const segments = topicToSegments(topic);
      if (!patterns.some((pattern) => matchesPattern(pattern, segments))) {
        throw new ClusterError(
          'unauthorized',
          `stream ${target} does not collect ${topic.slice(0, 200)} from this edge`,
        );
      }
      if (matchedTopics.size >= cachedTopicsMax) matchedTopics.clear();
      matchedTopics.add(topic);
    }
  }
}
