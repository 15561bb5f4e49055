/**
 * A node inside a Fastify application. Run it with `node -C scalebus-source examples/fastify/main.ts`, and ask for http://127.0.0.1:3000/prices/tea.
 * A second one, started with PORT=3001, joins the same cluster and prints the orders of the first one too.
 */
import Fastify from 'fastify';
import { call, ClusterError, createNode, defineService, topicSegment } from 'scalebus';

const prices = defineService('prices', { version: '1.0.0', methods: { of: call<string, number>() } });
const cents = new Map([['tea', 350]]);

// The node starts before the server listens, so every request finds it running.
const node = createNode({ label: process.env['CLUSTER_LABEL'] ?? 'scalebus' });
await node.start();

// Any other node of the cluster could serve the prices and take the orders. The routes would stay the same.
node.rpc.register(prices, {
  of(item) {
    const price = cents.get(item);
    if (price === undefined) throw new ClusterError('not-found', `there is no ${item}`);
    return price;
  },
});
node.bus.subscribe('/order/{item}', ({ captures }) => console.log('ordered:', captures['item']));

const app = Fastify();

app.get<{ Params: { item: string } }>('/prices/:item', async ({ params }, reply) => {
  try {
    return { cents: await node.rpc.client(prices).of(params.item) };
  } catch (error) {
    if (!(error instanceof ClusterError) || error.code !== 'not-found') throw error;
    return reply.code(404).send({ error: error.code });
  }
});

app.post<{ Params: { item: string } }>('/orders/:item', async ({ params }, reply) => {
  const topic = `/order/${topicSegment(params.item)}`;
  try {
    await node.bus.publishConfirmed(topic, {});
    return await reply.code(204).send();
  } catch (error) {
    if (!(error instanceof ClusterError)) throw error;
    return reply.code(503).send({ error: error.code });
  }
});

app.get('/metrics', (_request, reply) => reply.type('text/plain; version=0.0.4').send(node.metricsText()));

// A keep-alive connection whose request was open at the signal would hold up the close until it times out.
let isClosing = false;
app.addHook('preClose', async () => void (isClosing = true));
app.addHook('onSend', async (_request, reply) => {
  if (isClosing) void reply.header('connection', 'close');
});
// Fastify runs this hook after the last request has ended.
app.addHook('onClose', () => node.stop());
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => void app.close());

console.log('listening at', await app.listen({ host: '127.0.0.1', port: Number(process.env['PORT'] ?? 3000) }));
