import { ClusterError, createNode } from 'scalebus';
import { stock } from './contracts.mts';

const node = createNode({ name: 'warehouse' });
await node.start();
process.once('SIGINT', () => void node.stop());

const shelves = new Map([['tea', 10]]);

node.rpc.register(stock, {
  reserve({ item, count }) {
    const available = shelves.get(item) ?? 0;
    if (count > available) throw new ClusterError('conflict', `only ${available} ${item} left`);
    shelves.set(item, available - count);
    return available - count;
  },
});
console.log('the warehouse is open');
