import assert from 'node:assert/strict';
import { matchesPattern, topicToSegments } from '../../../../src/base/topic.ts';
import { toOutboxTopics } from '../../../../src/features/edge/outbox/outbox-topics.ts';

describe('the topics of an outbox', () => {
  it('are the reports and events that the account may publish, and nothing else', () => {
    const messages = ['a/1', 'a/2', 'b/1'].flatMap((device) =>
      ['property/report', 'event/x', 'event/y'].map((end) => `/device/${device}/message/${end}`),
    );
    const others = ['/device/a/1/online', '/device/a/1/message/event/x/y', '/news/a'];
    const patterns = ['/**', '/device/a/**', '/*/a,b/{id}/**/report', '/**/1/**/x', '/device/*/*/online', '/news/*'];
    const matches = (pattern: string, topic: string): boolean => matchesPattern(pattern, topicToSegments(topic));
    for (const pattern of patterns) {
      const topics = toOutboxTopics([pattern]);
      assert.deepEqual(
        [...messages, ...others].filter((topic) => topics.some((one) => matches(one, topic))),
        messages.filter((topic) => matches(pattern, topic)),
        pattern,
      );
    }
  });
});
