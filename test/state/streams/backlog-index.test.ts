import assert from 'node:assert/strict';
import { BacklogIndex } from '../../../src/state/streams/api/backlog-index.ts';
import type { EventStream, StreamEvent } from '../../../src/state/streams/api.ts';

const ageMs = 3_600_000;
const { signal } = new AbortController();

/** A log with the reports of one device, which counts the records that are read. */
function createLog(length: number) {
  const topic = '/device/leak/k1/message/property/report';
  const at = (sequence: number) => ({ topic, sequence, value: { properties: { wet: true } } }) as StreamEvent;
  const counts = { read: 0 };
  async function* read({ from }: { readonly from: { readonly sequence: number } }): AsyncIterable<StreamEvent> {
    for (let { sequence } = from; sequence <= length; sequence += 1) {
      counts.read += 1;
      yield await Promise.resolve(at(sequence));
    }
  }
  return { at, counts, stream: { read } as Pick<EventStream, 'read'> };
}

describe('the index of the backlog of an edge', () => {
  it('lets the first record be sent after a part of a large backlog, also on the next connection', async () => {
    const [index, { at, counts, stream }] = [new BacklogIndex(), createLog(1_000_000)];
    assert.ok(index.mustRead(at(1), ageMs));
    await index.read(stream, at(1), signal);
    index.onSent(at(1));
    assert.equal(counts.read, 20_000);
    assert.deepEqual([index.mustRead(at(1), ageMs), index.findOutdated(at(1), ageMs)], [false, 'all']);
  });

  it('reads each record once, stays ahead of the sender, and is freed in the end @slow', async () => {
    const [index, { at, counts, stream }] = [new BacklogIndex(), createLog(50_000)];
    const current: number[] = [];
    for (let sequence = 1; sequence <= 50_000; sequence += 1) {
      const event = at(sequence);
      if (index.mustRead(event, ageMs)) await index.read(stream, event, signal);
      if (index.findOutdated(event, ageMs) === undefined) current.push(sequence);
      index.onSent(event);
    }
    assert.deepEqual([counts.read, current, index.findOutdated(at(1), ageMs)], [50_000, [50_000], undefined]);
  });
});
