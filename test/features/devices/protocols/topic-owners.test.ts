import assert from 'node:assert/strict';
import { createDeviceSet, findOwnFilter, findOwnMqttTopic, hasTopic } from '../../../../src/cluster/access/scope.ts';
import { TopicOwners } from '../../../../src/cluster/access/topic-owners.ts';
import { must } from '../../../../src/base/assert.ts';
import { listBrokerTopics } from '../../../../src/features/devices/api/protocol-topics.ts';
import { defineDeviceProtocol } from '../../../../src/features/devices/gateway/define-device-protocol.ts';
import { loadDeviceProtocol, type ProtocolSource } from '../../../../src/features/devices/products/load-protocol.ts';
import { protocolNames } from '../../../../src/features/devices/products/open-protocols.ts';
import { filtersOverlap } from '../../../../src/io/mqtt/machine/topic-filter.ts';

/** A topic, the selector that an account needs for it, and the device that may publish there. */
type Sample = readonly [topic: string, selector: string, sender?: string];

const samples: Readonly<Record<string, readonly Sample[]>> = {
  json: [['boiler/b1/event/open', 'boiler/b1', 'boiler/b1']],
  tasmota: [
    ['tele/plug/SENSOR', 'tasmota/plug', 'tasmota/plug'],
    ['plug/cmnd/POWER', 'tasmota/plug', 'tasmota/plug'],
    ['cmnd/plug/any/POWER', 'tasmota/*'],
  ],
  zigbee2mqtt: [
    ['zigbee2mqtt/hall/lamp', 'zigbee2mqtt/hall/lamp', 'zigbee2mqtt/bridge'],
    ['zigbee2mqtt/lamp/set', 'zigbee2mqtt/lamp', 'zigbee2mqtt/bridge'],
    ['zigbee2mqtt/bridge/state', 'zigbee2mqtt/bridge', 'zigbee2mqtt/bridge'],
    ['zigbee2mqtt/bridge/devices', 'zigbee2mqtt/*', 'zigbee2mqtt/bridge'],
    ['zigbee2mqtt/bridge/request/restart', 'zigbee2mqtt/*', 'zigbee2mqtt/bridge'],
  ],
  shelly: [
    ['shellies/s1/relay/0/command', 'shelly/s1', 'shelly/s1'],
    ['s2/events/rpc', 'shelly/s2', 'shelly/s2'],
    ['s2/rpc', 'shelly/s2', 'shelly/s2'],
    ['shellies/command', 'shelly/*'],
  ],
  'things-stack': [['v3/app/devices/d1/down/push', 'things-stack/d1', 'things-stack/d1']],
  chirpstack: [['application/a/device/d1/event/up', 'chirpstack/d1', 'chirpstack/d1']],
  homeassistant: [
    ['homeassistant/sensor/esp/t/config', 'homeassistant/*', 'homeassistant/esp'],
    ['homeassistant/esp/state', 'homeassistant/*'],
  ],
  jetlinks: [
    ['/pump/p1/properties/report', 'pump/p1', 'pump/p1'],
    ['pump/p1/function/invoke', 'pump/p1', 'pump/p1'],
    ['/pump/p1/child/c1/properties/report', '*', 'pump/p1'],
  ],
  sparkplug: [
    ['spBv1.0/plant/NCMD/edge', 'plant/edge', 'plant/edge'],
    ['spBv1.0/plant/DDATA/edge/press', 'plant/edge/press', 'plant/edge'],
    ['spBv1.0/STATE/host', '*'],
  ],
  thingsboard: [
    ['v1/devices/me/telemetry', '*', '*'],
    ['/provision/response', '*'],
  ],
};

async function open(source: ProtocolSource | readonly ProtocolSource[]): Promise<TopicOwners> {
  const protocol = await loadDeviceProtocol(source);
  return new TopicOwners(source === 'json' ? (protocol.topics ?? []) : listBrokerTopics(protocol));
}

function check(owners: TopicOwners, [topic, selector, sender]: Sample): void {
  const uses = (one: string): readonly boolean[] => {
    const scope = { devices: createDeviceSet([one], () => ({})), topics: { protocols: [owners] } };
    return [
      findOwnMqttTopic(scope, topic) !== undefined,
      hasTopic(scope, `/mqtt/${topic}`),
      findOwnFilter(scope, { filter: topic, group: 'g' }) !== undefined,
    ];
  };
  const other = `${selector.split('/')[0]}/other`;
  assert.deepEqual(uses(selector).slice(0, 2), [true, true], topic);
  assert.deepEqual(uses(other), [false, false, false], topic);
  assert.equal(owners.mayRead(other, topic), false, topic);
  assert.equal(owners.mayPublish(other, topic), sender?.endsWith('*') === true, topic);
  if (sender === undefined || sender.endsWith('*')) return;
  assert.deepEqual([owners.mayPublish(sender, topic), owners.maySubscribe(sender, topic)], [true, true], topic);
}

describe('the device of an MQTT topic', () => {
  for (const name of protocolNames) {
    it(`is declared by ${name}, alone and combined with all other protocols`, async () => {
      const { topics = [], filters = [] } = await loadDeviceProtocol(name);
      const declared = topics.map(({ topic }) => topic.replace(/\{\w+\.{3}\}.*/, '#').replaceAll(/\{\w+\}/g, '+'));
      assert.ok(declared.length > 0);
      for (const filter of filters) {
        assert.ok(
          declared.some((one) => filtersOverlap(one, filter)),
          filter,
        );
      }
      for (const owners of [await open(name), await open(protocolNames)]) {
        for (const sample of must(samples[name], `samples of ${name}`)) check(owners, sample);
      }
    });
  }

  it('is derived from the entries of a profile', async () => {
    const text = `
product: meter
viaProduct: gateway
topics:
  - { topic: 'plant/do/+' }
  - { topic: 'plant/{device}/{what}', report: value }
  - { topic: 'site/{site}/{unit}', device: 'site + "-" + unit', report: value }
  - { topic: 'upper/{id}', device: id.lowerAscii(), report: value }
  - { topic: 'all/data', device: value.id, report: value }
  - { topic: 'gw/{via}/all', each: value, device: item.id, report: item }
  - { topic: 'gw/{via}/{device}', report: value }
commands:
  - { topic: 'plant/do/{device}' }`;
    const owners = await open({ file: 'meter.yaml', text });
    const cases: readonly Sample[] = [
      ['plant/do/m1', 'meter/m1', 'meter/m1'],
      ['plant/m1/data', 'meter/m1', 'meter/m1'],
      ['site/north/7', 'meter/north-7', 'meter/north-7'],
      ['upper/M1', 'meter/*'],
      ['all/data', 'meter/*', 'meter/*'],
      ['gw/g1/all', 'meter/*', 'gateway/g1'],
      ['gw/g1/m1', 'meter/m1', 'gateway/g1'],
    ];
    for (const sample of cases) check(owners, sample);
    assert.equal(owners.mayPublish('pump/p1', 'all/data'), false);
    assert.equal(owners.findDevice('chat/room'), undefined);
    assert.deepEqual(owners.listDevices('site/north/7'), ['meter/north-7']);
    assert.deepEqual(owners.listDevices('site/north/+'), ['meter/']);
  });

  it('is undefined for a plain topic, whatever protocols a broker has', async () => {
    assert.equal((await open(protocolNames)).findDevice('chat/room'), undefined);
  });

  it('is still resolved by the JSON protocol beside a profile whose topics begin with a placeholder', async () => {
    const text = "{ product: meter, topics: [{ topic: '{site}/{device}/{what}', report: value }] }";
    const topics = { protocols: [await open({ file: 'meter.yaml', text })] };
    const scope = { devices: createDeviceSet(['meter/*'], () => ({})), topics };
    assert.equal(findOwnMqttTopic(scope, 'boiler/b1/report'), undefined);
  });

  it('is the one that a custom protocol declares', async () => {
    const definition = { filters: ['raw/+'], decode: () => undefined };
    assert.equal((await open(defineDeviceProtocol(definition))).findDevice('raw/m1'), undefined);
    const topics = [{ topic: 'raw/{id}', device: 'meter/{id}' }];
    check(await open(defineDeviceProtocol({ ...definition, topics })), ['raw/m1', 'meter/m1', 'meter/m1']);
  });
});
