import assert from 'node:assert/strict';
import { promiseHooks } from 'node:v8';
import { Packr } from 'msgpackr';
import { HistoryIntake } from '../../../../src/features/history/intake/history-intake.ts';
import { LoneHistory } from './lone-history.ts';

const topic = '/device/pump/1/message/property/report';
const reports = 500;

describe('the cost of a typical report in an embedded history', () => {
  it('is one promise if it is confirmed, and no buffer', async () => {
    const history = await new LoneHistory().start();
    // The first record of a start waits for more.
    await history.write({ device: 'pump/2', timeMs: history.todayMs, properties: { heat: 1 } });
    let promises = 0;
    const stopCounting = promiseHooks.onInit(() => void (promises += 1));
    // An encoder of msgpackr takes its buffer from here, and each value moves the position in it.
    const packr = new Packr();
    const before = packr.pack(0).byteOffset;
    const confirmations = Array.from({ length: reports }, (_, n) => {
      const value = { timeMs: history.todayMs + n, properties: { heat: n / 10 } };
      return history.node.bus.publishConfirmed(topic, value, { level: 'handled' });
    });
    const packedBytes = Math.abs(packr.pack(0).byteOffset - before);
    stopCounting();
    assert.ok(promises < 1.1 * reports, `${promises} promises`);
    assert.ok(packedBytes < 100, `${packedBytes} bytes`);
    const confirmed = await history.cluster.settle(Promise.all(confirmations));
    assert.ok(confirmed.every(({ missing }) => missing.length === 0));
    assert.equal((await history.points(['pump/1'])).length, reports);
  });

  it('includes no copy of its readings, unless one must be changed', () => {
    const intake = new HistoryIntake({ tenant: undefined, onDrop: () => undefined });
    const take = (properties: object): unknown =>
      intake.eventToRows({ topic, value: { properties }, timeMs: 1 }).points[0]?.properties;
    const usual = { heat: 21.5, on: true };
    assert.equal(take(usual), usual);
    assert.deepEqual(take({ heat: -0 }), { heat: 0 });
    assert.deepEqual(take({ 'a.b': 1 }), { 'a\\.b': 1 });
    assert.deepEqual(take({ heat: Infinity, '': 1, on: true }), { on: true });
  });
});
