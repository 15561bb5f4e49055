/** The observer process: a node that counts and records events, and serves the console. It reports to its parent process twice a second. */
import { fileURLToPath } from 'node:url';
import { clusterAlarms, ClusterError, createConsole, createNode, startRules } from 'scalebus';
import { dataOf, label, type Rates, rateService, report, serveRate, stopOnSignal, type View } from './process.ts';

const storage = dataOf('observer');
// With `registry: {}`, this node waits for the voter, which is the node `rules`.
const node = createNode({ name: 'observer', label, registry: {}, ...storage });
await node.start();
serveRate(node, '/answer/**');
await startRules(node, [fileURLToPath(new URL('rules/boiler.yaml', import.meta.url))]);

const seen = { reports: 0, alarms: 0, acknowledged: 0, refused: 0 };
const lastAlarms: string[] = [];
const lastRoundTripsMs: number[] = [];

// `source` is the node that published. Only events of other nodes have crossed the cluster.
node.bus.subscribe('/device/{product}/{device}/message/property/report', ({ source }) => {
  if (source !== node.name) seen.reports += 1;
});
node.bus.subscribe('/alarm/too-warm/*', ({ source, value }) => {
  if (source !== node.name) seen.alarms += 1;
  remember(lastAlarms, describeAlarm(value), 5);
});
node.bus.subscribe('/answer/**', ({ source, value }) => {
  const { ok, tookMs } = value as { readonly ok: boolean; readonly tookMs: number };
  if (!ok) seen.refused += 1;
  else if (source !== node.name) seen.acknowledged += 1;
  if (ok) remember(lastRoundTripsMs, tookMs, 100);
});

// Members that left or failed are no longer in `node.members()`, but the view still shows them.
const members = new Map<string, View['members'][number]>();
node.members$.subscribe((event) => {
  const changed = event.kind === 'snapshot' ? event.members : [event.member];
  for (const { name, status, address } of changed) members.set(name, { name, status, address });
});

let boiler = 'no alarm';
setInterval(() => void readBoiler(), 500).unref();
setInterval(() => void reportView(), 500).unref();
stopOnSignal(node);

// The dry runs of rules and the page of a device read this stream.
if (storage.data !== undefined) {
  await node.streams.define('reports', {
    topics: ['/device/*/*/message/property/report'],
    retention: { bytes: '50MB' },
    sync: 'never',
  });
}

// After a restart the console gets its old address, because a browser may still show it.
report({ kind: 'ready', name: node.name, console: await openConsole(process.argv[2] ?? '127.0.0.1:7780') });

async function openConsole(listen: string): Promise<string> {
  const opened = createConsole(node, { listen });
  try {
    await opened.start();
    return opened.loginUrl;
  } catch (error) {
    if (error instanceof ClusterError && error.code === 'address-in-use') return openConsole('127.0.0.1:0');
    throw error;
  }
}

async function reportView(): Promise<void> {
  if (node.state !== 'running') return;
  // One call to every node that serves the contract. Each has its own answer or error.
  const answers = await node.rpc.callAll(rateService, 'read', undefined, { timeout: '400ms' });
  const rates: Rates = Object.fromEntries(
    answers.flatMap((one) => (one.kind === 'value' ? [[one.node, one.value]] : [])),
  );
  const view: View = {
    kind: 'view',
    members: [...members.values()],
    rates,
    seen: { ...seen },
    lastAlarms,
    boiler,
    lastRoundTripsMs,
  };
  report(view);
}

async function readBoiler(): Promise<void> {
  if (node.state !== 'running') return;
  const {
    alarms: [alarm],
    partial,
  } = await clusterAlarms(node).list({ rule: 'boiler-hot' });
  if (alarm !== undefined) boiler = alarm.seen ? 'hot, acknowledged' : 'hot; acknowledge its alarm in the console';
  else if (!partial) boiler = 'no alarm';
}

function remember<T>(list: T[], item: T, max: number): void {
  list.push(item);
  if (list.length > max) list.shift();
}

function describeAlarm(value: unknown): string {
  const { text, temperature } = value as { readonly text: string; readonly temperature: number };
  return `${text}: ${temperature.toFixed(1)} degrees`;
}
