/** The gateway process: a node for devices on MQTT, TCP and HTTP. Run it alone with `node -C scalebus-source examples/demo/gateway.ts`. */
import { ClusterError, createMqttBroker, createNode, type MqttBroker, startListener } from 'scalebus';
import { label, report, serveRate, stopOnSignal } from './process.ts';

const node = createNode({ name: 'gateway', label });
await node.start();
serveRate(node, '/device/**');

// After a restart the gateway gets its old addresses, because the devices connect to them again.
const [mqttUrl, tcpUrl = 'tcp://127.0.0.1:0', httpUrl = 'http://127.0.0.1:0'] = process.argv.slice(2);
const mqtt = mqttUrl === undefined ? await openAnywhere() : await open(new URL(mqttUrl).host);
const tcp = await startListener(node, { listen: tcpUrl });
const http = await startListener(node, { listen: httpUrl });

report({
  kind: 'ready',
  name: node.name,
  urls: [...mqtt.urls, `tcp://${tcp.address}`, `http://${http.address}`],
});
stopOnSignal(node);

async function open(listen: string): Promise<MqttBroker> {
  const opened = createMqttBroker(node, { listen, devices: true });
  await opened.start();
  return opened;
}

/** Uses the standard port of MQTT if it is free. */
async function openAnywhere(): Promise<MqttBroker> {
  try {
    return await open('127.0.0.1:1883');
  } catch (error) {
    if (error instanceof ClusterError && error.code === 'address-in-use') return open('127.0.0.1:0');
    throw error;
  }
}
