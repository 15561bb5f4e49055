import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';

/** The paths that `init` writes and `dev` reads, relative to the project directory. */
export const layout = {
  node: 'node.yaml',
  nodes: 'nodes',
  resources: 'resources',
  services: 'services',
  simulation: 'simulation.mjs',
  secrets: 'secrets',
  data: 'data',
} as const;

/**
 * Returns the config files of a project, relative to its directory: those in `nodes`, or else `node.yaml`. A directory
 * that is not a project has none.
 */
export function findNodeFiles(directory: string): readonly string[] {
  const clusterFiles = listYamlFiles(directory, layout.nodes);
  if (clusterFiles.length > 0) return clusterFiles;
  return existsSync(join(directory, layout.node)) ? [layout.node] : [];
}

/** Lists the YAML files in a subdirectory of a project, which need not exist. */
export function listYamlFiles(directory: string, subdirectory: string): readonly string[] {
  const names = existsSync(join(directory, subdirectory)) ? readdirSync(join(directory, subdirectory)) : [];
  return names
    .filter((name) => /^[^.].*\.ya?ml$/i.test(name))
    .toSorted()
    .map((name) => `${subdirectory}/${name}`);
}
