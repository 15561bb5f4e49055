import assert from 'node:assert/strict';
import mqtt from 'mqtt';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import type { DayColumns } from '../../../src/console/fleet/fleet-day.ts';
import type { FleetFigures } from '../../../src/console/fleet/fleet-figures.ts';
import { createMqttBroker } from '../../../src/index.ts';
import { noMetrics } from '../../../src/io/metrics/no-metrics.ts';
import { eventually } from '../process-fixture.ts';
import { Consoles, key } from './console-fixture.ts';

const plant = `
kind: rule
name: hot
from: /device/{product}/{device}/message/property/report
each: device
alarm: { raise: value.properties.heat > 40 }
---
kind: bridge
name: hook
nodes: [n0]
server: URL
forwards: [{ from: /device/*/*/message/property/report }]
`;

describe('the fleet statistics', function fleet() {
  this.timeout(60_000);
  const consoles = new Consoles();
  afterEach(() => consoles.stop());

  it('count real devices, alarms and backlogs, also at a node with the metrics of a program', async () => {
    const { node, client } = await consoles.start({ registry: true, data: consoles.folder() });
    const broker = createMqttBroker(await consoles.startNode({ metrics: noMetrics }), {
      listen: '127.0.0.1:0',
      devices: true,
    });
    await broker.start();
    const text = plant.replace('URL', `${client.url}livez`);
    await node.resources.wait((await node.resources.apply([{ file: 'plant.yaml', text }])).revision);
    await client.text('bridges/pause', { name: 'hook' });
    const stream = await node.streams.define('log');
    for (const value of [1, 2, 3, 4]) await stream.append(value);
    await stream.consumer('mail').acknowledge(1);
    const device = await mqtt.connectAsync(broker.urls[0] ?? '', { reconnectPeriod: 0 });
    await device.subscribeAsync('room/r1/command/+');
    await client.text('fleet');
    for (const heat of [50, 51]) await device.publishAsync('room/r1/report', JSON.stringify({ heat }), { qos: 1 });
    let hasRate = false;
    const shows = (wanted: Partial<FleetFigures>): Promise<unknown> =>
      eventually(JSON.stringify(wanted), async () => {
        const figures = await client.json<FleetFigures>('fleet');
        hasRate ||= (figures.reports ?? 0) > 0;
        return JSON.stringify({ ...figures, ...wanted }) === JSON.stringify(figures);
      });
    await shows({ devices: 1, connections: 1, alarms: 1, bridges: 2, consumers: 3, edges: 0 });
    assert.ok(hasRate);
    await device.endAsync();
    await node.resources.delete(['rule/hot']);
    await shows({ devices: 0, connections: 0, alarms: 0 });
  });

  it('are returned only for the areas and devices of the caller, and to no tenant', async () => {
    const accounts = {
      anna: { key, view: ['*'] },
      ben: { key, view: ['alarms', 'bridges'] },
      cleo: { key, view: ['*'], devices: ['site=north'] },
      dora: { key, view: ['audit'] },
    };
    const { node, client } = await consoles.start({ accounts, registry: true });
    const names = async (user: string): Promise<string> =>
      Object.keys(await client.as(user).json<FleetFigures>('fleet')).join(' ');
    await eventually('there is a rate', async () => (await names('anna')).includes('reports'));
    assert.equal(await names('anna'), 'atMs devices connections reports alarms bridges consumers edges');
    assert.equal(await names('ben'), 'atMs alarms bridges');
    assert.equal(await names('cleo'), 'atMs bridges consumers edges');
    assert.equal(await names('dora'), 'atMs');
    const { columns } = await client.as('ben').json<DayColumns>('fleet/day');
    assert.deepEqual(Object.keys(columns), ['alarms', 'bridges']);
    const text = `{ kind: tenant, name: acme }\n---\n{ kind: account, name: eve, tenant: acme, key: ${key}, view: ['*'] }`;
    await node.resources.wait((await node.resources.apply([{ file: 'acme.yaml', text }])).revision);
    const eve = client.as('eve@acme');
    assert.deepEqual([await eve.status('fleet'), await eve.status('fleet/day')], [403, 403]);
    const { tenant, hasAllDevices } = await eve.json<SessionInfo>('session');
    assert.deepEqual([tenant, hasAllDevices], ['acme', false]);
    assert.equal(await client.status('fleet/day'), 401);
  });
});
