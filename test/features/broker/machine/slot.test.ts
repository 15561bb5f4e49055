import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import * as fc from 'fast-check';
import { toMonotonicMs } from '../../../../src/base/clock.ts';
import { bytesToText } from '../../../../src/base/text.ts';
import { RemoteSession } from '../../../../src/features/broker/machine/remote-session.ts';
import type { BrokerSlot } from '../../../../src/features/broker/machine/slot/broker-slot.ts';
import type { Command } from '../../../../src/features/broker/machine/slot/commands.ts';
import { cover, coveringFiltersMax } from '../../../../src/features/broker/machine/slot/covering-filters.ts';
import { decode, encode } from '../../../../src/features/broker/machine/slot/layout.ts';
import { requestLayout } from '../../../../src/features/broker/machine/slot/peer-wire.ts';
import { keyPrefixes, mergeRecords, recordLayouts } from '../../../../src/features/broker/machine/slot/records.ts';
import { changesToWrites } from '../../../../src/features/broker/machine/slot/slot-journal.ts';
import { filterToPrefix } from '../../../../src/features/broker/machine/slot/slot-retained.ts';
import { bytesToMessage } from '../../../../src/features/broker/machine/slot/stored-message.ts';
import { matchesFilter } from '../../../../src/io/mqtt/machine/topic-filter.ts';
import { apply, applyPart, createSlot, messageOf, sampleCommands, startMs, toRequest } from './slot-fixture.ts';

const level = fc.constantFrom('a', 'ab', 'b', '$s', '');
const topics = fc.array(level, { minLength: 1, maxLength: 4 }).map((levels) => levels.join('/') || 'a');
const filters = fc
  .tuple(
    fc.array(fc.oneof({ arbitrary: level, weight: 5 }, fc.constant('+')), { minLength: 1, maxLength: 4 }),
    fc.constantFrom('', '', '/#'),
  )
  .map(([levels, rest]) => levels.join('/') + rest || 'a');
const runs = { seed: 1, numRuns: 200 };

function retainedTopics(slot: BrokerSlot, filter: string): (string | undefined)[] {
  const page = slot.retained.read(filter, '');
  assert.ok(page.kind === 'page');
  return page.messages.map((bytes) => bytesToMessage(bytes, 0)?.topic);
}

describe('a slot of the MQTT broker', () => {
  describe('with the pending will of an earlier connection', () => {
    const [first] = sampleCommands;
    assert.ok(first?.kind === 'open');
    const will = { message: messageOf('will', 'gone', { publisher: 'me' }), delayMs: 0 };
    const open = (id: string, at: number): Command => ({ ...first, will, connection: { ...first.connection, id, at } });

    function findRecords(...commands: Command[]): (readonly [string, Uint8Array])[] {
      const slot = createSlot();
      apply(slot, 'source', commands);
      const changes = [...(slot.journal.take()?.changes ?? [])];
      return changes.flatMap(([key, value]) => (value === undefined ? [] : [[key, value] as const]));
    }

    it('disconnects a client that has not waited for it', () => {
      const merged = new Map([...findRecords(open('first', 1), open('second', 2)), ...findRecords(open('other', 3))]);
      const notices = createSlot(merged)
        .journal.take()
        ?.notices.map(({ notice }) => notice);
      assert.deepEqual(notices, [{ kind: 'disconnect', connection: 'other', why: 'lost' }]);
    });

    it('keeps a client that waits for it, and leaves no record of the wait', () => {
      const records = findRecords(open('first', 1), open('second', 2), open('third', 3));
      const { journal } = createSlot(records);
      const { notices, jobs } = journal.take() ?? assert.fail();
      assert.deepEqual([notices, jobs.length], [[], 2]);
      for (const job of jobs) journal.finishJob(job);
      const deleted = journal.take()?.changes;
      assert.deepEqual(
        records
          .map(([key]) => key)
          .filter((key) => !deleted?.has(key))
          .toSorted(),
        ['cme', 'psource', 't'],
      );
    });
  });

  it('reads records of format 1, and recognizes the commands that wrote them', () => {
    const stored = JSON.parse(readFileSync('test/fixtures/mqtt-slot-1.json', 'utf8')) as Record<string, string>;
    const slot = createSlot(Object.entries(stored).map(([key, hex]) => [key, Buffer.from(hex, 'hex')] as const));
    assert.equal(slot.journal.take()?.jobs.length, 1);
    apply(slot, 'source', sampleCommands);
    assert.equal(slot.journal.take(), undefined);
    const { session, record } = slot.clients.all.get('me') ?? assert.fail();
    const deliveries = Array.from(session?.deliveries() ?? [], ({ message, packetId }) => [
      bytesToText(message.payload),
      packetId,
      message.properties?.contentType,
    ]);
    assert.deepEqual(deliveries, [
      ['in flight', 1, 'text/plain'],
      ['queued', 0, undefined],
    ]);
    assert.deepEqual([record.account, session?.incomingIds(), session?.subscriptions.get('t/#')?.id], ['ann', [9], 7]);
    assert.deepEqual(retainedTopics(slot, '#'), ['r']);
  });

  it('reports the records and the queued messages that it cannot read', () => {
    const stored = JSON.parse(readFileSync('test/fixtures/mqtt-slot-1.json', 'utf8')) as Record<string, string>;
    const records = Object.entries(stored).map(
      ([key, hex]) => [key, Buffer.from(key.startsWith(keyPrefixes.message) ? 'ff' : hex, 'hex')] as const,
    );
    const told: string[] = [];
    createSlot([...records, [`${keyPrefixes.client}other`, Uint8Array.of(255)]], {}, (what, clientId) => {
      told.push(`${clientId}: ${what}`);
    });
    assert.deepEqual(told, [': the record "cother" of slot 0', 'me: a queued message', 'me: a queued message']);
  });

  it('leaves no record of a session that has ended', () => {
    const slot = createSlot();
    apply(slot, 'source', [...sampleCommands, { kind: 'kick', clientId: 'me', endsSession: true }]);
    const kept = [...(slot.journal.take()?.changes ?? [])].filter(([, value]) => value !== undefined);
    assert.deepEqual(kept.map(([key]) => key).toSorted(), ['jjob:1', 'jjob:2', 'psource', 'rr', 't']);
  });

  it('accepts the message of a job once, even if two nodes run the job', () => {
    const slot = createSlot();
    apply(slot, 'source', sampleCommands);
    for (const source of ['old owner', 'new owner']) {
      apply(slot, source, [{ kind: 'publish', message: messageOf('t', 'x'), job: { source: 'j', number: 1 } }]);
    }
    assert.equal(slot.clients.all.get('me')?.session?.queuedCount, 2);
  });

  it('numbers its packets, so that a connection waits after a gap and ignores duplicates', () => {
    const slot = createSlot();
    apply(
      slot,
      'source',
      sampleCommands.map((one) =>
        one.kind === 'open' ? { ...one, connection: { ...one.connection, receiveMax: 2 } } : one,
      ),
    );
    const [first, second] = slot.journal.take()?.notices.map(({ notice }) => notice) ?? [];
    const sent: number[] = [];
    const session = new RemoteSession('me', {
      acknowledge: () => undefined,
      mayRead: () => true,
      onDropped: (why) => assert.fail(why),
    });
    session.attach({
      receiveMax: 9,
      isFull: false,
      publish: ({ packetId }) => sent.push(packetId) > 0,
      release: () => assert.fail(),
    });
    for (const notice of [second, first, first, second, second]) {
      assert.ok(notice?.kind === 'send' && notice.message !== undefined);
      session.onSend(notice, bytesToMessage(notice.message, 0));
    }
    assert.deepEqual(sent, [1, 2]);
  });

  it('interrupts an expensive request, and continues when it is resent', () => {
    const slot = createSlot();
    apply(slot, 'source', sampleCommands);
    const large = { kind: 'publish', message: messageOf('t', 'x'.repeat(600_000)), job: undefined } as const;
    assert.deepEqual(
      [1, 2, 3].map(() => applyPart(slot, toRequest('other', [large, large, large])).length),
      [1, 2, 3],
    );
    assert.equal(slot.clients.all.get('me')?.session?.queuedCount, 4);
  });

  it('splits changes that are too large for one write, with deletions last', () => {
    const large = new Uint8Array(8_000_000);
    const writes = changesToWrites(
      new Map([
        ['d', undefined],
        ['j1', large],
        ['j2', large],
      ]),
    );
    assert.deepEqual(
      writes.map((write) => write.map(({ key }) => key)),
      [['j1'], ['j2', 'd']],
    );
  });

  it('refuses retained messages above its limit, until one has expired', () => {
    const slot = createSlot([], { retainedMax: 1 });
    slot.retained.set(messageOf('a', 'x', { expiresAt: toMonotonicMs(startMs + 1000) }), false);
    assert.equal(slot.retained.set(messageOf('b', 'x'), false), 0x97);
    slot.setTime(startMs + 1000);
    slot.sweep();
    assert.equal(slot.retained.set(messageOf('b', 'x'), false), 0);
  });

  it('keeps the later of two retained messages in a merge, and reports a conflicting payload', () => {
    const [early, same, late] = ['x', 'y', 'y'].map((payload, at) => ({
      value: encode(recordLayouts.retained, { at, message: messageOf('t', payload) }),
      writer: 'a',
    }));
    assert.ok(early && same && late);
    let dropped = 0;
    const count = (): number => (dropped += 1);
    assert.deepEqual([mergeRecords('rt', [same, late], count), dropped], [late.value, 0]);
    assert.deepEqual([mergeRecords('rt', [early, { ...late, isPartial: true }], count), dropped], [late.value, 1]);
  });

  it('finds exactly the retained messages that match a filter', async () => {
    await fc.assert(
      fc.property(fc.uniqueArray(topics, { minLength: 20, maxLength: 40 }), filters, (all, filter) => {
        const slot = createSlot();
        for (const topic of all) slot.retained.set(messageOf(topic, 'x'), false);
        const matching = all.filter((topic) => matchesFilter(filter, topic));
        assert.deepEqual(retainedTopics(slot, filter), matching.toSorted());
        assert.ok(matching.length === 0 || slot.retained.mayHave(filterToPrefix(filter)));
      }),
      runs,
    );
  });

  it('has a short route that covers all its filters @slow', async () => {
    const cars = Array.from({ length: 1000 }, (_, id) => `car/${id}/command`);
    assert.deepEqual(cars.reduce<readonly string[]>(cover, []), ['car/+/command']);
    await fc.assert(
      fc.property(fc.array(filters, { minLength: 30, maxLength: 60 }), (all) => {
        const route = all.reduce<readonly string[]>(cover, []);
        assert.ok(route.length <= coveringFiltersMax);
        for (const topic of all.flatMap((filter) => [filter.replace('/#', ''), filter.replace('#', 'y/z')])) {
          assert.ok(route.some((filter) => matchesFilter(`/${filter}`, `/${topic.replaceAll('+', 'x')}`)));
        }
      }),
      runs,
    );
  });

  it('round-trips a request, refuses a truncated one, and survives a corrupt one @slow', async () => {
    const request = toRequest('source', sampleCommands);
    const bytes = encode(requestLayout, request);
    assert.deepEqual(decode(requestLayout, bytes), request);
    await fc.assert(
      fc.property(fc.nat(bytes.length - 1), fc.nat(255), (at, byte) => {
        assert.equal(decode(requestLayout, bytes.subarray(0, at)), undefined);
        const damaged = decode(requestLayout, bytes.with(at, byte));
        if (damaged?.kind === 'commands') {
          apply(
            createSlot(),
            'source',
            damaged.commands.map(({ command }) => command),
          );
        }
      }),
      { ...runs, numRuns: 500 },
    );
  });
});
