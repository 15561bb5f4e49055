import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import { SeededRandom } from '../../../../src/base/random.ts';
import { entryToText, findEntry, readBodies } from '../../../../src/features/jobs/machine/journal-entry.ts';
import { JournaledQueue, type SentChange } from '../../../../src/features/jobs/machine/journaled-queue.ts';
import { createRun, recordToText } from '../../../../src/features/jobs/machine/run-records.ts';

const toStart = (id: string, input?: unknown, priority = 0): SentChange => [
  id,
  'unknown',
  0,
  'unclaimed',
  recordToText({ ...createRun(id, input), priority }),
];
const write = (machine: JournaledQueue): string[] =>
  machine.takeEntries().map((entry, index) => entryToText(entry, index));
const all = { after: '', count: 10_000 };

function replay(texts: readonly string[]): JournaledQueue {
  const machine = new JournaledQueue();
  for (const [sequence, text] of texts.entries()) machine.replay(must(findEntry(text, sequence), 'an entry'));
  return machine;
}

describe('the queue of a leader', () => {
  it('is identical and in order after its journal is replayed, for random changes', () => {
    const random = new SeededRandom(1);
    const machine = new JournaledQueue();
    for (let step = 0; step < 1500; step += 1) {
      const input = String.fromCodePoint(random.below(128), random.below(0x11000));
      machine.change(`start ${step}`, [toStart(`订${random.below(3000)}`, input, random.below(5))], Infinity);
      if (random.below(4) > 0) continue;
      const offer = { node: 'a', worker: 'w', fences: [step], takeoversMax: 10 };
      const run = must(machine.claim(machine.queue.findReady(1).slice(0, 1), offer, step)[0], 'a claim');
      if (random.below(3) === 0) machine.release([run]);
      const ended = recordToText({ id: run.key, state: 'done', attempt: 1, node: 'a', endedAtMs: step });
      if (random.below(3) > 0) machine.change(`end ${step}`, [[run.key, 'claimed', run.version, 'ended', ended]], 0);
      machine.expire({ sinceMs: 0, countMax: 50, sizeMax: Infinity }, 10);
    }
    const texts = write(machine);
    const [{ queue, state }, bodies] = [replay(texts), texts.map(readBodies)];
    const heads = queue
      .list(all)
      .map((head) => Object.assign({}, head, { body: bodies[Number(head.body)]?.get(head.key) }));
    assert.deepEqual([heads, state, queue.ended.count], [machine.queue.list(all), machine.state, 50]);
    const waiting = queue.list({ ...all, state: 'waiting' });
    assert.deepEqual(
      queue.findReady(all.count),
      waiting.toSorted((left, right) => right.priority - left.priority),
    );
  });

  it('returns the same results for a repeated batch, even if only its first entry was stored', () => {
    const machine = new JournaledQueue();
    machine.change('first', [toStart('b')], 5);
    const batch = ['a', 'b', 'c', 'd', 'e', 'f'].map((id) => toStart(id, 'x'.repeat(16_000)));
    const results = [true, false, true, true, true, 'full'];
    assert.deepEqual(machine.change('second', batch, 5), results);
    const successor = replay(write(machine).slice(0, 1));
    assert.equal(successor.queue.open.count, 3);
    for (const one of [machine, successor]) assert.deepEqual(one.change('second', batch, 5), results);
  });

  it('reads format 1, skips a merged entry, and rejects other formats', () => {
    const text =
      '{"format":1,"sequence":4,"state":{"version":9,"claims":[]},"rows":[["x","delayed",9,8,2,70,1,0,null,99,4]],"batches":[]}\n{}';
    const head = { key: 'x', state: 'delayed', version: 9, order: 8, priority: 2, atMs: 70, attempt: 1, losses: 0 };
    assert.deepEqual(findEntry(text, 4)?.rows, [{ ...head, claim: undefined, size: 99, body: 4 }]);
    assert.deepEqual([readBodies(text).get('x'), findEntry(text, 5)], ['{}', undefined]);
    for (const other of ['{"format":2}', 'text']) assert.throws(() => findEntry(other, 4), { code: 'incompatible' });
  });
});
