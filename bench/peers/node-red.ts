/** Node-RED in this process, without editor and network. Messages are given to the first node of its flow, and taken at the last one. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type Server } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Roles } from '../harness/agent.ts';
import { requirePeer } from '../harness/load.ts';
import { type Engine, type EngineOptions, type Sink, sumSamples, toActor, type Windows } from '../rules/work.ts';

interface Message {
  readonly topic: string;
  readonly payload: unknown;
}

interface NodeRed {
  init(server: Server, settings: object): void;
  start(): Promise<void>;
  readonly events: { once(name: string, run: () => void): void };
  readonly nodes: {
    getNode(id: string): { receive: (message: Message) => void; context(): { get(name: 'windows'): Windows } };
  };
  readonly runtime: { readonly flows: { setFlows(options: object): Promise<unknown> } };
}

const red = requirePeer<NodeRed>('node-red');

/** One role: the engine. */
export const roles: Roles = {
  engine: async (options: EngineOptions) => {
    const userDir = mkdtempSync(join(tmpdir(), 'bench-node-red-'));
    process.once('exit', () => rmSync(userDir, { recursive: true }));
    writeFileSync(join(userDir, 'flows.json'), '[]');
    red.init(createServer(), {
      userDir,
      flowFile: 'flows.json',
      httpAdminRoot: false,
      httpNodeRoot: false,
      credentialSecret: false,
      telemetry: { enabled: false, updateNotification: false },
      externalModules: { palette: { allowInstall: false } },
      logging: { console: { level: 'error' } },
    });
    await Promise.all([whenStarted(), red.start()]);
    return toActor(options, deploy);
  },
};

function whenStarted(): Promise<void> {
  return new Promise((resolve) => {
    red.events.once('flows:started', resolve);
  });
}

async function deploy({ work, windowMs }: EngineOptions, sink: Sink): Promise<Engine> {
  const nodes = [
    ...(work === 'filter' ? filter : average(windowMs)),
    { id: 'last', type: 'link out', links: [], wires: [] },
  ];
  const flows = [{ id: 'tab', type: 'tab' }, ...nodes.map((node) => Object.assign(node, { z: 'tab', x: 1, y: 1 }))];
  await Promise.all([whenStarted(), red.runtime.flows.setFlows({ flows: { flows }, deploymentType: 'full' })]);
  const first = red.nodes.getNode('first');
  red.nodes.getNode('last').receive = ({ topic, payload }) => sink(topic, payload as Parameters<Sink>[1]);
  return {
    send: (topic, payload) => first.receive({ topic, payload }),
    countSamples: () => sumSamples(first.context().get('windows')),
    stop: () => Promise.resolve(),
  };
}

/** A switch node in front would be slower: it takes one message in each turn of the event loop. */
const filter = [
  {
    id: 'first',
    type: 'function',
    func: `if (msg.payload.properties.temperature <= 80) return null;
      const device = msg.topic.split('/')[3];
      return { topic: '/out/' + device, payload: { device, temperature: msg.payload.properties.temperature } };`,
    wires: [['last']],
  },
];

function average(windowMs: number): object[] {
  const initialize = `const windows = new Map();
    context.set('windows', windows);
    setInterval(() => {
      for (const [device, { sum, samples }] of windows) node.send({ topic: '/out/' + device, payload: { temperature: sum / samples, samples } }, false);
      windows.clear();
    }, ${windowMs.toString()});`;
  const func = `const windows = context.get('windows');
    const device = msg.topic.split('/')[3];
    const window = windows.get(device) ?? { sum: 0, samples: 0 };
    if (window.samples === 0) windows.set(device, window);
    window.sum += msg.payload.properties.temperature;
    window.samples += 1;`;
  return [{ id: 'first', type: 'function', initialize, func, wires: [['last']] }];
}
