/** A node whose wall clock the test sets. */
import { healthOf } from '../../src/host/node-health.ts';
import { createNode, type NodeOptions } from '../../src/index.ts';
import { Ipc, type IpcMessage } from './ipc.ts';

const options = JSON.parse(process.argv[2] ?? '') as NodeOptions;
const realNow = Date.now.bind(Date);
let offsetMs = Number(process.argv[3]);
// A bound function looks like that of the system, so the node does not take it for the fake of a test.
Date.now = ((now: () => number) => now() + offsetMs).bind(undefined, realNow);

const node = createNode({ ...options, logger: false });
await node.start();
const ipc = new Ipc({
  send: (message) => process.send?.(message),
  listen: (take) => process.on('message', (message: IpcMessage) => take(message)),
});
ipc.serve('jump', (toMs: number) => void (offsetMs = toMs));
ipc.serve('errorMs', () => node.parts.clock.wallMs() - realNow());
ipc.serve('append', async ({ name, ageMs }: { name: string; ageMs: number }) => {
  await (await node.streams.define(name, { retention: { ageMs } })).append(name);
});
ipc.serve('count', async (name: string) => {
  const stream = await node.streams.open(name);
  const values: unknown[] = [];
  for await (const { value } of stream.read({ untilNow: true, onGap: () => undefined })) values.push(value);
  return values.length;
});
ipc.serve('clocks', () =>
  healthOf(node)
    .listAllWarnings()
    .flatMap(({ subject, message }) => (subject.startsWith('clock') ? `${subject}: ${message}` : [])),
);
process.on('disconnect', () => process.exit(1));
await ipc.ask('started', node.address);
