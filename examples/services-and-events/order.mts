import { ClusterError, createNode } from 'scalebus';
import { orderPlaced, stock } from './contracts.mts';

const [id = '1', item = 'tea', count = '1'] = process.argv.slice(2);
const wanted = { item, count: Number(count) };

const node = createNode();
await node.start();
try {
  await node.rpc.whenAvailable(stock);
  const left = await node.rpc.client(stock).reserve(wanted);
  console.log(`reserved, ${left} left`);

  const receipt = orderPlaced.publish(node.bus, { id }, wanted);
  console.log(`nodes that get the event: ${receipt.nodes}`);
} catch (error) {
  if (!(error instanceof ClusterError)) throw error;
  console.log(`failed: ${error.message}`);
} finally {
  await node.stop();
}
