/**
 * The sample project that `scalebus init` writes: a boiler product with a rule, a history, accounts, a service with its
 * test, and simulated devices.
 */
import { layout } from './project-layout.ts';

const schemaLine = '# yaml-language-server: $schema=../node_modules/scalebus/dist/schemas/resources.json';

const product = `${schemaLine}
kind: product
name: boiler
# Only registered devices may connect, and only messages that fit this model pass.
ifUnknown: refuse
ifInvalid: refuse
# A report with this field keeps its own time. Any other one gets the time of its arrival.
timeField: ts
properties:
  temperature: { type: number, unit: Cel, min: 0, max: 150 }
  burning: { type: boolean }
commands:
  burner: { input: { on: { type: boolean, required: true } }, output: boolean }
`;

const rule = `${schemaLine}
kind: rule
name: too-hot
from: /device/boiler/{device}/message/property/report
where: has(value.properties.temperature)
# A reading counts at its own time. One that arrives after a newer one is skipped, so send a backlog first.
time: value.timeMs
# Each boiler has its own alarm. Its limit is 90, unless it has the setting "limit".
each: device
alarm:
  raise: value.properties.temperature > settings.?limit.orValue(90)
  severity: major
`;

const history = `${schemaLine}
# Records the readings, commands and alarms of all devices. The charts of the console show them.
kind: history
name: plant
keep: 30d
keepSummaries: 730d
`;

const accounts = `${schemaLine}
# To change a password, change its file and apply again. One that its owner has chosen stays until then.
kind: account
name: admin
password: !file ../secrets/admin-password
manage: ['*']
subscribe: [/**]
call: [boilers]
edge: false
---
# For daily work: it watches devices and acknowledges alarms, and can change nothing else.
kind: account
name: operator
password: !file ../secrets/operator-password
view: [cluster, devices, rules]
manage: [alarms]
subscribe: [/device/**, /alarm/**]
edge: false
`;

const service = `// @ts-check
// The types are in comments, so Node.js runs this file as it is, and your editor still checks it.
import { call, ClusterError, defineService } from 'scalebus';

/** @typedef {{ id: string, limit: number }} Limit */

/** The contract. A caller imports it too, and gets the types of its methods. */
export const boilers = defineService('boilers', {
  version: '1.0.0',
  methods: {
    setLimit: /** @type {typeof call<Limit, Limit>} */ (call)({ idempotent: true }),
  },
});

/**
 * Each node runs this when it has started.
 * @param {import('scalebus').ClusterNode} node
 */
function start(node) {
  node.rpc.register(boilers, {
    setLimit: async ({ id, limit }) => {
      if (!Number.isFinite(limit) || limit < 40 || limit > 110) {
        throw new ClusterError('invalid-value', 'give a limit from 40 to 110');
      }
      const device = \`boiler/\${id}\`;
      const { registered } = await node.devices.get(device);
      if (!registered) throw new ClusterError('not-found', \`there is no device \${device}\`);
      await node.devices.put(device, { settings: { limit } });
      return { id, limit };
    },
  });
}

export default { start };
`;

const serviceTest = `import assert from 'node:assert/strict';
import { test } from 'node:test';
import { call, defineService } from 'scalebus';
import { exploreFaults, SimCluster } from 'scalebus/testing';
import service, { boilers } from './boilers.mjs';

// The nodes are real, but their network and time are simulated. So the test opens no port.
await test('another node sets the limit of a boiler', async () => {
  const cluster = new SimCluster(1, ['server', 'caller']);
  await cluster.startAll();
  const [server, caller] = [cluster.node('server'), cluster.node('caller')];
  service.start(server);
  await cluster.settle(server.devices.put('boiler/b1'));
  await cluster.settle(caller.rpc.whenAvailable(boilers));
  const client = caller.rpc.client(boilers);

  await cluster.settle(client.setLimit({ id: 'b1', limit: 80 }));
  await assert.rejects(cluster.settle(client.setLimit({ id: 'b1', limit: 500 })), /from 40 to 110/);
  await assert.rejects(cluster.settle(client.setLimit({ id: 'b2', limit: 80 })), /no device boiler\\/b2/);

  const { settings } = await cluster.settle(server.devices.get('boiler/b1'));
  assert.equal(settings?.limit, 80);
});

// No fault hits the client of a test, so it must hold no devices itself. It reaches them by this service.
const directory = defineService('directory', { version: '1.0.0', methods: { add: call(), limitOf: call() } });

/** @param {import('scalebus').ClusterNode} node */
async function setUp(node) {
  service.start(node);
  node.rpc.register(directory, {
    add: async (id) => {
      await node.devices.put(\`boiler/\${String(id)}\`);
    },
    limitOf: async (id) => (await node.devices.get(\`boiler/\${String(id)}\`)).settings?.limit,
  });
  // A node keeps a part of the devices from its first use of them.
  await node.devices.count();
}

// This runs the service many times, while nodes are killed, paused and partitioned. A failure tells its story, and how to repeat it.
await test('a limit that was confirmed survives faults', async ({ signal }) => {
  await exploreFaults(
    () => {
      /** @type {Map<string, number>} */
      const confirmed = new Map();
      return {
        nodes: { one: setUp, two: setUp, three: setUp },
        step: async (client, number) => {
          const [id, limit] = [\`b\${number}\`, 40 + number];
          await client.rpc.client(directory).add(id);
          await client.rpc.client(boilers).setLimit({ id, limit });
          confirmed.set(id, limit);
        },
        atEnd: async (client) => {
          for (const [id, limit] of confirmed) assert.equal(await client.rpc.client(directory).limitOf(id), limit);
        },
      };
    },
    // More seeds find rarer failures, and take longer.
    { seeds: 5, steps: 4, signal },
  );
});
`;

const simulation = `// The devices of "scalebus dev", which registers them as sim-1, sim-2 and so on. Delete this file to run without them.
// Add an item for each further product. Without a behavior, its devices report values that fit its model.
export default [{ product: 'boiler', count: 5, every: '1s', behavior: createBoiler }];

function createBoiler(id) {
  // The thermostat of sim-1 is broken, so it gets too hot.
  const hottest = id === 'sim-1' ? 100 : 55 + Math.random() * 15;
  let temperature = 60;
  let burning = true;
  return {
    measure(elapsedMs) {
      const target = burning ? hottest : 20;
      temperature += (target - temperature) * (1 - Math.exp(-elapsedMs / 6000)) + Math.random() - 0.5;
      return { temperature: Math.round(temperature * 10) / 10, burning };
    },
    command(name, input) {
      if (name !== 'burner') throw new Error(\`simulation.mjs has no command \${name}\`);
      burning = input.on;
      return burning;
    },
  };
}
`;

/** The initial files of a new project, by path. They are the same for any number of nodes. */
export const sampleFiles: Readonly<Record<string, string>> = {
  [`${layout.resources}/boiler.yaml`]: product,
  [`${layout.resources}/too-hot.yaml`]: rule,
  [`${layout.resources}/history.yaml`]: history,
  [`${layout.resources}/accounts.yaml`]: accounts,
  [`${layout.services}/boilers.mjs`]: service,
  [`${layout.services}/boilers.test.mjs`]: serviceTest,
  [layout.simulation]: simulation,
  '.gitignore': `node_modules/\n${layout.data}/\n${layout.secrets}/\n`,
};
