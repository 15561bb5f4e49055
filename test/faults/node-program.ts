/** One node of the fault tests. It is compiled to run the built package, and does what the test asks. */
import * as scalebus from '../../src/index.ts';
import { Ipc, type IpcMessage } from '../integration/ipc.ts';
import type { Outcome } from './history.ts';
import { brokerAddress } from './local-broker.ts';
import { startTarget } from './report-senders.ts';
import { prepareSickness } from './sickness.ts';
import { type Workload, workloads } from './workloads.ts';

/** What the process is started with. */
export interface NodeOrder {
  /** The names of all members. */
  readonly names: readonly string[];
  readonly isFirstStart: boolean;
  readonly options: scalebus.NodeOptions;
}

/** A number of a workload has reached the end that the workload promises. */
export interface Arrival {
  readonly name: string;
  readonly id: number;
}

const { options, ...order } = JSON.parse(process.argv[2] ?? '') as NodeOrder;
const { createNode, createMqttBroker, ClusterError, JsonLogger, lan, mayHaveRun } = scalebus;
const sicken = await prepareSickness();
const node = createNode({ ...options, profile: lan(order.names.length), logger: new JsonLogger() });
const ipc = new Ipc({
  send: (message) => process.send?.(message),
  listen: (take) => process.on('message', (message: IpcMessage) => take(message)),
});
const tell = (arrival: Arrival): Promise<unknown> => ipc.ask('arrived', arrival);
await startTarget((product, id) => tell({ name: `${product}-report`, id }));
const started = node.start();
const startBroker = keepSuccess(() =>
  createMqttBroker(node, { listen: brokerAddress, devices: true, queueMax: 100_000 }).start(),
);
const context = { ...order, scalebus, node, startBroker };
const openers = new Map(
  Object.entries(workloads).map(([name, kind]) => [
    name,
    keepSuccess(() => started.then(() => kind.open({ ...context, onArrival: (id) => tell({ name, id }) }))),
  ]),
);

/** A program retries to open what it needs, and so does this one. */
function keepSuccess<Value>(attempt: () => Promise<Value>): () => Promise<Value> {
  let opening: Promise<Value> | undefined;
  return () =>
    (opening ??= attempt().catch((error: unknown) => {
      opening = undefined;
      throw error;
    }));
}

function open(name: string): Promise<Workload> {
  return openers.get(name)?.() ?? Promise.reject(new Error(`there is no workload ${name}`));
}

ipc.serve('write', async ({ name, id, lane }: { name: string; id: number; lane: number }): Promise<Outcome> => {
  try {
    return { result: 'confirmed', place: await (await open(name)).write(id, lane) };
  } catch (error) {
    if (!(error instanceof ClusterError)) throw error;
    return { result: mayHaveRun(error) ? 'unknown' : 'refused', error: error.message };
  }
});
ipc.serve('read', async ({ name, lastId }: { name: string; lastId: number }) => (await open(name)).read(lastId));
ipc.serve('sicken', sicken);
process.on('disconnect', () => process.exit(1));
process.on('SIGTERM', () => void node.stop().then(() => process.exit(0)));
await ipc.ask('listening', undefined);
await started;
