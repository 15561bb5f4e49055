/** The node under load. It answers each message of its parent with its longest turn since the last one. */
import { existsSync, openSync, readSync } from 'node:fs';
import { createConsole, createMqttBroker, createNode, startListener } from '../../src/index.js';
import { countParts } from './count-parts.js';
import { startProgram } from './program.js';

const [name = '', data = '', key = '', mode, seed] = process.argv.slice(2);
const everything = ['/**'];
const accounts = {
  hall: {
    key,
    publish: ['/hall/**'],
    quotas: { messageBytesMax: 60_000_000 },
    ...(mode === 'program' && { request: ['/count', '/echo'], answer: ['/hall/give'], call: ['counter'] }),
  },
  ...(mode === 'program' && { yard: { key, subscribe: ['/hall/yard'] } }),
  fleet: { key, publish: everything, subscribe: everything },
  admin: {
    key,
    manage: ['*' as const],
    publish: everything,
    subscribe: everything,
    ...(mode === 'program' && { request: everything, call: ['*'], follow: ['*'] }),
  },
};
const seeds = seed === undefined ? [] : [seed];
const node = createNode({
  name,
  label: 'stalls',
  port: 0,
  seeds,
  registry: seed === undefined,
  data,
  logger: false,
  accounts,
  ...(mode === 'program' && { authenticate: async () => ({ account: 'admin' }) }),
});
await node.start();
if (mode === 'program') startProgram(node, seed !== undefined);
let broker: ReturnType<typeof createMqttBroker> | undefined;
const httpConsole = createConsole(node, { listen: '127.0.0.1:0', accounts: true });
await httpConsole.start();
const listener = await startListener(node, { listen: 'http://127.0.0.1:0' });
const coap = await startListener(node, { listen: 'coap://127.0.0.1:0' });
const tcp = await startListener(node, { listen: 'tcp://127.0.0.1:0' });
const udp = await startListener(node, { listen: 'udp://127.0.0.1:0' });
const topics = new Set<string>();
node.bus.subscribe(['/hall/**', '/device/*/*/message/**'], ({ topic, value }) => {
  // Counting is work of the bench, so it gets a turn of its own.
  setTimeout(() => topics.add(`${topic} ${countParts(value)}`), 5);
});

const schedulerPath = '/proc/thread-self/schedstat';
const scheduler = existsSync(schedulerPath) ? openSync(schedulerPath, 'r') : undefined;
const schedulerText = Buffer.alloc(100);

/** The CPU time of this thread, with garbage collection. Only Linux says it; elsewhere this is the time of all threads. */
function readCpuMs(): number {
  if (scheduler === undefined) return Object.values(process.cpuUsage()).reduce((sum, us) => sum + us / 1000, 0);
  const length = readSync(scheduler, schedulerText, { position: 0 });
  return Number(schedulerText.toString('latin1', 0, length).split(' ')[0]) / 1e6;
}

let [last, turnMs] = [readCpuMs(), 0];
setInterval(() => {
  const now = readCpuMs();
  [last, turnMs] = [now, Math.max(turnMs, now - last)];
}, 1);

process.on('message', (order) => void obey(order));
process.on('disconnect', () => process.exit());
process.send?.({
  address: node.address,
  console: httpConsole.url,
  http: `http://${listener.address}`,
  coap: `coap://${coap.address}`,
  tcp: `tcp://${tcp.address}`,
  udp: `udp://${udp.address}`,
});

async function obey(order: unknown): Promise<void> {
  if (order === 'start broker' || order === 'start broker with one slot') {
    const slots = order === 'start broker' ? {} : { slots: 1 };
    const logins = [{ kind: 'accounts' } as const];
    broker = createMqttBroker(node, { listen: 'mqtt://127.0.0.1:0', logins, connectTimeout: '2m', ...slots });
    await broker.start();
  }
  if (order === 'stop broker') await broker?.stop();
  process.send?.({ turnMs, topics: order === 'topics' ? [...topics] : [], broker: broker?.urls[0] });
  if (order === 'longest turn') turnMs = 0;
}
