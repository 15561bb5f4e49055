import assert from 'node:assert/strict';
import { topicSegment } from '../../../../src/base/topic.ts';
import {
  conditionToWords,
  findDeviceSource,
  listSuggestions,
  sourceToPattern,
  defaultKeyOf,
} from '../../../../web/views/rules/sources.ts';
import { YamlCursor } from '../../../../web/views/rules/yaml-cursor.ts';

const number = { type: 'number' } as const;
const boiler = {
  name: 'boiler',
  properties: { t: { ...number, title: 'Heat', unit: '°C' }, 'a b': { type: 'object', fields: { x: number } } },
  events: { leak: { data: { type: 'object', fields: { liters: number } } } },
} as const;
const offersOf = (rule: object, phase: 'event' | 'action') =>
  listSuggestions(new YamlCursor(rule, () => undefined), [boiler], phase);

describe('the sources of the composer', () => {
  it('write and read the patterns of devices, with names as the bus escapes them', () => {
    const source = { kind: 'message/event', product: 'a/b, 5%', event: '' };
    assert.equal(sourceToPattern(source), `/device/${topicSegment(source.product)}/{device}/message/event/{event}`);
    assert.deepEqual(findDeviceSource(sourceToPattern(source)), source);
    for (const from of ['/device/a/b1/online', '/device/a,b/{device}/online', ['/a']]) {
      assert.equal(findDeviceSource(from), undefined);
    }
  });

  it('keep the devices of different products apart', () => {
    assert.equal(defaultKeyOf('/device/{product}/{device}/message/event/{event}'), 'product + "/" + device');
    assert.equal(defaultKeyOf(['/a/{id}/{x}', '/b/{id}']), 'id');
  });

  it('offer the fields that are available in each phase', () => {
    const rule = { from: '/device/boiler/{device}/message/property/report', window: '1m', alarm: {} };
    const names = (offers: ReturnType<typeof listSuggestions>): string[] =>
      offers.list.map(({ expression }) => expression);
    assert.deepEqual(names(offersOf(rule, 'event')), ['value.properties.t', 'value.properties["a b"].x', 'device']);
    assert.match(names(offersOf(rule, 'action')).join(), /^count,.*alarm\.change/);
    assert.deepEqual(names(offersOf({ from: '/device/boiler/*/message/event/leak' }, 'event')), ['value.data.liters']);
    assert.equal(conditionToWords('value.properties.t > 3', offersOf(rule, 'event')), 'Heat is above 3 °C');
  });
});
