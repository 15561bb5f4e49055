import { createNode } from 'scalebus';
import { orderPlaced } from './contracts.mts';

const node = createNode({ name: 'screen' });
await node.start();
process.once('SIGINT', () => void node.stop());

orderPlaced.subscribe(node.bus, ({ captures, value }) => {
  console.log(`order ${captures.id}: ${value.count} ${value.item}`);
});
console.log('the screen is on');
