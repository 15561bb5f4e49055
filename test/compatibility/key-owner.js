/**
 * A node of one-cluster.slow.test.ts. The node `old` only answers a request. The program `today` starts two nodes with a role, stops one, and
 * prints who owned the slots.
 *
 * Usage: node key-owner.js old|today LABEL
 */
import { call, createNode, defineService } from 'scalebus';

const [, , name, label] = process.argv;
const echo = defineService('echo', { version: '1.0.0', methods: { say: call() } });
const node = createNode({ name, label });
await node.start();

if (name === 'old') {
  node.bus.subscribe('/news', () => undefined);
  node.rpc.register(echo, { say: (text) => text });
} else {
  await node.rpc.whenAvailable(echo, { timeoutMs: 30_000 });
  const first = await join(node);
  await count(first);
  const other = createNode({ name: 'later', label });
  await other.start();
  const second = await join(other);
  await count(second);
  const ranked = second.explain('counts', 'k').ranked.toSorted();
  await node.stop();
  const [counted] = await count(second);
  await other.rpc.whenAvailable(echo, { timeoutMs: 30_000 });
  const answer = await other.rpc.client(echo).say('hello');
  const { confirmed } = await other.bus.publishConfirmed('/news', 1, { level: 'handled' });
  // oxlint-disable-next-line no-console -- the test reads it
  console.log(JSON.stringify({ ranked, counted, owned: second.info()[0].owned, answer, confirmed }));
  await other.stop();
}

async function join({ parts }) {
  const placement = await parts.placement();
  const role = placement.join({
    name: 'counts',
    slots: 64,
    handle: ({ key }) => {
      const value = Uint8Array.of((role.read(key)?.[0] ?? 0) + 1);
      return { answer: value, change: { value } };
    },
  });
  return placement;
}

function count(placement) {
  return placement.call({ role: 'counts', key: 'k', body: new Uint8Array(0), repeat: true, timeoutMs: 30_000 });
}
