/** One process for each port in the arguments. Each has a port of its own, so that the bench decides which clients meet. */
import { pathToFileURL } from 'node:url';
import type * as Scalebus from '../../src/index.js';
import { packageEntry } from '../harness/paths.js';

const { call, createMqttBroker, defineService, runProcesses } = (await import(
  pathToFileURL(packageEntry).href
)) as typeof Scalebus;
const ports = process.argv.slice(2);

await runProcesses({ processes: ports.length, name: 'bench', port: 0, seeds: [] }, async (node) => {
  const port = ports[Number(node.name.split('.')[1] ?? 1) - 1];
  await createMqttBroker(node, { listen: `127.0.0.1:${port}`, devices: true }).start();
  const contract = defineService('cost', { version: '1.0.0', methods: { cpuUs: call<void, number>() } });
  node.rpc.register(contract, { cpuUs: () => process.cpuUsage().user + process.cpuUsage().system });
  console.log(node.address);
});
