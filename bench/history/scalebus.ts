/** One node with the embedded store. Questions and answers cross to its process as JSON. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Agent, Crew } from '../harness/agents.ts';
import { until } from '../harness/clock.ts';
import { processCpuUs } from '../harness/meter.ts';
import { freePort } from '../harness/ports.ts';
import { isAtRest, sumFileBytes, type System } from './system.ts';

/** The node, and what the cases without a peer need of it. */
export interface OurSystem extends System {
  readonly crew: Crew;
  readonly node: Agent;
  readonly mqttPort: number;
}

/** The deadline of work that grows with the data. */
export const longMs = 3_600_000;

export async function startScalebus(): Promise<OurSystem> {
  const crew = new Crew();
  const folder = mkdtempSync(join(tmpdir(), 'bench-history-'));
  const mqttPort = await freePort();
  const spec = { name: 'node', module: 'bench/history/history-node.ts', role: 'node', nodeFlags: ['--expose-gc'] };
  const { agent: node } = await crew.add({ ...spec, options: { folder, mqttPort } });
  return {
    crew,
    node,
    mqttPort,
    async load(data) {
      await crew.begin([node]);
      await node.ask('load', data, longMs);
      await crew.end([node]);
      // The streams delete their old files in the background.
      await until('the deletions of the node', () => isAtRest(folder, 2000), longMs);
    },
    points: (question) => node.ask('points', question),
    maxima: (question) => node.ask('maxima', question),
    totals: (question) => node.ask('totals', question),
    cpuUs: () => processCpuUs(node.pid),
    diskBytes: () => sumFileBytes(folder),
    async stop() {
      await crew.stop();
      rmSync(folder, { recursive: true, force: true });
    },
  };
}
