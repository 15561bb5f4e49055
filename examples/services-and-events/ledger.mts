import { createNode } from 'scalebus';

const node = createNode({ name: 'ledger', data: 'ledger-data' });
await node.start();
process.once('SIGINT', () => void node.stop());

await node.streams.define('orders', { topics: ['/order/*/placed'], retention: { age: '30d' } });
console.log('the ledger records orders');
