/** One process for each port in the arguments. Each has a port of its own, so that the bench decides which clients meet. */
import { pathToFileURL } from 'node:url';
import type * as Scalebus from '../../src/index.ts';
import { packageEntry } from '../harness/paths.ts';
import { Profiler } from '../harness/profile.ts';

const { call, createMqttBroker, defineService, runProcesses } = (await import(
  pathToFileURL(packageEntry).href
)) as typeof Scalebus;
const ports = process.argv.slice(2);

await runProcesses({ processes: ports.length, name: 'bench', port: 0, seeds: [] }, async (node) => {
  const port = ports[Number(node.name.split('.')[1] ?? 1) - 1];
  await createMqttBroker(node, { listen: `127.0.0.1:${port}`, devices: true }).start();
  const methods = { begin: call(), end: call<void, number>() };
  const profiler = Profiler.fromEnvironment();
  let before = process.cpuUsage();
  node.rpc.register(defineService('cost', { version: '1.0.0', methods }), {
    begin: async () => {
      await profiler?.begin();
      before = process.cpuUsage();
    },
    end: async () => {
      const { user, system } = process.cpuUsage(before);
      await profiler?.end();
      return user + system;
    },
  });
  console.log(node.address);
});
