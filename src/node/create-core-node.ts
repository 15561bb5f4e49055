import { isRecord } from '../config/field-errors.ts';
import { read } from '../config/read.ts';
import { ClusterError } from '../base/errors.ts';
import { coreTag } from '../host/node-version.ts';
import { secrets } from '../host/secrets/feature.ts';
import { AssembledCore } from './assembled-core.ts';
import { createCoreEnvironment, createOptionSources } from './core-environment.ts';
import type { CoreNode } from './core-node.ts';
import { coreOperations } from './core-operations.ts';
import { NodeHost } from './node-host.ts';
import { coreFields } from './options/core-fields.ts';
import { type CoreNodeOptions, resolveCoreOptions } from './options/core-options.ts';

/**
 * The names of the feature options. Importing their field definitions would pull in the code of their features, so
 * `test/node/create-core-node.test.ts` checks that none is missing.
 */
const featureOptions = {
  data: true,
  storage: true,
  copies: true,
  strict: true,
  lingerMaxMs: true,
  history: true,
  files: true,
  rsocketAccounts: true,
  isolated: true,
  edge: true,
  registry: true,
  resources: true,
  transferBytesPerSecond: true,
};

/**
 * Creates a node with membership, the bus and calls. Throws `invalid-options`, also for an option of a feature, or
 * `insecure-address`. No port is opened before `start()`.
 */
export function createCoreNode(options: CoreNodeOptions = {}): CoreNode {
  const validated = read(coreFields, withoutFeatures(options), { ownerName: 'createNode' });
  if (validated.engine !== 'scalebus') throw needsMainEntry('engine');
  const resolved = resolveCoreOptions(validated, createOptionSources());
  const environment = createCoreEnvironment(options, resolved);
  const hostTags = { ...environment.hostTags, [coreTag.name]: coreTag.value };
  // A core node stores no secrets, but it needs the `secrets` feature: other nodes encrypt their secrets only once
  // every member has announced that it has the key for that.
  return new AssembledCore(new NodeHost({ ...environment, hostTags }, resolved, [secrets, coreOperations]));
}

/** Removes feature options that are `undefined` or `false`, and throws for one that enables its feature. */
function withoutFeatures(options: unknown): unknown {
  if (!isRecord(options)) return options;
  const names = Object.keys(featureOptions).filter((name) => name in options);
  const enabled = names.find((name) => options[name] !== undefined && options[name] !== false);
  if (enabled !== undefined) throw needsMainEntry(enabled);
  if (names.length === 0) return options;
  return Object.fromEntries(Object.entries(options).filter(([name]) => !names.includes(name)));
}

function needsMainEntry(option: string): ClusterError {
  return new ClusterError(
    'invalid-options',
    `option ${option}: 'scalebus/core' has only membership, the bus and calls; import createNode from 'scalebus'`,
  );
}
