import assert from 'node:assert/strict';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { type Clock, toMonotonicMs } from '../../../src/base/clock.ts';
import { EmitQueue } from '../../../src/clients/nestjs/emit-queue.ts';

describe('the queue of events in a NestJS client', () => {
  /** Eight events of this size may be unconfirmed. */
  const size = 262_144;
  const timers = new Set<{ readonly at: number; readonly fire: () => void }>();
  let nowMs = 0;
  const clock: Clock = {
    wallMs: () => assert.fail('not used'),
    afterTurn: () => assert.fail('not used'),
    now: () => toMonotonicMs(nowMs),
    setTimer(at, fire) {
      const timer = { at, fire };
      timers.add(timer);
      return () => void timers.delete(timer);
    },
  };
  let queue: EmitQueue;
  /** The topics of the events, in the order of sending. Each topic is one letter. */
  let sent: string;
  let errors: unknown[];
  let unconfirmed: { readonly topic: string; readonly settle: (error?: Error) => void }[];

  beforeEach(() => {
    timers.clear();
    queue = new EmitQueue(() => clock);
    [sent, errors, unconfirmed] = ['', [], []];
  });

  function emit(topics: string): void {
    for (const topic of topics) {
      const send = (): Promise<void> =>
        new Promise((resolve, reject) => {
          sent += topic;
          unconfirmed.push({ topic, settle: (error) => (error === undefined ? resolve() : reject(error)) });
        });
      queue.run(topic, size, send).catch((error: unknown) => errors.push(error));
    }
  }

  /** Confirms the unconfirmed events of the topics, or lets them fail. */
  async function settle(topics: string, error?: Error): Promise<void> {
    const events = unconfirmed.filter(({ topic }) => topics.includes(topic));
    unconfirmed = unconfirmed.filter((event) => !events.includes(event));
    for (const event of events) event.settle(error);
    await nextTurn();
  }

  async function confirmAll(topics: string): Promise<void> {
    while (unconfirmed.some(({ topic }) => topics.includes(topic))) await settle(topics);
  }

  function pass(durationMs: number, stepMs = 50): void {
    for (const endMs = nowMs + durationMs; nowMs < endMs;) {
      nowMs += stepMs;
      for (const timer of timers) if (timer.at <= nowMs && timers.delete(timer)) timer.fire();
    }
  }

  it('keeps the order while confirmations arrive, however long the burst takes', async () => {
    const burst = `${'a'.repeat(40)}b`;
    emit(burst);
    while (unconfirmed.length > 0) {
      pass(700);
      await settle('ab');
    }
    assert.equal(sent, burst);
    assert.deepEqual([timers.size, queue.drained], [0, undefined]);
  });

  it('lets events overtake a topic that has had no confirmation for a second, also after its events fail', async () => {
    emit(`${'a'.repeat(30)}b`);
    pass(950);
    assert.equal(sent, 'aaaaaaaa');
    pass(50);
    assert.equal(sent, 'aaaaaaaab');
    await settle('b');
    await settle('a', new Error('deadline'));
    pass(250);
    emit('c');
    assert.equal(sent, 'aaaaaaaabaaaaaaaac');
  });

  it('does not count the time in which its own process is blocked', () => {
    emit(`${'a'.repeat(10)}b`);
    pass(3000, 3000);
    assert.equal(sent, 'aaaaaaaa');
  });

  it('keeps the order if a topic is stuck but there is room for its events', async () => {
    const burst = `b${'a'.repeat(40)}baaaaaaaaaab`;
    emit(burst);
    while (sent.length < burst.length) {
      pass(500);
      await settle('a');
    }
    assert.equal(sent, burst);
  });

  it('restores the order of topics that recover, while another one stays stuck', async () => {
    emit('abh'.repeat(20));
    pass(1000);
    await settle('ab');
    pass(250);
    emit('c');
    await confirmAll('abc');
    assert.equal(sent.replaceAll('h', ''), `${'ab'.repeat(20)}c`);
  });

  it('lets an event overtake several stuck bursts, which together stay within the send window', () => {
    emit(`${'a'.repeat(20)}${'b'.repeat(20)}${'c'.repeat(20)}d`);
    pass(3000);
    assert.equal(sent, 'aaaaaaaabbbbccd');
  });

  it('rejects the events of a stuck topic when too many wait, and still queues those of others', async () => {
    emit('a'.repeat(8 + 256));
    pass(1000);
    emit(`a${'b'.repeat(20)}`);
    await confirmAll('b');
    assert.equal(sent, `aaaaaaaa${'b'.repeat(20)}`);
    assert.equal(errors.length, 1);
    assert.match(String(errors[0]), /256 events wait to be sent/);
  });
});
