import { ClusterError } from '../base/errors.ts';
import { checkFunction } from '../base/option-checks.ts';
import { checkOptionNames } from '../config/option-names.ts';
import { importModule, moduleError } from '../host/commands/import-module.ts';
import type { ClusterNode } from '../node/cluster-node.ts';
import type { NodeExtension } from '../node/node-extension.ts';
import type { DeviceProtocol } from '../features/devices/api/device.ts';
import type { RuleFunctions, RuleSteps } from '../features/rules/api.ts';

/**
 * The merged exports of the JavaScript modules given with `--load`: custom steps and functions for rules, a device
 * protocol, and a hook that runs once the node has started.
 */
export interface NodeExtensions {
  readonly steps: RuleSteps;
  readonly functions: RuleFunctions;
  readonly protocol: DeviceProtocol | undefined;
  readonly start: (node: ClusterNode) => Promise<void>;
}

/**
 * Loads and merges modules. Rejects with `invalid-options`, naming the file, if a module cannot be loaded or defines
 * something that another has defined.
 */
export async function loadExtensions(files: readonly string[]): Promise<NodeExtensions> {
  const extensions: NodeExtension[] = [];
  const fileByPart = new Map<string, string>();
  for (const file of files) {
    const extension = await loadExtension(file);
    for (const part of partsOf(extension)) {
      const owner = fileByPart.get(part);
      if (owner !== undefined) throw moduleError(file, `${part} is also in ${owner}; load only one of them`);
      fileByPart.set(part, file);
    }
    extensions.push(extension);
  }
  return {
    steps: Object.assign({}, ...extensions.map(({ steps }) => steps)),
    functions: Object.assign({}, ...extensions.map(({ functions }) => functions)),
    protocol: extensions.find(({ protocol }) => protocol !== undefined)?.protocol,
    start: async (node) => {
      for (const { start } of extensions) await start?.(node);
    },
  };
}

const fieldNames: ReadonlySet<string> = new Set<keyof NodeExtension>(['steps', 'functions', 'protocol', 'start']);

async function loadExtension(file: string): Promise<NodeExtension> {
  const exported = await importModule(file);
  // A CommonJS module has everything as its default export too.
  const extension: unknown = 'default' in exported ? exported.default : exported;
  try {
    checkOptionNames(extension, fieldNames, 'a module for --load');
  } catch (cause) {
    throw moduleError(file, ClusterError.from(cause, 'invalid-options').message, cause);
  }
  if (!isExtension(extension)) throw moduleError(file, `it exports none of ${[...fieldNames].join(', ')}`);
  if (extension.start !== undefined) checkFunction(`start of ${file}`, extension.start);
  return extension;
}

function isExtension(value: unknown): value is NodeExtension {
  return typeof value === 'object' && value !== null && [...fieldNames].some((name) => name in value);
}

/** Lists the parts of an extension that only one module may define. */
function partsOf({ steps = {}, functions = {}, protocol }: NodeExtension): readonly string[] {
  return [
    ...Object.keys(steps).map((name) => `step ${name}`),
    ...Object.keys(functions).map((name) => `function ${name}`),
    ...(protocol === undefined ? [] : ['a protocol']),
  ];
}
