import assert from 'node:assert/strict';
import type { IClientOptions, MqttClient } from 'mqtt';
import { brokerContract } from '../../../src/features/broker/operations.ts';
import { collect } from '../../features/devices/directory/fleet-fixture.ts';
import { eventually } from '../process-fixture.ts';
import { Site } from './site.ts';

describe('an MQTT client whose account names a label', function suite() {
  this.timeout(60_000);
  let site: Site;
  before(async () => {
    site = new Site();
    await site.start();
  });
  after(() => site.stop());

  async function connect(options: IClientOptions = {}): Promise<MqttClient> {
    const username = site.nextName();
    await site.putAccount(username, { devices: ['site=north'], subscribe: ['/mqtt/**'], publish: ['/mqtt/**'] });
    return site.connect({ username, ...options });
  }

  async function move(device: string, place: string): Promise<void> {
    await site.node.devices.put(device, { labels: { site: place } });
    const { labels } = site.node.parts.access;
    await eventually('the node knows the label', () => (labels.get(device) !== undefined) === (place === 'north'));
  }

  it('gets the messages of the devices that have the label now', async () => {
    const client = await connect();
    await move('boiler/leaves', 'north');
    await move('boiler/joins', 'south');
    await client.subscribeAsync(['boiler/+/report', 'last']);
    const got: string[] = [];
    client.on('message', (topic) => got.push(topic));
    const send = async (): Promise<string[]> => {
      for (const topic of ['boiler/leaves/report', 'boiler/joins/report', 'last']) {
        site.node.bus.publish(`/mqtt/${topic}`, 'x');
      }
      await eventually('the last message has come', () => got.includes('last'));
      return got.splice(0).slice(0, -1);
    };
    assert.deepEqual(await send(), ['boiler/leaves/report']);
    await move('boiler/leaves', 'south');
    assert.deepEqual(await send(), []);
    await move('boiler/joins', 'north');
    assert.deepEqual(await send(), ['boiler/joins/report']);
  });

  it('takes no messages away from the other group members after the device has lost the label', async () => {
    const member = await connect({ clientId: 'member', clean: false, properties: { sessionExpiryInterval: 1000 } });
    const bystander = await connect();
    const other = await site.connect({ username: 'admin' });
    await move('pump/leaves', 'north');
    await move('pump/stays', 'north');
    for (const client of [member, other]) await client.subscribeAsync('$share/g/pump/leaves/report', { qos: 1 });
    await bystander.subscribeAsync(['$share/g/pump/stays/report', 'pump/leaves/report']);
    await move('pump/leaves', 'south');
    await eventually('the member is disconnected', () => !member.connected);
    let count = 0;
    other.on('message', () => (count += 1));
    const headers = { 'mqtt-qos': '1' };
    for (const value of 'abcd') site.node.bus.publish('/mqtt/pump/leaves/report', value, { headers });
    await eventually('the other member has all messages', () => count === 4);
    assert.equal(bystander.connected, true);
  });

  it('leaves the group in its stored session, and keeps its other filters there', async () => {
    const session = { clientId: 'alone', clean: false, properties: { sessionExpiryInterval: 1000 } };
    const member = await connect(session);
    await move('fan/leaves', 'north');
    await member.subscribeAsync(['$share/g/fan/leaves/report', '$share/g/fan/news'], { qos: 1 });
    await move('fan/leaves', 'south');
    await eventually('the member is disconnected', () => !member.connected);
    const [shown] = await collect(site.node.rpc.client(brokerContract).clients('alone'));
    assert.deepEqual(shown?.subscriptions, ['$share/g/fan/news']);
  });

  it('has no will on the topic of a device that has lost the label', async () => {
    const ids = ['member', 'lost', 'stays'];
    for (const id of ids) await move(`valve/${id}`, 'north');
    const clients: MqttClient[] = [];
    for (const id of ids) clients.push(await connect({ will: { topic: `valve/${id}/event`, payload: '{}' } }));
    const [member, ...others] = clients;
    await member?.subscribeAsync('$share/g/valve/member/report');
    const { willsDropped } = site.broker.stats();
    for (const id of ['member', 'lost']) await move(`valve/${id}`, 'south');
    await eventually('the member is disconnected', () => member?.connected === false);
    for (const client of others) client.stream.destroy();
    const findWills = (): string[] => site.published.filter((topic) => topic.startsWith('/mqtt/valve/'));
    const countDropped = (): number => site.broker.stats().willsDropped - willsDropped;
    await eventually('all wills are judged', () => findWills().length + countDropped() >= 3);
    assert.deepEqual(findWills(), ['/mqtt/valve/stays/event']);
  });
});
