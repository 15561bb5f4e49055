import assert from 'node:assert/strict';
import { checkKept, type Sent, temperatureMax, toPayload } from '../../bench/plant/reports.ts';

describe('the check of the plant', () => {
  const sent: Sent = { count: 240, devices: 120, firstHot: 0 };
  const numbers = Array.from({ length: sent.count }, (_, n) => n);
  const listHot = (firstHot: number): string[] =>
    numbers.slice(0, sent.devices).flatMap((device) => {
      const { temperature } = JSON.parse(toPayload(device, device, firstHot)) as { temperature: number };
      return temperature > temperatureMax ? `b${device}` : [];
    });

  it('accepts alarms for the devices whose reports are hot, and a report that is stored twice', () => {
    assert.deepEqual(listHot(1), ['b1', 'b51', 'b101']);
    for (const firstHot of [0, 1]) {
      checkKept({ numbers: [...numbers, 7], alarms: listHot(firstHot) }, { ...sent, firstHot });
    }
  });

  it('finds a missing report, also if another one is there twice', () => {
    const kept = { numbers: numbers.with(9, 8), alarms: listHot(0) };
    assert.throws(() => checkKept(kept, sent), /1 of 240 reports are not stored, first number 9/);
  });

  for (const [fault, alarms] of [
    ['alarms that have not changed with the reports', listHot(0)],
    ['alarms that have not ended', [...listHot(0), ...listHot(1)]],
    ['a missing alarm', listHot(1).slice(1)],
  ] as const) {
    it(`finds ${fault}`, () => {
      assert.throws(() => checkKept({ numbers, alarms }, { ...sent, firstHot: 1 }), /these 3 are hot: b1, b51/);
    });
  }
});
