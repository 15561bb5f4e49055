/** A node of the plant from the source of any checkout. It counts its calls and promises. */
import { Session } from 'node:inspector/promises';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promiseHooks } from 'node:v8';
import type * as Scalebus from '../../src/index.js';
import { until } from '../harness/clock.js';
import { plant } from '../plant/reports.js';

/** The first message of the parent. */
export interface CountedSetup {
  readonly checkout: string;
  readonly index: number;
  readonly ports: readonly number[];
  readonly mqttPort: number;
  readonly data: string;
}

/** What a node has done since it was last asked. */
export interface Counts {
  readonly promises: number;
  /** Each function of `src` that was called. */
  readonly functions: readonly (readonly [file: string, name: string, calls: number])[];
}

const session = new Session();
let promises = 0;
process.on('disconnect', () => process.exit());
process.once('message', (setup: CountedSetup) => void serve(setup));

async function serve({ checkout, index, ports, mqttPort, data }: CountedSetup): Promise<void> {
  // Code that is loaded earlier would not be counted.
  session.connect();
  await session.post('Profiler.enable');
  await session.post('Profiler.startPreciseCoverage', { callCount: true, detailed: false });
  promiseHooks.onInit(() => void (promises += 1));
  const source = `${pathToFileURL(join(checkout, 'src')).href}/`;
  const scalebus = (await import(`${source}index.ts`)) as typeof Scalebus;
  const seeds = ports.map((port) => `127.0.0.1:${port}`);
  const cluster = { seeds, registry: { voters: seeds }, copies: 3, history: true, logger: false } as const;
  const node = scalebus.createNode({ name: `n${index}`, port: ports[index] ?? 0, data, ...cluster });
  await node.start();
  await scalebus.createMqttBroker(node, { listen: `127.0.0.1:${mqttPort}`, devices: true }).start();
  const orders = {
    apply: async () => node.resources.wait((await node.resources.apply([{ file: 'plant', text: plant }])).revision),
    settle: () =>
      until('the copies', () => !/^scalebus_placement_incomplete\S* [1-9]/m.test(node.metricsText()), 120_000, 500),
    count: () => takeCounts(source),
    stored: async () => ((await (await node.streams.open('reports')).info()).next ?? 1) - 1,
  };
  process.on('message', (order: keyof typeof orders) => void orders[order]().then((one) => process.send?.(one ?? 0)));
  process.send?.('ready');
}

async function takeCounts(source: string): Promise<Counts> {
  const made = promises;
  const { result } = await session.post('Profiler.takePreciseCoverage');
  promises = 0;
  const functions = result
    .filter(({ url }) => url.startsWith(source))
    .flatMap(({ url, functions: all }) =>
      all.map(({ functionName, ranges }) => [url.slice(source.length), functionName, ranges[0]?.count ?? 0] as const),
    );
  return { promises: made, functions: functions.filter(([, , calls]) => calls > 0) };
}
