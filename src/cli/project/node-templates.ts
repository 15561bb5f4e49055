import { layout } from './project-layout.ts';

const names = ['a', 'b', 'c'];
const addresses = `[${names.map((_, at) => `127.0.0.1:${7700 + at}`).join(', ')}]`;

/** Returns the node config files that `scalebus init` writes for a project of `count` nodes, by path. */
export function createNodeFiles(count: 1 | 3): Readonly<Record<string, string>> {
  if (count === 1) return { [layout.node]: toNodeFile('main', 0, '', singleNodeYaml) };
  const files = names.map((name, at) => [`${layout.nodes}/${name}.yaml`, toNodeFile(name, at, '../', threeNodeYaml)]);
  return Object.fromEntries(files);
}

const singleNodeYaml = `# This node looks for no others.
seeds: []`;

const threeNodeYaml = `# For three machines, replace each 127.0.0.1 by the address of the machine.
seeds: ${addresses}
# The first node waits this long for a second one, before it warns that it is alone.
joinTimeout: 30s
# The voters. All data is on three nodes, and two of them must run.
registry: ${addresses}`;

/**
 * `at` is the index of the node, which offsets its ports. `root` is the path from the file to the project directory,
 * and `cluster` is the YAML for seeds and registry.
 */
function toNodeFile(name: string, at: number, root: string, cluster: string): string {
  return `# yaml-language-server: $schema=${root}node_modules/scalebus/dist/schemas/config.json
name: ${name}
listen: 127.0.0.1:${7700 + at}
data: ${root}data/${name}
${cluster}

# The cluster key lets nodes in. The data key encrypts stored secrets: keep a copy of it.
key: !file ${root}secrets/cluster-key
dataKeyFile: ${root}secrets/data-key

# The console.
http: 127.0.0.1:${7780 + at}

mqtt: 127.0.0.1:${1883 + at}
mqttBroker:
  # A device logs in as product/id with its own password, and can use only its own topics.
  logins: [{ kind: devices }]
  quotas: { connectionsMax: 10, sessionsMax: 10 }

load: [${root}services/boilers.mjs]
`;
}
