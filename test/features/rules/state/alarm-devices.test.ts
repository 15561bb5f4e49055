import assert from 'node:assert/strict';
import { type AlarmNames, alarmToDevice } from '../../../../src/cluster/access/alarm-device.ts';
import { type DeviceSet, hasTopic } from '../../../../src/cluster/access/scope.ts';
import { LocalRule } from './local-rule.ts';

const boilers = '/device/boiler/{device}/report';
const mean = 'window: 1m\naggregate: { mean: { avg: value } }\nalarm: { raise: mean > 80 }';
const toRule = (from: string, each = 'device', rest = mean): string => `name: r\nfrom: ${from}\neach: ${each}\n${rest}`;

async function raise(text: string, topic = '/device/boiler/007/report'): Promise<[LocalRule, AlarmNames]> {
  const rule = await LocalRule.start(text);
  rule.bus.publish(topic, 90);
  const [alarm] = await rule.pass(61_000);
  return [rule, alarm as AlarmNames];
}

async function findShown(rule: LocalRule, key: string): Promise<string> {
  return alarmToDevice((await rule.runner.describeKey('r', key))?.alarm ?? assert.fail());
}

describe('the device of an alarm', () => {
  const cases = [
    ['is known after a window', toRule(boilers), 'boiler/007'],
    ['is known after select', toRule(boilers, 'device', 'alarm: { raise: value > 80 }\nselect: 1'), 'boiler/007'],
    ['is missing if products share the key', toRule('/device/{product}/{device}/report'), '007'],
    ['is missing if other topics share the key', toRule(`['${boilers}', '/in/{device}']`), '007'],
    ['is missing for the key of a group', toRule(boilers, `'"all"'`), 'all'],
  ] as const;
  for (const [title, text, device] of cases) {
    it(title, async () => {
      const [rule, alarm] = await raise(text);
      assert.deepEqual([alarmToDevice(alarm), await findShown(rule, alarm.key)], [device, device]);
    });
  }

  it('is unaffected by a later change of from, which would expose the alarm to accounts of another device', async () => {
    const [rule] = await raise(toRule('/in/{device}'), '/in/007');
    await rule.replace(toRule(boilers));
    assert.equal(await findShown(rule, '007'), '007');
  });

  it('decides which account gets its changes', async () => {
    const [, alarm] = await raise(toRule(boilers));
    const gets = (own: string): boolean => {
      const devices: DeviceSet = { selectors: [own], has: (device) => device === own };
      return hasTopic({ devices }, '/alarm/r/007', alarm);
    };
    assert.deepEqual(['boiler/007', 'boiler/008', 'pump/007'].map(gets), [true, false, false]);
  });
});
