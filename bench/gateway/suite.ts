/** Messages per CPU second of each device transport, beside a bare socket with the same framing. */
import assert from 'node:assert/strict';
import { setTimeout as pause } from 'node:timers/promises';
import { Crew } from '../harness/agents.js';
import { until } from '../harness/clock.js';
import { freePort } from '../harness/ports.js';
import type { Bench, Run } from '../harness/run.js';
import type { Meeting } from './devices.js';
import type { Tally } from './receivers.js';
import { deviceCount } from './wire.js';

const loads: readonly Omit<Meeting, 'port'>[] = [
  { transport: 'tcp', batch: 64 },
  ...(['tcp', 'udp', 'ws', 'http', 'coap', 'modbus', 'mqtt'] as const).map((transport) => ({ transport, batch: 1 })),
];

/** The bench `gateway`. */
export const gatewayBench: Bench = {
  name: 'gateway',
  summary: 'messages of devices per CPU second for each transport, beside a bare socket with the same framing',
  cases: loads.length,
  weight: 0,
  async run(run) {
    for (const load of run.options.smoke ? loads.slice(0, 1) : loads) {
      const name = load.batch === 1 ? load.transport : `${load.transport}, ${load.batch} in a write`;
      await run.alone({ name, payload: undefined, concurrency: deviceCount }, async () => {
        const ours = await measure(run, 'scalebus', { ...load, port: await freePort() });
        const bare = await measure(run, 'bare', { ...load, port: await freePort() });
        return { figures: { 'per CPU s': ours, 'bare per CPU s': bare, '% of bare': (100 * ours) / bare } };
      });
    }
  },
};

async function measure({ options }: Run, role: string, meeting: Meeting): Promise<number> {
  const crew = new Crew();
  const addDevices = async (): Promise<unknown> =>
    crew.add({ name: 'devices', module: 'bench/gateway/devices.ts', role: 'devices', options: meeting });
  const isDialed = meeting.transport === 'modbus' || meeting.transport === 'mqtt';
  try {
    if (isDialed) await addDevices();
    const { agent } = await crew.add({ name: role, module: 'bench/gateway/receivers.ts', role, options: meeting });
    if (!isDialed) await addDevices();
    const tally = async (): Promise<Tally> => agent.ask<Tally>('tally');
    await until('right reports', async () => (await tally()).right > (options.smoke ? 100 : 20_000));
    await pause(options.warmSeconds * 1000);
    await crew.begin([agent]);
    const before = await tally();
    await pause(options.seconds * 1000);
    const after = await tally();
    await crew.end([agent]);
    assert.equal(after.wrong, 0, 'a report had another value');
    return (1e6 * (after.right - before.right)) / (after.cpuUs - before.cpuUs);
  } finally {
    await crew.stop();
  }
}
