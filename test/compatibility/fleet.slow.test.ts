/** The figures of the fleet in a cluster whose devices are connected to a node of the release 23bcc59. */
import assert from 'node:assert/strict';
import mqtt from 'mqtt';
import { serveConsole } from '../../src/console/console-service.ts';
import { createNode } from '../../src/index.ts';
import { drawLabel, eventually } from '../integration/process-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { earlyRelease } from './history.ts';
import { buildRelease, needRelease } from './old-release.ts';
import { loadPackage, quiet } from './product.ts';

describe(`the fleet statistics in a cluster with a node of ${earlyRelease}`, function mixed() {
  this.timeout(180_000);
  const stops: (() => unknown)[] = [];
  after(async () => {
    for (const stop of stops.toReversed()) await stop();
  });

  it('count its devices, connections and reports', async function counts() {
    needRelease(this, earlyRelease);
    const earlier = await loadPackage(buildRelease(earlyRelease));
    const options = { port: 0, joinTimeoutMs, label: drawLabel(), logger: quiet };
    const node = createNode({ ...options, name: 'new', seeds: [] });
    stops.push(() => node.stop());
    await node.start();
    const old = earlier.createNode({ ...options, name: 'old', seeds: [node.address] });
    stops.push(() => old.stop());
    await old.start();
    const broker = earlier.createMqttBroker(old, { listen: '127.0.0.1:0', devices: true });
    await broker.start();
    const device = await mqtt.connectAsync(broker.urls[0] ?? '', { reconnectPeriod: 0 });
    stops.push(() => device.endAsync(true));
    await device.subscribeAsync('room/r1/command/+');
    const { fleet } = serveConsole(node);
    await eventually('there is a rate', async () => {
      await device.publishAsync('room/r1/report', '{"heat":1}', { qos: 1 });
      return ((await fleet.readCurrent()).reports ?? 0) > 0;
    });
    const { devices, connections, bridges } = await fleet.readCurrent();
    assert.deepEqual([devices, connections, bridges], [1, 1, 0]);
  });
});
