import { createNode } from 'scalebus';
import { order } from './contracts.mts';

const node = createNode({ name: 'billing' });
await node.start();
process.once('SIGINT', () => void node.stop());

const orders = await node.streams.open('orders', { wait: '5m' });
orders.consumer('billing').handle(({ topic, value }) => {
  const { item, count } = order.parse(value);
  console.log(`invoice for ${topic}: ${count} ${item}`);
});
