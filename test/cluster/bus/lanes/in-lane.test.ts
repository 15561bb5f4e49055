import assert from 'node:assert/strict';
import { Barrier } from '../../../../src/cluster/bus/barrier.ts';
import { InLane } from '../../../../src/cluster/bus/lanes/in-lane.ts';
import { HandledReports } from '../../../../src/cluster/bus/lanes/handled-reports.ts';
import { createMsgpackCodec } from '../../../../src/io/codec/msgpack-codec.ts';
import { ByteReader, ByteWriter } from '../../../../src/base/bytes.ts';
import { PayloadView } from '../../../../src/base/payload-view.ts';
import { SliceQueue } from '../../../../src/base/time/slices.ts';
import {
  beginFrame,
  handledCode,
  readFrame,
  recordKind,
  writeEventHead,
  writeNumberRecord,
  writeRecord,
} from '../../../../src/cluster/bus/machine/bus-frame.ts';
import { ReceiveWindow } from '../../../../src/cluster/bus/machine/receive-window.ts';
import type { Stream } from '../../../../src/cluster/link/api.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

describe('bus/in-lane', () => {
  it('responds to a frame with one item, with results ahead of the acknowledgement, before the lane ends', () => {
    const sim = new Simulator({ seed: 1 });
    const { sink, items } = openLane(sim);
    const handled = (from: number, to: number): string[] =>
      Array.from({ length: to - from + 1 }, (_, index) => `handled ${from + index}`);
    sink.onNext(frameOf(20));
    assert.deepEqual(items, [['resume'], [...handled(1, 20), 'ack 20']]);
    sim.run(0);
    assert.equal(items.length, 2);
    sink.onNext(frameOf(2, 21));
    sink.onComplete();
    assert.deepEqual(items.slice(2), [[...handled(21, 22), 'ack 22'], ['end']]);
  });

  it('sends later results together at the end of the turn, or before the lane ends', () => {
    const sim = new Simulator({ seed: 1 });
    const gates = [new Barrier(), new Barrier(), new Barrier()];
    const { sink, items } = openLane(sim, gates);
    sink.onNext(frameOf(3));
    sink.onComplete();
    assert.deepEqual(items, [['resume'], ['ack 3']]);
    gates[0]?.settle(true);
    gates[1]?.settle(false);
    assert.equal(items.length, 2);
    sim.run(0);
    assert.deepEqual(items.slice(2), [['handled 1', 'handled 2']]);
    gates[2]?.settle(true);
    assert.deepEqual(items.slice(3), [['handled 3'], ['end']]);
  });

  it('acknowledges after 512 KiB, although the events are few', () => {
    const { sink, items } = openLane(new Simulator({ seed: 1 }));
    for (let number = 1; number <= 70; number += 1) sink.onNext(frameOf(1, number, 'a'.repeat(16_384), 0));
    assert.deepEqual(items, [['resume'], ['ack 32'], ['ack 64']]);
  });

  it('limits the results that wait for the sender, and keeps the first ones', () => {
    const sim = new Simulator({ seed: 1 });
    const { sink, items, stream } = openLane(sim);
    stream.credit = 0;
    for (let frame = 0; frame < 1100; frame += 1) {
      sink.onNext(frameOf(1, frame + 1));
      sim.run(0);
    }
    stream.credit = 5000;
    sink.onCredit();
    assert.deepEqual(
      [items.length, items[1], items[1024], items.at(-1)],
      [1026, ['handled 1'], ['handled 1024'], ['ack 1100']],
    );
  });
});

function openLane(
  sim: Simulator,
  gates: Barrier[] = [],
): { sink: ReturnType<InLane['sink']>; items: string[][]; stream: { credit: number } } {
  const items: string[][] = [];
  let next = 0;
  const stream = {
    credit: 100,
    link: { peer: { wireVersion: 1 } },
    next: (_: Uint8Array, frame: Uint8Array) => void items.push(recordsOf(frame)),
    request: () => undefined,
    complete: () => void items.push(['end']),
  };
  const lane = new InLane(
    {
      clock: sim,
      slices: new SliceQueue(sim),
      onError: (error) => assert.ifError(error),
      onEvent: () => gates[next++] ?? handledCode.done,
      findLoad: () => undefined,
      onGap: () => assert.fail('a gap'),
      onMalformed: () => assert.fail('malformed'),
      onSkipped: () => assert.fail('skipped'),
      onUnknownRecord: () => assert.fail('unknown'),
    },
    {
      key: '',
      window: new ReceiveWindow(1),
      reports: new HandledReports(),
      // The parts of a stream that a lane touches.
      stream: stream as unknown as Stream,
      dictionary: { decoder: createMsgpackCodec().createDecoder(), isBroken: false, topics: new Map() },
    },
  );
  lane.begin(true, 0);
  return { sink: lane.sink(() => undefined), items, stream };
}

/** By default, events whose sender waits for the handlers. */
function frameOf(count: number, first = 1, value?: string, confirm: 0 | 2 = 2): PayloadView {
  const frame = new ByteWriter();
  beginFrame(frame, 1);
  writeNumberRecord(frame, recordKind.base, first);
  const head = { topicId: 0, topic: '/n', broadcast: false, headers: undefined, key: undefined, ttlMs: undefined };
  for (let index = 0; index < count; index += 1) {
    const body = new ByteWriter();
    writeEventHead(body, { ...head, isPaced: false, confirm });
    body.bytes(createMsgpackCodec().encode(value ?? index));
    writeRecord(frame, recordKind.event, body.view());
  }
  const bytes = frame.take();
  return new PayloadView().set(bytes, 0, 0, bytes.length);
}

const kindNames = new Map<number, string>(Object.entries(recordKind).map(([name, kind]) => [kind, name]));

function recordsOf(frame: Uint8Array): string[] {
  const records: string[] = [];
  readFrame(frame, 0, frame.length, {
    wireVersion: 1,
    record: (kind, bytes, start, end) => {
      const name = kindNames.get(kind) ?? '';
      records.push(name === 'resume' ? name : `${name} ${new ByteReader(bytes, start, end).varint()}`);
      return true;
    },
    unknown: () => assert.fail('unknown'),
  });
  return records;
}
