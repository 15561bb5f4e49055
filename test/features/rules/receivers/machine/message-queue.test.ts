import assert from 'node:assert/strict';
import type { Alarm } from '../../../../../src/features/rules/api/rule-state.ts';
import { MessageQueue, type QueuedMessage } from '../../../../../src/features/rules/receivers/machine/message-queue.ts';

const sent = { kind: 'sent', pauseMs: 0 } as const;

function messageOf(atMs: number, active: boolean, more: Partial<QueuedMessage> = {}): QueuedMessage {
  const about = { id: 'i', rule: 'r', key: 'k', seen: false, severity: 'info', raisedMs: 1, value: null } as const;
  const alarm: Alarm = { ...about, change: active ? 'raised' : 'cleared', active, atMs };
  return { place: 'r k', line: '', group: '', share: 1, atMs, alarm, ...more };
}

function start(...messages: readonly QueuedMessage[]) {
  const records = new Map<string, QueuedMessage>();
  const queue = new MessageQueue((key, message) => {
    if (message) records.set(key, message);
    else records.delete(key);
  });
  for (const message of messages) queue.add({ message, waitMs: 0 }, 0);
  return { queue, records, take: (nowMs = 0) => queue.takeDue(nowMs).batches };
}

describe('a message queue', () => {
  it('sends nothing for changes that a new owner repeats, and removes a cleared alarm later', () => {
    const changes = [messageOf(1, true), messageOf(2, false)];
    const { queue, records, take } = start(...changes);
    queue.finish(take()[0] ?? assert.fail(), sent, 0, 0);
    for (const message of changes) queue.add({ message, waitMs: 0 }, 0);
    assert.deepEqual([take(), records.size], [[], 1]);
    assert.deepEqual([take(600_000), records.size], [[], 0]);
  });

  it('resends a message of a step if an older in-flight message may have arrived after it', () => {
    const { queue, take } = start(messageOf(1, true));
    const [older = assert.fail()] = take();
    queue.add({ message: messageOf(2, false, { outcome: { state: 'sent', failures: 0 } }), waitMs: 0 }, 0);
    assert.deepEqual(take(), []);
    queue.finish(older, sent, 0, 0);
    assert.equal(take()[0]?.messages[0]?.atMs, 2);
  });

  for (const [result, count] of [
    [sent, 0],
    [{ kind: 'failed', error: 'away' }, 2],
  ] as const) {
    it(`counts ${count} earlier alarms if the message about them ends as ${result.kind}`, () => {
      const { alarm = assert.fail() } = messageOf(1, false);
      const endOf = (atMs: number): QueuedMessage => messageOf(atMs, false, { alarm: { ...alarm, id: `${atMs}` } });
      const { queue, take } = start(endOf(1), endOf(2));
      const [first = assert.fail()] = take();
      queue.add({ message: endOf(3), waitMs: 0 }, 0);
      queue.finish(first, result, 0, 0);
      assert.equal(take(5000)[0]?.messages[0]?.earlierCount, count);
    });
  }

  it('fills a batch with the most urgent messages', () => {
    const textOf = (place: string, more: Partial<QueuedMessage> = {}): QueuedMessage =>
      messageOf(1, true, { place, content: { text: place }, ...more });
    const { queue } = start(textOf('a'), textOf('b'), textOf('smoke', { alarm: undefined, severity: 'critical' }));
    assert.deepEqual(
      queue.takeDue(0, 2).batches[0]?.messages.map(({ place }) => place),
      ['a', 'smoke'],
    );
  });

  it('retries only the addresses that are still deferred, also on a new owner, for a day', () => {
    const first = start(messageOf(1, true));
    first.queue.finish(first.take()[0] ?? assert.fail(), { ...sent, deferred: ['a', 'b'] }, 0, 0);
    const { queue, take } = start();
    for (const record of first.records.values()) queue.restore(record, 0);
    queue.finish(take(5000)[0] ?? assert.fail(), { ...sent, deferred: ['b'] }, 5000, 5000);
    const [last = assert.fail()] = take(10_000);
    assert.deepEqual(
      last.messages.map(({ to }) => to),
      [['b']],
    );
    assert.equal(queue.finish(last, { kind: 'failed', error: '450' }, 10_000, 86_400_000).expired.length, 1);
  });

  for (const [result, times] of [
    [{ kind: 'sent', pauseMs: 60_000 }, [1000, 61_000, 62_000]],
    [{ kind: 'failed', error: 'busy', retryAfterMs: 60_000 }, [60_000]],
  ] as const) {
    it(`limits the batches of a flapping critical alarm that end as ${result.kind}`, () => {
      const { queue, take } = start(messageOf(1, true));
      queue.finish(take()[0] ?? assert.fail(), result, 0, 0);
      const taken: number[] = [];
      for (let nowMs = 1000; nowMs < 100_000; nowMs += 1000) {
        for (const { alarm = assert.fail(), ...rest } of [messageOf(nowMs, true), messageOf(nowMs + 1, false)]) {
          queue.add({ message: { ...rest, alarm: { ...alarm, severity: 'critical' } }, waitMs: 0 }, nowMs);
        }
        for (const batch of take(nowMs)) {
          taken.push(nowMs);
          queue.finish(batch, result, nowMs, nowMs);
        }
      }
      assert.deepEqual(taken, times);
    });
  }

  it('drops an old message only when an attempt fails', () => {
    const { queue, take } = start(messageOf(1, true, { untilMs: 100 }));
    const failAt = (nowMs: number, wallMs: number): number =>
      queue.finish(take(nowMs)[0] ?? assert.fail(), { kind: 'failed', error: 'away' }, nowMs, wallMs).expired.length;
    assert.deepEqual([failAt(0, 99), failAt(5000, 100), take(200_000)], [0, 1, []]);
    assert.deepEqual(queue.findDeliveries({ rule: 'r', key: 'k', id: 'i' }), [
      { state: 'failed', change: 'raised', failures: 2, error: 'away' },
    ]);
  });

  it('keeps a queued message when its alarm clears, and removes it once it is sent', () => {
    const { queue, records, take } = start(messageOf(1, true, { line: 'notify' }));
    queue.dropContradicted(messageOf(2, false).alarm ?? assert.fail(), true, 0);
    queue.finish(take()[0] ?? assert.fail(), sent, 0, 0);
    assert.equal(records.size, 0);
  });

  it('does not let a failing address block the others', () => {
    const { queue, take } = start(messageOf(1, true));
    queue.finish(take()[0] ?? assert.fail(), { kind: 'failed', error: 'away' }, 0, 0);
    queue.add({ message: messageOf(1, true, { place: 'r m', group: 'other' }), waitMs: 0 }, 0);
    assert.deepEqual(
      take().map(({ group }) => group),
      ['other'],
    );
  });
});
