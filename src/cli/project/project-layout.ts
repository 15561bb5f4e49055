import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';

/** Where `init` writes and `dev` reads, from the folder of the project. */
export const layout = {
  node: 'node.yaml',
  nodes: 'nodes',
  resources: 'resources',
  services: 'services',
  simulation: 'simulation.mjs',
  secrets: 'secrets',
  data: 'data',
} as const;

/** The config files of a project, from its folder: those in `nodes`, or else `node.yaml`. A folder that is no project has none. */
export function findNodeFiles(folder: string): readonly string[] {
  const several = listYamlFiles(folder, layout.nodes);
  if (several.length > 0) return several;
  return existsSync(join(folder, layout.node)) ? [layout.node] : [];
}

/** The YAML files in one folder of a project, which may be missing. */
export function listYamlFiles(folder: string, part: string): readonly string[] {
  const names = existsSync(join(folder, part)) ? readdirSync(join(folder, part)) : [];
  return names
    .filter((name) => /^[^.].*\.ya?ml$/i.test(name))
    .toSorted()
    .map((name) => `${part}/${name}`);
}
