/** One node of the fault tests. It runs the built package, and does what the test asks. */
import type * as Package from '../../src/index.js';
import { Ipc, type IpcMessage } from '../integration/ipc.js';
import type { Outcome } from './history.js';
import { type Workload, type WorkloadName, workloads } from './workloads.js';

/** What the process is started with. */
export interface NodeOrder {
  readonly entryUrl: string;
  readonly names: readonly string[];
  readonly isFirstStart: boolean;
  readonly options: Package.NodeOptions;
}

const { entryUrl, options, ...order } = JSON.parse(process.argv[2] ?? '') as NodeOrder;
const scalebus = (await import(entryUrl)) as typeof Package;
const { createNode, ClusterError, JsonLogger, lan, mayHaveRun } = scalebus;
const node = createNode({ ...options, profile: lan(order.names.length), logger: new JsonLogger() });
const ipc = new Ipc({
  send: (message) => process.send?.(message),
  listen: (take) => process.on('message', (message: IpcMessage) => take(message)),
});
const started = node.start();
const opened = new Map<WorkloadName, Promise<Workload>>();

/** A program tries again to open what it needs, and so does this one. */
function open(name: WorkloadName): Promise<Workload> {
  const onConsumed = (id: number): Promise<unknown> => ipc.ask('consumed', { name, id });
  const opening =
    opened.get(name) ??
    started
      .then(() => workloads[name]({ ...order, scalebus, node, onConsumed }))
      .catch((error: unknown) => {
        opened.delete(name);
        throw error;
      });
  opened.set(name, opening);
  return opening;
}

ipc.serve('write', async ({ name, id }: { name: WorkloadName; id: number }): Promise<Outcome> => {
  try {
    return { result: 'confirmed', place: await (await open(name)).write(id) };
  } catch (error) {
    if (!(error instanceof ClusterError)) throw error;
    return { result: mayHaveRun(error) ? 'unknown' : 'refused', error: error.message };
  }
});
ipc.serve('read', async (name: WorkloadName) => (await open(name)).read());
process.on('disconnect', () => process.exit(1));
process.on('SIGTERM', () => void node.stop().then(() => process.exit(0)));
await ipc.ask('listening', undefined);
await started;
