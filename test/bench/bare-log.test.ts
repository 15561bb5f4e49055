import assert from 'node:assert/strict';
import { generate } from 'mqtt-packet';
import { BareLog, batchSizeAt, createFramer, packetSizeAt, readBatch } from '../../bench/plant/bare-log.ts';

describe('the log of the bare-socket baseline', () => {
  const toPacket = (topic: string): Buffer =>
    generate({ cmd: 'publish', topic, payload: `{"of":"${topic}"}`, qos: 1, messageId: 7, dup: false, retain: false });

  function openLog(): { log: BareLog; sent: Buffer[]; written: Buffer[]; syncs: (() => void)[] } {
    const [sent, written, syncs]: [Buffer[], Buffer[], (() => void)[]] = [[], [], []];
    const log = new BareLog({
      send: (batch) => sent.push(batch),
      write: (batch) => written.push(batch),
      sync: (done) => syncs.push(done),
    });
    return { log, sent, written, syncs };
  }

  it('commits a batch when any two disks have it, and only once', () => {
    const { log, syncs } = openLog();
    const committed: string[] = [];
    for (const name of ['a', 'b']) log.lead([toPacket(name)], () => committed.push(name));
    log.confirm(1, 2);
    assert.deepEqual(committed, []);
    syncs[0]?.();
    assert.deepEqual(committed, ['a']);
    log.confirm(2, 2);
    assert.deepEqual(committed, ['a', 'b']);
    syncs[1]?.();
    assert.deepEqual(committed, ['a', 'b']);
  });

  it('confirms a batch only after a sync that began after its write, and lets later batches share that sync', () => {
    const { log, syncs } = openLog();
    const synced: string[] = [];
    for (const name of ['a', 'b', 'c']) log.store(Buffer.from(name), () => synced.push(name));
    syncs[0]?.();
    assert.deepEqual(synced, ['a']);
    syncs[1]?.();
    assert.deepEqual([synced, syncs.length], [['a', 'b', 'c'], 2]);
  });

  it('writes the same bytes to peers and disk, reads them back, and detects corruption', () => {
    const { log, sent, written } = openLog();
    log.lead([toPacket('a'), toPacket('b/c')], () => undefined);
    const [batch = Buffer.alloc(0)] = written;
    assert.deepEqual(sent, [batch]);
    const found: string[] = [];
    readBatch(batch, (start, topicEnd, end) =>
      found.push(batch.toString('utf8', start, topicEnd), batch.toString('utf8', topicEnd + 2, end)),
    );
    assert.deepEqual(found, ['a', '{"of":"a"}', 'b/c', '{"of":"b/c"}']);
    assert.throws(() => readBatch(batch.fill(0, batch.length - 1), () => undefined), /damaged/);
  });

  it('parses the same packets and batches regardless of read boundaries', () => {
    const { log, written } = openLog();
    const packets = [toPacket('a'), toPacket('b/c'), toPacket('d')];
    for (const packet of packets) log.lead([packet], () => undefined);
    for (const [sizeAt, frames] of [
      [packetSizeAt, packets],
      [batchSizeAt, written],
    ] as const) {
      const bytes = Buffer.concat(frames);
      for (let step = 1; step <= bytes.length; step += 1) {
        const found: Buffer[] = [];
        const take = createFramer(sizeAt, (frame) => found.push(frame));
        for (let at = 0; at < bytes.length; at += step) take(bytes.subarray(at, at + step));
        assert.deepEqual(found, frames);
      }
    }
  });
});
