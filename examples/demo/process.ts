/** Shared by the three node processes: a typed service for rates, reports to the parent process, and the stop. */
import { join } from 'node:path';
import { call, type ClusterNode, defineService, type MethodDefinition, type ServiceContract } from 'scalebus';

/** The label of the cluster, so that other nodes on this machine do not join the demo. */
export const label: string = process.env['DEMO_LABEL'] ?? 'scalebus-demo';

/** The data folder of a node, and the history that all such nodes keep. A node that runs alone has neither. */
export function dataOf(name: string): { readonly data?: string; readonly history?: true } {
  const folder = process.env['DEMO_DATA'];
  return folder === undefined ? {} : { data: join(folder, name), history: true };
}

/** Events per second, by node. Each node counts one pattern. */
export type Rates = Readonly<Record<string, number>>;

/** A contract. Server and callers get its types. */
export const rateService: ServiceContract<{ readonly read: MethodDefinition<'call', void, number> }> = defineService(
  'demo.rate',
  {
    version: '1.0.0',
    methods: { read: call<void, number>({ idempotent: true }) },
  },
);

/** What the observer sees. */
export interface View {
  readonly kind: 'view';
  readonly members: readonly { readonly name: string; readonly status: string; readonly address: string }[];
  readonly rates: Rates;
  readonly seen: {
    readonly reports: number;
    readonly alarms: number;
    readonly acknowledged: number;
    readonly refused: number;
  };
  /** The state of its alarm. */
  readonly boiler?: string;
  readonly lastAlarms: readonly string[];
  readonly lastRoundTripsMs: readonly number[];
}

/** A message of a node process to its parent. */
export type Report =
  | { readonly kind: 'ready'; readonly name: string; readonly urls?: readonly string[]; readonly console?: string }
  | View;

/** Sends a report to the parent process, or prints it when there is none. */
export function report(message: Report): void {
  if (process.send !== undefined) process.send(message);
  else console.log(JSON.stringify(message));
}

/** Counts the events of a pattern and serves their rate over the last four seconds. */
export function serveRate(node: ClusterNode, pattern: string): void {
  const counts = [0, 0, 0, 0, 0];
  node.bus.subscribe(pattern, () => {
    counts[0] = (counts[0] ?? 0) + 1;
  });
  setInterval(() => {
    counts.unshift(0);
    counts.pop();
  }, 1000).unref();
  node.rpc.register(rateService, {
    read: () => counts.slice(1).reduce((sum, count) => sum + count, 0) / (counts.length - 1),
  });
}

/** Stops the node at Ctrl-C, at SIGTERM, or when the parent process has ended. Its gateway and rules stop with it. */
export function stopOnSignal(node: ClusterNode): void {
  let stopping = false;
  const stop = async (): Promise<void> => {
    if (stopping) return;
    stopping = true;
    await node.stop();
    process.exit(0);
  };
  process.on('SIGINT', () => void stop());
  process.on('SIGTERM', () => void stop());
  process.on('disconnect', () => void stop());
  // After a drain the process ends too, so that the demo starts it again.
  node.members$.subscribe({ complete: () => void stop() });
}
