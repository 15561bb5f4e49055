/**
 * `npm run bench -- work [--nodes N] [--devices N] [--scaled] [--top N]`: counts the work of all nodes for each
 * operation of an MQTT device. The nodes are simulated, so the counts are the same on every machine. `--scaled` gives
 * each node the load that it has in a cluster of three. `--top` lists the directories and functions with the most calls.
 */
import assert from 'node:assert/strict';
import { Session } from 'node:inspector/promises';
import { posix } from 'node:path';
import { parseArgs } from 'node:util';
import { SimMqttClient } from '../../test/testing/scenarios/broker/sim-mqtt-client.ts';
import { addCount } from '../../test/testing/sim-scenario.ts';
import { findLargestShare, type NodeCounts, report, SimPlant, subtractCounts } from './sim-plant.ts';

/** Numbers of calls, by the file and name of the function. */
type Calls = Record<string, number>;

/** The work of all nodes together, and that of each. */
interface Work {
  readonly calls: Calls;
  readonly byNode: NodeCounts;
}

const { values: options } = parseArgs({
  options: {
    nodes: { type: 'string', multiple: true, default: ['3', '9'] },
    devices: { type: 'string', default: '300' },
    scaled: { type: 'boolean' },
    top: { type: 'string', default: '0' },
    json: { type: 'boolean' },
    smoke: { type: 'boolean' },
  },
});
/** The time for which the work of the last operation is counted. It covers all delayed writes except checkpoints. */
const trailingMs = 35_000;
/** Each of these functions runs once for each counted item. A change counts on each replica. */
const countedFunctions = {
  'record changes': 'state/placement/machine/slot-contents change',
  frames: 'cluster/link/machine/rsocket-engine onFrame',
  syncs: 'testing/sim-file takeDirty',
};
/** The code of the simulated clocks, network and disks, whose calls are not those of a node. */
const simulationFiles = /^(testing\/|io\/transport\/(memory-|byte-queue)|base\/time\/timer-queue)/;
/** For each operation, the calls of the busiest node in the first cluster, to which the others are compared. */
const baseline = new Map<string, number>();

const inspector = new Session();
inspector.connect();
await inspector.post('Profiler.enable');
await inspector.post('Profiler.startPreciseCoverage', { callCount: true });
if (options.smoke === true) await measure(3, 30);
else for (const nodes of options.nodes) await measure(Number(nodes), Number(options.devices));

async function measure(nodeCount: number, baseDeviceCount: number): Promise<void> {
  const isScaled = options.scaled === true;
  const scale = isScaled ? nodeCount / 3 : 1;
  const [deviceCount, operationsPerSecond] = [Math.round(baseDeviceCount * scale), 150 * scale];
  const plant = new SimPlant(nodeCount, { mqttSlots: 256, deviceSlots: 1024 });
  const { cluster } = plant;
  const start = await countWork(plant, async () => {
    await plant.start(isScaled && nodeCount > 3 ? nodeCount : undefined);
    await cluster.pass(trailingMs);
  });
  print(`${nodeCount} nodes, a start`, start.calls, 1);

  const senders = Array.from({ length: isScaled ? nodeCount : 1 }, (_, at) => {
    const sender = new SimMqttClient(cluster, { clientId: at === 0 ? 'sender' : `sender${at}`, clean: true });
    sender.connect(`n${at}`);
    return sender;
  });
  const devices = plant.createDevices(deviceCount);
  const connect = (device: SimMqttClient, at: number): void => device.connect(`n${at % nodeCount}`);
  const send = ({ clientId }: SimMqttClient, at: number): void =>
    senders[Math.floor(at / nodeCount) % senders.length]?.publish(`cmd/boiler/${clientId}/set`, 'on', 1);
  const run = (act: typeof connect): Promise<Work> =>
    countWork(plant, async () => {
      for (const [at, device] of devices.entries()) {
        act(device, at);
        await cluster.pass(1000 / operationsPerSecond);
      }
      await cluster.pass(trailingMs);
    });
  const phases = {
    'a first connect': await run(connect),
    'a report': await run(report),
    'a message': await run(send),
    'a disconnect': await run((device) => device.drop()),
    'a return': await run(connect),
  };
  assert.ok(devices.every(({ acknowledged, messages }) => acknowledged.size === 3 && messages.length === 1));
  for (const name of Object.values(countedFunctions)) assert.ok(name in phases['a return'].calls, `no call of ${name}`);
  // Work that recurs after minutes falls into few phases. It must not be subtracted from all, so the quieter rest counts.
  const rests = [await run(() => undefined), await run(() => undefined)] as const;
  const rest = sumOwn(rests[0].calls) < sumOwn(rests[1].calls) ? rests[0] : rests[1];
  for (const [operation, { calls, byNode }] of Object.entries(phases)) {
    for (const [name, count] of Object.entries(rest.calls)) addCount(calls, name, -count);
    const shares = toShares(operation, sumOwn(calls) / deviceCount, subtractCounts(byNode, rest.byNode));
    print(`${nodeCount} nodes, ${operation}`, calls, deviceCount, shares);
  }
  print(`${nodeCount} nodes, a second at rest`, rest.calls, deviceCount / operationsPerSecond + trailingMs / 1000);
}

/**
 * Returns how many times its share the busiest node has, and the capacity relative to the first cluster. V8 counts
 * calls only for the whole process, so they are divided among the nodes in proportion to their events.
 */
function toShares(operation: string, calls: number, { events, syncs }: NodeCounts): Calls {
  const eventShare = findLargestShare(events);
  const busiestCalls = (calls / events.length) * eventShare;
  const baselineCalls = baseline.get(operation);
  if (baselineCalls === undefined) baseline.set(operation, busiestCalls);
  return {
    'times its share of events on one node': Number(eventShare.toFixed(2)),
    'times its share of syncs on one node': Number(findLargestShare(syncs).toFixed(2)),
    ...(baselineCalls !== undefined && { 'times the capacity': Number((baselineCalls / busiestCalls).toFixed(1)) }),
  };
}

async function countWork(plant: SimPlant, work: () => Promise<void>): Promise<Work> {
  const before = plant.count();
  const calls = await countCalls(work);
  return { calls, byNode: subtractCounts(plant.count(), before) };
}

/** Returns the calls of the functions in `src` during the work, as counted by V8. */
async function countCalls(work: () => Promise<void>): Promise<Calls> {
  await inspector.post('Profiler.takePreciseCoverage');
  await work();
  const calls: Calls = {};
  for (const { url, functions } of (await inspector.post('Profiler.takePreciseCoverage')).result) {
    const file = /^(?!.*\/node_modules\/).*\/src\/(.+)\.[jt]s$/.exec(url)?.[1];
    if (file === undefined) continue;
    for (const { functionName, ranges } of functions) addCount(calls, `${file} ${functionName}`, ranges[0]?.count ?? 0);
  }
  return calls;
}

function listOwn(calls: Calls): [key: string, count: number][] {
  return Object.entries(calls).filter(([key]) => !simulationFiles.test(key));
}

function sumOwn(calls: Calls): number {
  return listOwn(calls).reduce((sum, [, count]) => sum + count, 0);
}

function print(name: string, calls: Calls, times: number, shares: Calls = {}): void {
  const own = listOwn(calls);
  const figures: Calls = { calls: Math.round(sumOwn(calls) / times) };
  for (const [item, key] of Object.entries(countedFunctions)) {
    figures[item] = Number(((calls[key] ?? 0) / times).toFixed(2));
  }
  Object.assign(figures, shares);
  const texts = Object.entries(figures).map(([item, count]) => `${count} ${item}`);
  console.log(options.json === true ? JSON.stringify({ name, ...figures }) : `${name}: ${texts.join(', ')}`);
  const directories: Calls = {};
  for (const [key, count] of own) addCount(directories, posix.dirname(key), count);
  for (const entries of [Object.entries(directories), own]) {
    const top = entries.toSorted(([, left], [, right]) => right - left).slice(0, Number(options.top));
    for (const [key, count] of top) console.log(`${(count / times).toFixed(1).padStart(12)} ${key}`);
  }
}
