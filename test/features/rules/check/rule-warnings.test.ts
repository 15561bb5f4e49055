import assert from 'node:assert/strict';
import { yamlToRules } from '../../../testing/scenarios/rules/sim-rules.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

function doubtsOf(fields: string, from = '/device/boiler/{device}/message/**'): string {
  const [rule] = yamlToRules(`name: r\nfrom: ${from}\nto: /out\n${fields}`, new Simulator({ seed: 1 }));
  return rule?.findWarnings().join('\n') ?? assert.fail();
}

describe('the warnings about a rule', () => {
  it('suggest a query for a total that sums counters', () => {
    const [energy, power] = ['ENERGY.Total', 'ENERGY.Power'].map((path) =>
      doubtsOf(`total: { byLabel: site, properties: { e: { sum: ${path} } } }`, '/device/m/*/message/property/report'),
    );
    assert.match(String(energy), /increase with by: label:site$/);
    assert.equal(power, '');
  });

  const endless = [
    'where: value.t > 80\nalarm: { raise: value.t > 80 }',
    'where: 90 <= value.t && value.on\nalarm: { raise: value.t > 80 }',
    'where: value.t > -5\nalarm: { raise: value.t > 80, clear: value.t < -10 }',
    'where: value.code == "E1"\nalarm: { raise: value.code != "ok" }',
    'where: value.t > value.max\nalarm: { raise: value.max < value.t }',
    'where: value.wet\nalarm: { raise: value.wet == true }',
    'alarm: { raise: true }',
    'window: 1m\nalarm: { raise: count > 2, clear: count < 1 && count > 1 }',
  ];
  for (const fields of endless) {
    it(`flag an alarm that can never clear: ${JSON.stringify(fields)}`, () =>
      assert.match(doubtsOf(fields), /^rule r: the alarm can never clear/));
  }

  const right = [
    'where: value.t >= 80\nalarm: { raise: value.t > 80 }',
    'where: value.t > 70\nalarm: { raise: value.t > 80, clear: value.t < 75 }',
    'where: value.t > 80 || value.off\nalarm: { raise: value.t > 80 }',
    'where: has(value.t) && value.t != null\nalarm: { raise: value.t > 80 }',
    'where: value.t > 80\nalarm: { raise: value.t > 80, times: 3, within: 1m }',
    'where: value.t > 80\nwindow: 1m\nalarm: { raise: count > 0 }',
    'where: value.t > 80\nalarm: { silent: 1m }',
    'alarm: { raise: true, clear: false }',
    'each: device\nalarm: { silent: 1m }',
  ];
  for (const fields of right) it(`do not flag ${JSON.stringify(fields)}`, () => assert.equal(doubtsOf(fields), ''));

  it('flag a key that has the device id without its product', () => {
    const withEach = (each: string, from = '/device/{kind}/{id}/message/**'): string =>
      doubtsOf(`each: ${each}\nalarm: { silent: 1m }`, from);
    assert.match(withEach('id'), /write each: kind \+ "\/" \+ id$/);
    assert.match(withEach('value.device', '/device/**'), /write each: value.product \+ "\/" \+ value.device$/);
    // A rule that lists its products pairs them on purpose.
    assert.equal(withEach('id', "['/device/tank/{id}/online', '/device/pump/{id}/online']"), '');
    assert.deepEqual(
      ['kind + id', 'kind', 'topic'].map((each) => withEach(each)),
      ['', '', ''],
    );
  });
});
